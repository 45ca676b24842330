//! Attaches the cluster to existing NATS servers: the connections to them, and what is sent over these.
//!
//! The leader of each partition subscribes to the partition's subject, with the stream's load-balance group as
//! queue group. So NATS itself decides which leader gets a message, and a new leader makes its own subscription.
//! Messages that servers of this cluster publish have a header that marks them
//! ([`own_messages`](crate::own_messages)). Streams already have those messages, so the subscriptions skip them.
//!
//! The NATS server may be the endpoint of another server of the same cluster. Then there are no such subscriptions,
//! because that server stores what its clients publish in all partitions, whichever server leads them. The cluster
//! id in its greeting tells this case, so it is decided again for each new connection.
//!
//! There are two connections:
//!
//! - Messages come in over [`message_connection`]. It has all subscriptions: those of partitions, and those by which
//!   servers of the cluster ask each other questions ([`mailboxes`]).
//! - Messages go out over the connection of the client library ([`outbox`]). It has no subscriptions: the library
//!   closes the connection when it gets a message that it cannot parse, and any publisher can send one.

mod answers;
mod arrivals;
mod command_buffer;
mod config;
mod connect;
mod connection_state;
mod credentials;
mod destination;
mod dial;
mod dialer;
mod discovery;
mod errors;
mod lending;
mod login;
mod mailboxes;
mod message_connection;
mod metrics;
mod outbox;
mod outside;
mod reached;
mod server_line;
mod servers;
mod subscriptions;
mod tls;
mod unattached;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_nats::Client;
use liftbridge_boxed::boxed;
use liftbridge_broker::Broker;
use tokio::task::JoinSet;

use crate::external_subscribers::NatsSubscribers;
use crate::questions::Questions;
use crate::tunnels::Tunnels;
use arrivals::Arrivals;
use connection_state::ConnectionState;
use dialer::{Dialer, DirectDialer};
use mailboxes::Mailboxes;
use message_connection::MessageConnection;
use outbox::Outbox;
use outside::Outside;
use reached::Reached;

pub use config::{AttachmentConfig, Credentials, Secret, TlsFiles};
pub use discovery::NatsDiscovery;
pub use errors::AttachError;
pub use unattached::UnattachedServer;

/// A broker's attachment to NATS servers. Dropping it ends the attachment at once.
pub struct Attachment {
    client: Client,
    connection_state: Arc<ConnectionState>,
    outbox: Arc<Outbox>,
    reached: Reached,
    tasks: JoinSet<()>,
}

impl Attachment {
    /// Attaches the broker to the configured NATS servers. Must be called within a tokio runtime.
    ///
    /// Other servers reach this one at `peer_address`; `None` = it does not listen for them. Servers that are not
    /// attached themselves get their messages through `tunnels`. Unreachable NATS servers are not an error: the
    /// attachment keeps trying to connect.
    ///
    /// # Errors
    /// See [`AttachError`].
    #[boxed]
    pub async fn start(
        config: &AttachmentConfig,
        broker: &Broker,
        peer_address: Option<String>,
        tunnels: Option<Arc<Tunnels>>,
    ) -> Result<Self, AttachError> {
        let name = format!("LIFT.{}.{}", config.namespace, broker.id());
        let connection_state = Arc::new(ConnectionState::new(config.servers.join(", ")));
        let told = Arc::clone(&connection_state);
        let client = connect::connect(config, &name, move |event| told.on_event(event)).await?;
        let cluster_id: Arc<str> = broker.cluster_id().into();
        let outbox = Arc::new(Outbox::new(client.clone(), Arc::clone(&cluster_id)));
        let reached = Reached::new(broker.publishing().subject_subscribers());
        let outside = Outside::new(&config.namespace, broker, &client, &connection_state, &outbox, &reached);
        let network = Arc::new(outside);
        let mut mailboxes = Mailboxes::default();
        let [members, questions, answers] =
            [Questions::new(&config.namespace).members(), network.own_question(), network.answer_subject()]
                .map(|subject| mailboxes.open(subject));
        broker.publishing().attach(Arc::new(NatsSubscribers::new(network.clone())));

        let arrivals = Arrivals::new(broker.clone(), network.clone(), Arc::clone(&cluster_id));
        let dialer = Dialer::Direct(DirectDialer::new(config, name)?);
        let message_connection = MessageConnection::new(
            dialer,
            Arc::clone(&cluster_id),
            Arc::clone(&connection_state),
            reached.clone(),
            arrivals,
            mailboxes,
        );
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&outbox).run());
        tasks.spawn(message_connection.run());
        tasks.spawn(reached.subject_subscribers().follow_cluster());
        tasks.spawn(outside::answer_questions(reached.clone(), network.clone(), questions));
        tasks.spawn(outside::take_answers(network, answers));
        if let Some(tunnels) = tunnels {
            let (heard, sent) = (reached.clone(), Arc::clone(&outbox));
            tasks.spawn(lending::lend(tunnels, config.clone(), Arc::clone(&cluster_id), heard, sent));
        }
        let address = peer_address.unwrap_or_default();
        let namespace = config.namespace.clone();
        let (heard, sent) = (reached.clone(), Arc::clone(&outbox));
        tasks.spawn(discovery::answer(members, heard, client.clone(), sent, namespace, cluster_id, address));
        Ok(Self { client, connection_state, outbox, reached, tasks })
    }

    /// Waits for at most `timeout` until messages that are published at the NATS servers reach the partitions led
    /// here. Returns whether they do.
    pub async fn settled(&self, timeout: Duration) -> bool {
        tokio::time::timeout(timeout, self.reached.first_round()).await.is_ok()
    }

    /// Why there is no connection, or which partition gets no messages over it; `None` = all is well.
    pub fn trouble(&self) -> Option<String> {
        self.connection_state.trouble()
    }

    /// Ends the attachment. First waits for at most `timeout` until the messages that are waiting have been sent.
    pub async fn stop(mut self, timeout: Duration) {
        let sent = async {
            self.outbox.emptied().await;
            // This fails only if the connection has ended. Then nothing is left to send.
            let _ = self.client.flush().await;
        };
        if self.connection_state.is_connected() && tokio::time::timeout(timeout, sent).await.is_err() {
            tracing::warn!("not everything was sent to the NATS servers");
        }
        self.tasks.shutdown().await;
    }
}

impl fmt::Debug for Attachment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Attachment").field("link", &self.connection_state).finish_non_exhaustive()
    }
}
