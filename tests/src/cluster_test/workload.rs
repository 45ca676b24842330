//! Publishers under `ALL`, one for each way in which clients can publish. They note the answers in the ledger, and
//! do not look at the servers' state.
//!
//! The publishers that are listed here are not idempotent, like clients in other languages. `once` lists the others.

mod atomic;
mod by_id;
mod in_batches;
mod kafka;
mod once;
mod one_by_one;
mod pipelined;
mod single;
mod through_any;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_client::{AckPolicy, Client, ClientBuilder, Outgoing, PublishError, partition_of_key};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Interval, MissedTickBehavior};

pub(super) use self::once::Once;
use super::ledger::Ledger;
use super::message_id::MessageId;

/// How long publishers wait for an ack, and for a connection.
pub(super) const ACK_MAX: Duration = Duration::from_secs(1);
/// How long publishers wait after a failure.
pub(super) const RETRY_EVERY: Duration = Duration::from_millis(20);
/// The time between two messages of a publisher that waits for each ack.
const ONE_BY_ONE_PAUSE: Duration = Duration::from_millis(10);
/// The number of publishers that send messages without waiting for the acks. The first one sends no batches.
const PIPELINED: u16 = 3;
/// The number of publishers that send to any server instead of the leader.
const THROUGH_ANY: u16 = 2;
/// The compression of each publisher that encodes batches.
const IN_BATCHES: [&str; 2] = ["none", "lz4"];
/// For how long they send a batch again. This outlasts the election of a leader.
const GIVE_UP_AFTER: Duration = Duration::from_secs(5);
/// The number of messages in an atomic batch. The sequence of its first message is a multiple of this.
pub(super) const ATOMIC_MESSAGES: u32 = 3;
/// The first number of each kind of publisher.
const FIRST_PIPELINED: u16 = 100;
const FIRST_THROUGH_ANY: u16 = 200;
const FIRST_IN_BATCHES: u16 = 400;
/// The number of the Go client's publisher.
pub(super) const GO_PUBLISHER: u16 = 300;
/// The number of Kafka's producers that are not idempotent.
pub(super) const KAFKA_PUBLISHER: u16 = 600;
/// The number of the first publisher of the weather. It is higher than the numbers of all other publishers.
pub(super) const FIRST_AIRPORT: u16 = 1000;

/// Changes the settings of a publisher's client.
type SetUp = fn(ClientBuilder) -> ClientBuilder;

/// The data that all publishers share.
#[derive(Clone, Debug)]
pub(super) struct Load {
    pub(super) ledger: Arc<Ledger>,
    pub(super) servers: Vec<SocketAddr>,
    pub(super) kafka_servers: Vec<SocketAddr>,
    pub(super) mqtt_servers: Vec<SocketAddr>,
    pub(super) stream: String,
    pub(super) partitions: u32,
    pub(super) seed: u64,
    /// Whether the load is over.
    pub(super) over: watch::Receiver<bool>,
}

impl Load {
    /// Starts all publishers written in Rust. Each ends after the answer to its last message.
    pub(super) fn start(&self) -> JoinSet<()> {
        let mut publishers = self.start_one_by_one(ONE_BY_ONE_PAUSE);
        for partition in 0..self.partitions {
            publishers.spawn(kafka::run(self.clone(), partition as usize));
        }
        for number in 0..PIPELINED {
            let set_up: SetUp = match number {
                0 => |builder| builder.without_idempotence().without_batches(),
                _ => ClientBuilder::without_idempotence,
            };
            publishers.spawn(pipelined::run(self.clone(), FIRST_PIPELINED + number, set_up));
        }
        for (publisher, compression) in (FIRST_IN_BATCHES..).zip(IN_BATCHES) {
            let (set_up, compression) =
                (ClientBuilder::without_idempotence, compression.parse().expect("it is a codec"));
            publishers.spawn(in_batches::run(self.clone(), publisher, set_up, compression, GIVE_UP_AFTER));
        }
        for number in 0..THROUGH_ANY {
            publishers.spawn(through_any::run(self.clone(), FIRST_THROUGH_ANY + number));
        }
        for once in Once::ALL {
            once.start(self.clone(), &mut publishers);
        }
        publishers
    }

    /// Starts one publisher for each partition, which sends a message after each `pause`.
    pub(super) fn start_one_by_one(&self, pause: Duration) -> JoinSet<()> {
        (0..self.partitions).map(|partition| one_by_one::run(self.clone(), partition, pause)).collect()
    }

    pub(super) fn is_over(&self) -> bool {
        *self.over.borrow()
    }

    /// A client that tries the server with this number first. `None` if the load is over before any server answers.
    async fn client(&self, first: u16, set_up: SetUp) -> Option<Client> {
        let mut servers: Vec<String> = self.servers.iter().map(ToString::to_string).collect();
        let count = servers.len();
        servers.rotate_left(usize::from(first) % count);
        let builder = Client::builder(servers).ack_timeout(ACK_MAX).connect_timeout(ACK_MAX).request_timeout(ACK_MAX);
        let mut trying = every(RETRY_EVERY);
        while !self.is_over() {
            match set_up(builder.clone()).connect().await {
                Ok(client) => return Some(client),
                Err(_) => self.ledger.failed("client: could not connect"),
            }
            trying.tick().await;
        }
        None
    }

    /// Notes the losses that a publisher's client has found, and closes it.
    async fn close(&self, publisher: u16, client: Client) {
        self.ledger.lost(publisher, client.take_losses());
        client.close().await;
    }

    /// The partition of a message's key. The checker looks for the message there, whatever the ack says.
    fn partition_of(&self, id: MessageId) -> usize {
        let partition = partition_of_key(id.key().as_bytes(), self.partitions);
        usize::try_from(partition.get()).expect("partition numbers are small")
    }

    fn message(&self, id: MessageId) -> Outgoing {
        Outgoing::new(id.value()).key(id.key()).ack(AckPolicy::All)
    }
}

/// Whether a publisher repeats messages in a way that neither a partition nor the checker can recognise. The Go client
/// does, and so do the publishers of the weather.
pub(super) fn may_be_stored_twice(publisher: u16) -> bool {
    publisher == GO_PUBLISHER || publisher >= FIRST_AIRPORT
}

/// An interval whose ticks are at least this far apart, even after a delay.
pub(super) fn every(time: Duration) -> Interval {
    let mut interval = tokio::time::interval(time);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    interval
}

/// The kind of a failure, without the details that differ from case to case.
pub(super) fn reason(error: &PublishError) -> String {
    match error {
        PublishError::AckTimeout { .. } => "client: no ack in time".to_owned(),
        PublishError::OutcomeUnknown { .. } => "client: outcome unknown".to_owned(),
        PublishError::NotSent { cause } => format!("client: not sent ({:?})", cause.code),
        PublishError::Refused(cause) => format!("server: {:?} {}", cause.code, cause.message),
        told => format!("server: {told}"),
    }
}
