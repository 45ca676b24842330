//! The shell on a real partition. Each test carries the records to the partition itself, or refuses them.

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};

use futures_util::future::BoxFuture;
use liftbridge_commitlog::{Journal, MemoryVolume, Record};
use liftbridge_partition::*;
use liftbridge_replication::Assignment;
use liftbridge_types::*;
use tokio::sync::mpsc;

use super::*;
use crate::{CoordinatorRuntime, Effects, SharedTable};

/// Counts its committed records.
#[derive(Debug, Default)]
struct Counter {
    committed: usize,
    /// State that is in no record.
    note: &'static str,
    effects: Effects<Infallible>,
}

impl Machine for Counter {
    type Answer = Infallible;

    const TABLE: &'static SharedTable = &SharedTable { label: "counter", name: "", unit: "", remedy: "" };
    const LOAD_TIMEOUT: Duration = Duration::from_secs(20);
    const FOLLOWS_LOG: bool = true;

    fn replay(&mut self, _: &Record) -> Result<(), String> {
        self.committed += 1;
        Ok(())
    }

    fn effects(&mut self) -> &mut Effects<Infallible> {
        &mut self.effects
    }

    fn rewind(&mut self) -> bool {
        true
    }

    fn table_use(&self) -> crate::TableUse {
        crate::Holdings::default().table_use(1)
    }
}

#[derive(Debug)]
struct HeldLog {
    replica: Arc<Partition>,
    has_lease: Arc<AtomicBool>,
    appended: mpsc::UnboundedSender<oneshot::Sender<PublishOutcome>>,
}

impl LedLog for HeldLog {
    fn replica(&self) -> &Arc<Partition> {
        &self.replica
    }

    fn epoch(&self) -> LeaderEpoch {
        LeaderEpoch::new(1)
    }

    fn lasts(&self) -> bool {
        true
    }

    fn is_led(&self) -> bool {
        self.has_lease.load(Ordering::Relaxed)
    }

    fn now(&self) -> Timestamp {
        Timestamp::EPOCH
    }

    fn append(&self, messages: Vec<Message>) -> BoxFuture<'_, Vec<oneshot::Receiver<PublishOutcome>>> {
        let hold = |_| {
            let (reply, outcome) = oneshot::channel();
            self.appended.send(reply).unwrap();
            outcome
        };
        Box::pin(std::future::ready(messages.into_iter().map(hold).collect()))
    }

    fn append_together(&self, _: Vec<Message>) -> BoxFuture<'_, Result<(), PublishError>> {
        Box::pin(async { self.append(vec![Message::default()]).await.remove(0).await.unwrap().map(drop) })
    }
}

struct Kept {
    shard: Arc<Shard<Counter>>,
    has_lease: Arc<AtomicBool>,
    appended: tokio::sync::Mutex<mpsc::UnboundedReceiver<oneshot::Sender<PublishOutcome>>>,
    _coordinator: CoordinatorRuntime<Counter>,
    _host: Arc<PartitionHost>,
}

impl Kept {
    fn start() -> Self {
        let config = HostConfig::new(Arc::new(MemoryVolume::new()));
        let files = SharedFiles {
            known_logs: Arc::new(KnownLogs::open(&*config.volume).unwrap()),
            journal: Journal::open(Arc::clone(&config.volume), config.syncs.journal).unwrap(),
        };
        let host = PartitionHost::start(&config, files, Arc::new(SystemClock::default()));
        let (subject, broker_id) = (Subject::new("counts").unwrap(), BrokerId::new("a").unwrap());
        let route = PartitionRoute {
            stream: StreamName::new("counts").unwrap(),
            partition: PartitionId::default(),
            stream_subject: subject.clone(),
            partition_subject: subject,
        };
        let replica = host.open(PartitionSpec {
            route: Arc::new(route),
            directory: "counts".to_owned(),
            stream_id: StreamId::new(1),
            assignment: Assignment::sole(broker_id.clone(), LeaderEpoch::new(1)),
            broker_id,
            incarnation: None,
            settings: StreamSettings::default(),
            archived: None,
            readonly: false,
            paused: false,
        });
        let (sender, appended) = mpsc::unbounded_channel();
        let has_lease = Arc::new(AtomicBool::new(true));
        let runtime = CoordinatorRuntime::new(&Arc::default(), |_, _| Counter::default());
        let shard = runtime.shard(HeldLog { replica, has_lease: Arc::clone(&has_lease), appended: sender });
        Self { shard, has_lease, appended: appended.into(), _coordinator: runtime, _host: host }
    }

    async fn add(&self, records: usize) -> Commit<'_> {
        let add = |counter: &mut Counter| counter.effects.records.extend(vec![Message::default(); records]);
        self.shard.apply(add).await.unwrap().1
    }

    async fn committed(&self) -> Result<usize, CoordinatorError> {
        let (count, commit) = self.shard.apply(|counter| counter.committed).await?;
        commit.skip().map(|()| count)
    }

    async fn store_next(&self) {
        let held = self.appended.lock().await.recv().await.unwrap();
        let (reply, outcome) = PublishReply::one();
        let request = Publish::new("counts".into(), 0, Message::default(), AckPolicy::All);
        let _ = self.shard.log.replica().publish(&mut [(request, reply)], &AdmissionPermit::none());
        held.send(outcome.await.unwrap()).unwrap();
    }

    async fn refuse_next(&self) {
        self.appended.lock().await.recv().await.unwrap().send(Err(PublishError::DiskFull)).unwrap();
    }
}

#[tokio::test]
async fn a_read_does_not_wait_for_the_rest_of_a_partly_committed_write() {
    let kept = Kept::start();
    let commit = kept.add(2).await;
    kept.store_next().await;
    assert_eq!(kept.committed().await, Ok(1));
    kept.store_next().await;
    assert_eq!(commit.wait().await, Ok(()));
    assert_eq!(kept.committed().await, Ok(2));
}

#[tokio::test]
async fn a_write_counts_as_refused_only_if_none_of_it_is_stored() {
    let kept = Kept::start();
    let commit = kept.add(1).await;
    kept.refuse_next().await;
    assert_eq!(commit.wait().await, Err(CoordinatorError::Write(PublishError::DiskFull)));

    let commit = kept.add(2).await;
    kept.store_next().await;
    kept.refuse_next().await;
    assert_eq!(commit.wait().await, Err(CoordinatorError::Late));
    assert_eq!(kept.committed().await, Ok(1));
}

#[tokio::test]
async fn a_stored_record_does_not_count_as_refused_when_the_lease_lapses() {
    let kept = Kept::start();
    let commit = kept.add(1).await;
    kept.store_next().await;
    kept.has_lease.store(false, Ordering::Relaxed);
    assert_eq!(commit.wait().await, Err(CoordinatorError::Late));
}

#[tokio::test]
async fn a_machine_answers_nothing_without_the_lease_and_goes_on_with_it() {
    let kept = Kept::start();
    kept.shard.with(|counter| counter.note = "kept").await.unwrap();
    kept.has_lease.store(false, Ordering::Relaxed);
    assert_eq!(kept.add(1).await.wait().await, Err(CoordinatorError::NotLeader));
    assert_eq!(kept.committed().await, Err(CoordinatorError::NotLeader));
    kept.has_lease.store(true, Ordering::Relaxed);
    assert_eq!(kept.shard.with(|counter| counter.note).await, Ok("kept"));
    assert!(kept.appended.lock().await.is_empty());
}
