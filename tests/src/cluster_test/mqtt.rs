//! MQTT publishers and subscribers whose persistent sessions move between the servers. They have their own stream, and
//! each publisher has one topic. `checker` has the rules for them.

mod device;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_dice::Dice;
use liftbridge_test_mqtt_client::Qos;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::device::{Device, Role};
use super::Failure;
use super::checker::Copy;
use super::message_id::MessageId;
use super::nodes::Nodes;
use super::plan::Storage;
use super::read_back::read_copies;
use super::run::create_stream;
use super::workload::{Load, every};
use crate::api::wire;

const STREAM: &str = "mqtt.devices";
const FILTER: &str = "devices/#";
const PARTITIONS: u32 = 2;
/// The numbers of the clients. No publisher of another protocol has them.
const PUBLISHERS: std::ops::Range<u16> = 802..806;
const SUBSCRIBERS: std::ops::Range<u16> = 900..903;
/// How long the clients may take to subscribe, and to finish when the load has ended and the cluster is whole.
const WAIT_MAX: Duration = Duration::from_secs(90);
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// What the MQTT clients have sent and received.
#[derive(Debug, Default)]
pub(super) struct MqttWork {
    pub(super) acked: BTreeSet<MessageId>,
    /// The messages that still wait for their PUBACK or PUBREC.
    pub(super) unacked: BTreeSet<MessageId>,
    /// The messages that had no ack when a connection of their publisher ended.
    pub(super) resent: BTreeSet<MessageId>,
    /// The messages of each subscriber that has its SUBACK, in the order of arrival.
    pub(super) received: BTreeMap<u16, Vec<MessageId>>,
    /// The packets that no fault excuses.
    pub(super) wrong_answers: Vec<String>,
    /// What the replicas have at the end, by partition.
    pub(super) copies: Vec<Vec<Copy>>,
    pub(super) counts: MqttCounts,
}

/// The figures for the report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct MqttCounts {
    pub(super) acked_qos_1: u64,
    pub(super) acked_qos_2: u64,
    /// These two include the repetitions that QoS 1 allows.
    pub(super) stored: u64,
    pub(super) delivered: u64,
    /// How often a client has returned to its session.
    pub(super) resumed: u64,
    /// The longest time between two acks of a publisher, or two messages of a subscriber.
    pub(super) silence: Duration,
}

/// The running clients.
#[derive(Debug)]
pub(super) struct MqttClients {
    work: Arc<Mutex<MqttWork>>,
    devices: JoinSet<()>,
}

impl MqttClients {
    /// Creates the stream, and starts the clients. The publishers come last, so each subscriber must get all messages.
    pub(super) async fn start(nodes: &Nodes, storage: Storage, load: &Load) -> Result<Self, Failure> {
        create_stream(nodes, storage, STREAM, PARTITIONS).await?.close().await;
        let work = Arc::default();
        let mut dice = Dice::new(load.seed);
        let mut run =
            |number, role| Device::new(number, role, load.clone(), Arc::clone(&work)).run(Dice::new(dice.number()));
        let mut devices: JoinSet<()> = SUBSCRIBERS.map(|number| run(number, Role::Subscriber)).collect();
        if !comes_true(|| work.lock().received.len() == SUBSCRIBERS.len()).await {
            return Err(Failure(format!("an MQTT client got no SUBACK: {:?}", load.ledger.told().failed)));
        }
        for number in PUBLISHERS {
            devices.spawn(run(number, Role::Publisher));
        }
        Ok(Self { work, devices })
    }

    /// Gives the clients some time for their remaining messages, ends them, and reads the stream from all replicas.
    pub(super) async fn finish(mut self, nodes: &Nodes) -> Result<MqttWork, Failure> {
        // The checker names the messages that are still missing after this.
        comes_true(|| self.work.lock().is_complete()).await;
        self.devices.shutdown().await;
        let work = std::mem::take(&mut *self.work.lock());
        let identify = |message: &wire::Message| identify(&message.key, &message.value);
        let agree = |copies: &Vec<Copy>| copies.iter().all(|copy| copy.records.len() == copies[0].records.len());
        let deadline = Instant::now() + WAIT_MAX;
        let mut checks = every(CHECK_INTERVAL);
        // A follower may not have heard of the last commit yet.
        loop {
            checks.tick().await;
            let read = read_copies(nodes, STREAM, &identify).await;
            if read.as_ref().is_ok_and(|partitions| partitions.iter().all(agree)) || Instant::now() >= deadline {
                return read.map(|copies| MqttWork { copies, ..work });
            }
        }
    }
}

impl MqttWork {
    /// The acknowledged messages that are not among these.
    pub(super) fn missing_in(&self, messages: &[MessageId]) -> BTreeSet<MessageId> {
        &self.acked - &messages.iter().copied().collect()
    }

    fn on_connection_ended(&mut self, client: u16) {
        self.resent.extend(self.unacked.iter().filter(|id| id.publisher == client));
    }

    fn is_complete(&self) -> bool {
        self.unacked.is_empty() && self.received.values().all(|messages| self.missing_in(messages).is_empty())
    }
}

/// The QoS with which the client of this number publishes or subscribes.
pub(super) fn qos_of(client: u16) -> Qos {
    if client.is_multiple_of(2) { Qos::ExactlyOnce } else { Qos::AtLeastOnce }
}

fn topic_of(publisher: u16) -> String {
    format!("devices/{publisher}")
}

/// The id of a message; `None` if no publisher wrote it like this.
fn identify(topic: &[u8], payload: &[u8]) -> Option<MessageId> {
    MessageId::of_value(payload).filter(|id| topic_of(id.publisher).as_bytes() == topic)
}

/// Waits for a condition, for at most [`WAIT_MAX`].
async fn comes_true(condition: impl Fn() -> bool) -> bool {
    let deadline = Instant::now() + WAIT_MAX;
    let mut checks = every(CHECK_INTERVAL);
    while !condition() {
        if checks.tick().await >= deadline {
            return false;
        }
    }
    true
}
