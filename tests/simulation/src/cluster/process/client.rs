//! A client that is connected to one process. Its requests pass the gate.

use std::sync::{Arc, Weak};

use liftbridge_auth::Authorized;
use liftbridge_broker::{Broker, Probe};
use liftbridge_gate::{Caller, Gate, NeedsRights};
use liftbridge_kafka::KafkaListener;
use liftbridge_links::Links;
use liftbridge_metadata_raft::Command;
use liftbridge_mqtt::MqttService;
use liftbridge_nats::Endpoint;

use crate::cluster::medium::Witness;
use crate::cluster::outbox::Outbox;
use crate::cluster::peers::Connections;
use crate::cluster::words::{Said, Target};

/// What the task of a request needs.
#[derive(Clone)]
pub(in crate::cluster) struct Client {
    pub(in crate::cluster) broker: Broker,
    pub(super) probe: Probe,
    pub(super) gate: Gate,
    pub(in crate::cluster) caller: Caller,
    pub(in crate::cluster) links: Arc<Links>,
    /// `None` on a server without a listener for Kafka's clients.
    pub(super) kafka: Option<Arc<KafkaListener>>,
    pub(super) mqtt: MqttService,
    pub(super) nats: Option<Arc<Endpoint>>,
    pub(super) peers: Arc<Connections>,
    pub(super) witness: Arc<Witness>,
    pub(super) outbox: Outbox,
    /// Each publish holds this until it has its answer.
    pub(super) unanswered: Weak<()>,
}

impl Client {
    pub(in crate::cluster) fn admit<T: NeedsRights>(&self, request: T) -> Authorized<T> {
        self.caller.admit(request).expect("a local client passes every rule")
    }

    /// Reports to the world, unless the power is off.
    pub(in crate::cluster) fn say(&self, said: Said) {
        self.outbox.say(said);
    }

    /// Asks for a change of the metadata. The checkers need its index, which the broker's calls do not return.
    pub(in crate::cluster) async fn propose(self, request: u64, command: Command) {
        self.say(Said::Decided { request, outcome: self.probe.propose(command).await });
    }

    /// Whether this server has a replica of the target, and no later stream has its name.
    pub(super) fn has(&self, target: &Target) -> bool {
        let replica = self.probe.replica(target.name.as_str(), target.key.partition);
        replica.is_some_and(|replica| replica.stream == target.key.stream)
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").finish_non_exhaustive()
    }
}
