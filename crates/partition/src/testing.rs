//! What the tests of a partition share: a clock that they move, and a server with one partition.

mod gated_volume;
mod replicas;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_commitlog::{Journal, MemoryVolume, Volume};
use liftbridge_replication::Assignment;
use liftbridge_types::{
    AckPolicy, BrokerId, LeaderEpoch, Message, PartitionId, StreamId, StreamName, StreamSettings, Subject, Timestamp,
};
use parking_lot::Mutex;
use tokio::sync::oneshot;

use crate::clock::Clock;
use crate::files::KnownLogs;
use crate::host::{PartitionHost, SharedFiles};
use crate::host_config::HostConfig;
use crate::partition::Partition;
use crate::partition_spec::PartitionSpec;
use crate::read::Subscription;
use crate::requests::{PartitionRoute, Publish, StartPosition, StopPosition};
use crate::write::{AdmissionPermit, PublishOutcome, PublishReply};

pub(crate) use gated_volume::GatedVolume;
pub(crate) use replicas::{Replicas, broker};

/// The answer to one publish.
pub(crate) type Answer = oneshot::Receiver<PublishOutcome>;

/// The time at which tests begin.
pub(crate) const BEGIN: Timestamp = Timestamp::from_nanos(1_700_000_000_000_000_000);

/// A clock that only moves when the test moves it.
#[derive(Debug)]
pub(crate) struct TestClock(Mutex<Duration>);

impl TestClock {
    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self(Mutex::new(Duration::ZERO)))
    }

    pub(crate) fn advance(&self, time: Duration) {
        *self.0.lock() += time;
    }
}

impl Clock for TestClock {
    fn now(&self) -> Timestamp {
        BEGIN.plus(self.elapsed())
    }

    fn elapsed(&self) -> Duration {
        *self.0.lock()
    }
}

/// A publish under `LEADER`.
pub(crate) fn request(value: &[u8]) -> Publish {
    let message = Message { value: Bytes::copy_from_slice(value), ..Message::default() };
    Publish::new("orders".into(), 0, message, AckPolicy::Leader)
}

/// A server whose duties only run when the test moves the clock.
pub(crate) struct Node {
    pub(crate) clock: Arc<TestClock>,
    pub(crate) host: Arc<PartitionHost>,
}

impl Node {
    pub(crate) fn new(volume: Arc<dyn Volume>, change: impl FnOnce(&mut HostConfig)) -> Self {
        let clock = TestClock::new();
        let mut config = HostConfig::new(volume);
        config.log_workers = 2;
        change(&mut config);
        let host = PartitionHost::without_timer(&config, shared_files(&config), Arc::clone(&clock) as Arc<dyn Clock>);
        Self { clock, host }
    }

    /// A server on an empty volume in memory, with the default configuration.
    pub(crate) fn in_memory() -> Self {
        Self::new(Arc::new(MemoryVolume::new()), |_| {})
    }

    pub(crate) fn open(&self, number: u32) -> Arc<Partition> {
        self.open_with(number, |_| {})
    }

    pub(crate) fn open_with(&self, number: u32, change: impl FnOnce(&mut PartitionSpec)) -> Arc<Partition> {
        let mut spec = spec(number);
        change(&mut spec);
        self.host.open(spec)
    }

    /// Moves the clock and does everything that is due by then.
    pub(crate) fn advance(&self, time: Duration) {
        self.clock.advance(time);
        self.host.upkeep.run_due();
        while !self.host.housekeepers.is_idle() {
            std::thread::yield_now();
        }
    }
}

/// Opens the files that the logs of a server share.
pub(crate) fn shared_files(config: &HostConfig) -> SharedFiles {
    let known_logs = Arc::new(KnownLogs::open(&*config.volume).unwrap());
    SharedFiles { known_logs, journal: Journal::open(Arc::clone(&config.volume), config.syncs.journal).unwrap() }
}

pub(crate) fn spec(number: u32) -> PartitionSpec {
    let subject = Subject::new("foo").unwrap();
    let partition = PartitionId::new(number).unwrap();
    let partition_subject = subject.of_partition(partition);
    let stream = StreamName::new("orders").unwrap();
    let broker_id = BrokerId::new("a").unwrap();
    PartitionSpec {
        archived: None,
        route: Arc::new(PartitionRoute { stream, partition, stream_subject: subject, partition_subject }),
        directory: format!("streams/orders/{number}"),
        stream_id: StreamId::new(7),
        assignment: Assignment::sole(broker_id.clone(), LeaderEpoch::new(1)),
        broker_id,
        incarnation: None,
        settings: StreamSettings::default(),
        readonly: false,
        paused: false,
    }
}

/// Shorthands for what the tests do with a partition.
pub(crate) trait PartitionTesting {
    /// Publishes messages together, without waiting.
    fn post_all(&self, messages: Vec<Publish>) -> Vec<Answer>;
    /// Publishes one message, without waiting.
    fn post_publish(&self, value: &str, ack_policy: AckPolicy, expected_offset: i64) -> Answer;
    /// Publishes and waits for the answer.
    async fn publish_and_wait(&self, value: &str, ack_policy: AckPolicy) -> PublishOutcome;
    /// Begins a subscription. Panics if that fails.
    async fn read(&self, start: StartPosition, stop: StopPosition) -> Subscription;
    /// Waits until the partition has done everything that it was asked to do so far.
    async fn settle(&self);
}

impl PartitionTesting for Arc<Partition> {
    fn post_all(&self, messages: Vec<Publish>) -> Vec<Answer> {
        let (replies, answers): (Vec<_>, Vec<_>) = messages.iter().map(|_| PublishReply::one()).unzip();
        let mut messages: Vec<_> = messages.into_iter().zip(replies).collect();
        self.publish(&mut messages, &AdmissionPermit::none());
        answers
    }

    fn post_publish(&self, value: &str, ack_policy: AckPolicy, expected_offset: i64) -> Answer {
        let message = Publish { ack_policy, expected_offset, ..request(value.as_bytes()) };
        self.post_all(vec![message]).remove(0)
    }

    async fn publish_and_wait(&self, value: &str, ack_policy: AckPolicy) -> PublishOutcome {
        self.post_publish(value, ack_policy, -1).await.unwrap()
    }

    async fn read(&self, start: StartPosition, stop: StopPosition) -> Subscription {
        self.subscribe(start, stop, false).await.unwrap()
    }

    async fn settle(&self) {
        let readonly = self.status().readonly;
        self.set_readonly(readonly).await;
    }
}

/// The terms of a partition of a stream with these settings.
pub(crate) fn terms(settings: &StreamSettings, message_bytes_max: usize) -> crate::write::Terms<'static> {
    let policy = crate::StreamPolicy::new(settings, message_bytes_max);
    crate::write::Terms {
        policy,
        jetstream: None,
        batch_messages_max: 1,
        compares_ids: true,
        now: Duration::ZERO,
        tracer: None,
    }
}
