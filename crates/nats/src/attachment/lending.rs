//! Lends connections to the NATS servers to servers of the cluster that are not attached to them.

use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::sleep;

use super::config::AttachmentConfig;
use super::dialer::DirectDialer;
use super::outbox::Outbox;
use super::reached::{ConnectedTo, Reached};
use crate::dropped::{Dropped, dropped};
use crate::tunnels::{TunnelEnd, Tunnels};

/// The time after which servers are told again about the offer, if the first frame was lost.
const REPEAT_AFTER: Duration = Duration::from_millis(100);

/// Makes connections for other servers, as long as the attachment lasts. They are offered while this server is
/// connected to NATS servers outside of the cluster. At an endpoint of the cluster they are not needed, because it
/// stores messages in all partitions itself.
pub(super) async fn lend(
    tunnels: Arc<Tunnels>,
    config: AttachmentConfig,
    cluster_id: Arc<str>,
    reached: Reached,
    outbox: Arc<Outbox>,
) {
    // A weak reference, because the tunnels live longer than the attachment.
    let outbox = Arc::downgrade(&outbox);
    let publish = move |subject: &str, payload| match outbox.upgrade() {
        Some(outbox) => outbox.push(subject, None, payload),
        None => dropped(Dropped::Disconnected).increment(1),
    };
    let Some(mut requests) = tunnels.requests(publish) else { return };
    let (mut connections, mut connected_to) = (JoinSet::new(), reached.connected_to());
    loop {
        let is_offered = *connected_to.borrow_and_update() == ConnectedTo::Outside;
        let is_known = tunnels.offer(is_offered);
        tokio::select! {
            Some(end) = requests.recv() => {
                connections.spawn(connect(end, config.clone(), Arc::clone(&cluster_id)));
            }
            _ = connections.join_next(), if !connections.is_empty() => {}
            // An error means that the attachment has ended.
            _ = connected_to.changed() => {}
            () = tunnels.linked() => {}
            () = sleep(REPEAT_AFTER), if !is_known => {}
        }
    }
}

/// Makes one connection. If that fails, the tunnel is closed, and the other server asks again.
async fn connect(end: TunnelEnd, config: AttachmentConfig, cluster_id: Arc<str>) {
    let name = format!("LIFT.{}.{}", config.namespace, end.server());
    let Ok(mut dialer) = DirectDialer::new(&config, name) else { return };
    let Some(Ok(mut connection)) = dialer.connect().await else { return };
    if connection.cluster_id.is_some_and(|id| *id == *cluster_id) {
        return;
    }
    if let Err(error) = end.carry(connection.stream, connection.input.take()).await {
        tracing::debug!(%error, "a connection for another server broke");
    }
}
