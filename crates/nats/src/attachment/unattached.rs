//! Gets messages from NATS servers for a server that is not attached to any itself. Other servers of its cluster
//! make the connections.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use liftbridge_broker::Broker;
use tokio::task::JoinSet;

use super::arrivals::Arrivals;
use super::connection_state::ConnectionState;
use super::dialer::{Dialer, TunnelDialer};
use super::mailboxes::Mailboxes;
use super::message_connection::MessageConnection;
use super::outside::answer_questions;
use super::reached::Reached;
use crate::dropped::{Dropped, dropped};
use crate::network::Network;
use crate::questions::Questions;
use crate::tunnels::Tunnels;

/// The subscriptions of a broker that is not attached to NATS servers. They go through servers that are. Dropping
/// this ends them.
#[derive(Debug)]
pub struct UnattachedServer {
    _tasks: JoinSet<()>,
}

impl UnattachedServer {
    /// Subscribes as soon as another server offers connections. Must be called within a tokio runtime.
    pub fn start(broker: &Broker, tunnels: &Arc<Tunnels>, namespace: &str) -> Self {
        let cluster_id = Arc::<str>::from(broker.cluster_id());
        let reached = Reached::new(broker.publishing().subject_subscribers());
        let network = Arc::new(ThroughOthers(Arc::clone(tunnels)));
        let mut mailboxes = Mailboxes::default();
        let questions = mailboxes.open(Questions::new(namespace).reached(broker.id()));
        let arrivals = Arrivals::new(broker.clone(), network.clone(), Arc::clone(&cluster_id));
        let dialer = Dialer::Through(TunnelDialer::new(Arc::clone(tunnels)));
        let message_connection = MessageConnection::new(
            dialer,
            cluster_id,
            Arc::new(ConnectionState::through_others()),
            reached.clone(),
            arrivals,
            mailboxes,
        );
        let mut tasks = JoinSet::new();
        tasks.spawn(message_connection.run());
        tasks.spawn(reached.subject_subscribers().follow_cluster());
        tasks.spawn(answer_questions(reached, network, questions));
        Self { _tasks: tasks }
    }
}

/// The NATS servers, reached through another server. Only answers are sent this way: messages from this server's
/// API go to the clients of its own endpoint.
struct ThroughOthers(Arc<Tunnels>);

impl Network for ThroughOthers {
    fn has_interest(&self, _subject: &str) -> bool {
        true
    }

    fn publish(&self, subject: &str, payload: Bytes) {
        if !self.0.publish(subject, payload) {
            dropped(Dropped::Disconnected).increment(1);
        }
    }
}

impl fmt::Debug for ThroughOthers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ThroughOthers")
    }
}
