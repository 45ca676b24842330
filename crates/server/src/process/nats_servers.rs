//! Connects the broker to external NATS servers when it starts.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::Broker;
use liftbridge_nats::{AttachError, Attachment, AttachmentConfig, UnattachedServer};
use tracing::warn;

use super::peer_listener::PeerListener;

/// How long the start waits until messages from NATS reach their partitions. If NATS cannot be reached, the server
/// starts without it.
const TIMEOUT: Duration = Duration::from_secs(3);

/// How messages from external NATS servers reach the partitions of this server.
pub(super) enum NatsServers {
    /// This server is connected to NATS servers.
    Attached(Attachment),
    /// Other servers of the cluster may be connected to NATS servers.
    ThroughOthers(UnattachedServer),
    /// This server has no NATS servers and no other servers.
    Nowhere,
}

impl NatsServers {
    /// Connects the broker to the NATS servers, if the settings name any.
    pub(super) async fn attach(
        config: Option<&AttachmentConfig>,
        broker: &Broker,
        namespace: &str,
        peers: Option<&PeerListener>,
    ) -> Result<Self, AttachError> {
        let tunnels = peers.map(|peers| Arc::clone(&peers.tunnels));
        let Some(config) = config else {
            let unattached = tunnels.map(|tunnels| UnattachedServer::start(broker, &tunnels, namespace));
            return Ok(unattached.map_or(Self::Nowhere, Self::ThroughOthers));
        };
        let attachment = Attachment::start(config, broker, peers.map(PeerListener::advertised), tunnels).await?;
        if !attachment.settled(TIMEOUT).await {
            let trouble = attachment.trouble().unwrap_or_default();
            warn!(trouble, "not attached to NATS yet: serving without, and trying again until it is there");
        }
        Ok(Self::Attached(attachment))
    }

    /// Closes the connection after the messages queued so far were sent. Waits at most `timeout` for that.
    pub(super) async fn stop(self, timeout: Duration) {
        match self {
            Self::Attached(attachment) => attachment.stop(timeout).await,
            Self::ThroughOthers(unattached) => drop(unattached),
            Self::Nowhere => {}
        }
    }
}
