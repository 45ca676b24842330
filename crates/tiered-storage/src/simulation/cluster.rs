//! The agreed state and the replicas' logs of the simulated cluster. Every replica has all committed messages from its
//! own start on.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use liftbridge_commitlog::{Batch, Record, RetentionLimits, SegmentSummary};
use liftbridge_metadata_raft::{
    ARCHIVE_LEVEL, AnnounceUploader, ArchiveCommand, ArchiveLocation, BrokerLife, Catalogue, ChangeInSync,
    ClusterState, Command, CommitArchive, CreateStream, LogIndex, MoveLeader, Partition, PartitionName, RegisterBroker,
    ReplicaCount, TrimPartition,
};
use liftbridge_types::{
    ArchiveWriter, BrokerId, BrokerIncarnation, ObjectId, Offset, PartitionId, SettingOverrides, StreamName, Subject,
    Timestamp,
};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use super::bucket::{Bucket, URL};
use crate::archives::Archives;
use crate::error::ArchiveError;
use crate::packer::Packer;
use crate::round::{Committer, Job, LeaderLog, LogRead, Uploads};

pub(super) const CLUSTER_ID: &str = "simulated";
pub(super) const SERVERS: usize = 3;
pub(super) const PARTITIONS: usize = 3;
const STREAM: &str = "orders";

pub(super) fn location() -> ArchiveLocation {
    ArchiveLocation { cluster_id: CLUSTER_ID.to_owned(), url: URL.to_owned() }
}

pub(super) fn value_of(partition: usize, offset: u64) -> String {
    format!("{partition}:{offset}")
}

fn id_of(server: usize) -> BrokerId {
    BrokerId::new(&server.to_string()).unwrap()
}

pub(super) struct Cluster {
    bucket: Arc<Bucket>,
    kept_messages: Option<u64>,
    world: Mutex<World>,
}

struct World {
    state: ClusterState,
    index: u64,
    ends: [u64; PARTITIONS],
    local_starts: [[u64; PARTITIONS]; SERVERS],
    backups: Vec<String>,
    refused_commits: u64,
}

impl World {
    fn apply(&mut self, command: Command) -> bool {
        self.index += 1;
        self.state.apply(LogIndex::new(self.index), Command::decode(&command.encode()).unwrap()).is_ok()
    }

    fn partition(&self, number: usize) -> (PartitionName, Partition) {
        let (stream, partition) =
            (self.state.streams().get(STREAM).unwrap(), PartitionId::new(number.try_into().unwrap()).unwrap());
        let name = PartitionName { stream: stream.name.clone(), stream_id: stream.id, partition };
        (name, stream.partition(partition).unwrap().clone())
    }

    fn archived(&self, partition: usize) -> Range<u64> {
        self.partition(partition).1.archived().map_or(0..0, |pointer| pointer.start.get()..pointer.end.get())
    }

    fn register(&mut self, server: usize) -> BrokerLife {
        let command = RegisterBroker { id: id_of(server), host: "localhost".to_owned(), port: 9292, member: None };
        assert!(self.apply(Command::RegisterBroker(command)));
        BrokerLife { id: id_of(server), incarnation: BrokerIncarnation::new(self.index) }
    }
}

impl Cluster {
    pub(super) fn new(bucket: Arc<Bucket>, kept_messages: Option<u64>) -> Self {
        let (state, (ends, local_starts, backups)) = (ClusterState::founded(CLUSTER_ID.to_owned()), Default::default());
        let mut world = World { state, index: 1, ends, local_starts, backups, refused_commits: 0 };
        assert!(world.apply(Command::SetFeatureLevel(ARCHIVE_LEVEL)));
        (0..SERVERS).for_each(|server| drop(world.register(server)));
        assert!(world.apply(Command::CreateStream(CreateStream {
            name: StreamName::new(STREAM).unwrap(),
            subject: Subject::new(STREAM).unwrap(),
            group: None,
            partitions: PARTITIONS.try_into().unwrap(),
            replicas: ReplicaCount::EveryBroker,
            overrides: SettingOverrides::default(),
            at: Timestamp::from_nanos(1),
        })));
        Self { bucket, kept_messages, world: Mutex::new(world) }
    }

    /// Registers a new process, which catches up at once.
    pub(super) fn register(&self, server: usize) -> BrokerLife {
        let mut world = self.world.lock();
        let life = world.register(server);
        for number in 0..PARTITIONS {
            let (partition, agreed) = world.partition(number);
            let lives = world.state.brokers().iter();
            let in_sync = lives
                .map(|(id, it)| BrokerLife { id: id.clone(), incarnation: agreed.life_of(id, it.incarnation) })
                .collect();
            let Partition { leader_epoch, epoch, .. } = agreed;
            world.apply(Command::ChangeInSync(ChangeInSync {
                partition,
                leader_epoch,
                epoch,
                in_sync,
                damaged: Vec::new(),
            }));
        }
        life
    }

    /// Starts a process that uploads in rounds for ever.
    pub(super) fn start(self: &Arc<Self>, server: usize, archives: Archives) -> JoinHandle<()> {
        let (cluster, broker) = (Arc::clone(self), self.register(server));
        let writer = ArchiveWriter { incarnation: broker.incarnation, salt: 7 };
        let announce =
            AnnounceUploader { broker: broker.clone(), salt: writer.salt, url: URL.to_owned(), keys: Vec::new() };
        assert!(self.world.lock().apply(Command::Archive(ArchiveCommand::Announce(announce))));
        let packer = Packer::new(&archives, archives.folder(archives.own_id()).unwrap(), writer, 0);
        let mut uploads = Uploads::new(archives, broker, packer);
        tokio::spawn(async move {
            loop {
                drop(cluster.round(server, &mut uploads).await);
                tokio::task::yield_now().await;
            }
        })
    }

    async fn round(self: &Arc<Self>, server: usize, uploads: &mut Uploads) -> Result<(), ArchiveError> {
        let mut round = uploads.begin(self);
        for number in 0..PARTITIONS {
            if self.world.lock().partition(number).1.leader != Some(id_of(server)) {
                continue;
            }
            let (log, damaged) = (Log { cluster: self, server, partition: number }, BTreeSet::new());
            round.add(&self.job(number, &log, &damaged)).await?;
        }
        round.commit(None).await
    }

    fn job<'a>(&self, number: usize, log: &'a dyn LeaderLog, damaged: &'a BTreeSet<ObjectId>) -> Job<'a> {
        let (partition, agreed) = self.world.lock().partition(number);
        let definition = self.world.lock().state.streams().get(partition.stream.as_str()).unwrap().definition();
        Job {
            definition,
            partition,
            leader_epoch: agreed.leader_epoch,
            version: agreed.archive.version,
            pointer: agreed.archive.pointer.clone(),
            trimmed_to: agreed.trimmed_to,
            goal: log.committed().end,
            log: Some(log),
            retention: RetentionLimits { messages: self.kept_messages, ..RetentionLimits::default() },
            is_compacted: false,
            has_removal_records: false,
            needs_compacting: false,
            is_encrypted: false,
            rewraps: false,
            damaged,
            now: Timestamp::from_nanos(1),
        }
    }

    pub(super) fn catalogue(&self) -> Catalogue {
        let world = self.world.lock();
        world.state.catalogue(LogIndex::new(world.index), Timestamp::from_nanos(world.index.try_into().unwrap()))
    }

    pub(super) fn publish(&self, partition: usize, count: usize) {
        self.world.lock().ends[partition] += count as u64;
    }

    /// The replicas' files end at different offsets.
    pub(super) fn delete_archived_files(&self, server: usize, partition: usize) {
        let mut world = self.world.lock();
        let start = world.archived(partition).end.saturating_sub(self.bucket.index(5) as u64);
        world.local_starts[server][partition] = start.max(world.local_starts[server][partition]);
    }

    pub(super) fn move_leader(&self, partition: usize, server: usize) {
        let mut world = self.world.lock();
        let (partition, agreed) = world.partition(partition);
        world.apply(Command::MoveLeader(MoveLeader {
            partition,
            epoch: agreed.epoch,
            to: id_of(server),
            leaves: false,
        }));
    }

    pub(super) fn trim(&self, partition: usize) {
        let mut world = self.world.lock();
        let (start, partition) = (Offset::new(world.ends[partition] / 3), world.partition(partition).0);
        world.apply(Command::TrimPartition(TrimPartition::new(partition, start)));
    }

    pub(super) fn note_backup(&self, name: String) {
        self.world.lock().backups.push(name);
    }

    pub(super) fn backups(&self) -> Vec<String> {
        self.world.lock().backups.clone()
    }

    pub(super) fn refused_commits(&self) -> u64 {
        self.world.lock().refused_commits
    }

    pub(super) fn is_uploaded(&self) -> bool {
        let world = self.world.lock();
        (0..PARTITIONS).all(|partition| world.archived(partition).end == world.ends[partition])
    }

    /// Retention and trims may remove no more than they are set to.
    pub(super) fn check_that_some_tier_has_each_message(&self) {
        let world = self.world.lock();
        for partition in 0..PARTITIONS {
            let retained = self.kept_messages.map_or(0, |kept| world.ends[partition].saturating_sub(kept));
            let (start, archived) =
                (retained.max(world.partition(partition).1.trimmed_to.get()), world.archived(partition));
            for local_start in world.local_starts.map(|starts| starts[partition]).into_iter().filter(|it| *it > start) {
                assert!(archived.start <= start && local_start <= archived.end, "{start}, {archived:?}, {local_start}");
            }
        }
    }
}

impl Committer for Arc<Cluster> {
    /// A command without an answer is applied at once, much later, or never.
    fn commit(&self, command: CommitArchive) -> BoxFuture<'_, Result<(), String>> {
        let cluster = Arc::clone(self);
        let applied = async move {
            cluster.bucket.pause().await;
            let (mut world, wanted) = (cluster.world.lock(), command.partitions.len() as u64);
            let versions = |world: &World| (0..PARTITIONS).map(|it| world.partition(it).1.archive.version).sum::<u64>();
            let before = versions(&world);
            let is_applied = world.apply(Command::Archive(ArchiveCommand::Commit(command)));
            world.refused_commits += wanted - (versions(&world) - before);
            is_applied.then_some(()).ok_or_else(|| "rejected".to_owned())
        };
        Box::pin(async move {
            match self.bucket.index(12) {
                0 => drop(applied),
                1 => drop(tokio::spawn(applied)),
                2 => drop(applied.await),
                _ => return applied.await,
            }
            Err("no answer".to_owned())
        })
    }
}

struct Log<'a> {
    cluster: &'a Cluster,
    server: usize,
    partition: usize,
}

impl LeaderLog for Log<'_> {
    fn committed(&self) -> Range<Offset> {
        let world = self.cluster.world.lock();
        Offset::new(world.local_starts[self.server][self.partition])..Offset::new(world.ends[self.partition])
    }

    fn segments(&self) -> Vec<SegmentSummary> {
        let offsets = self.committed();
        let count = offsets.end.since(offsets.start);
        vec![SegmentSummary { offsets, bytes: count * 100, record_count: count, times: None }]
    }

    fn read(&self, offsets: Range<Offset>) -> BoxFuture<'_, LogRead> {
        Box::pin(async move {
            self.cluster.bucket.pause().await;
            let batch = |offset: u64| {
                let (time, value) =
                    (Timestamp::from_nanos(offset.try_into().unwrap()), value_of(self.partition, offset).into());
                Batch::of_record(
                    &Record { offset: Offset::new(offset), time, key: None, value, headers: Vec::new() },
                    0,
                )
                .unwrap()
            };
            LogRead::Batches(
                (offsets.start.max(self.committed().start).get()..offsets.end.get()).take(5).map(batch).collect(),
            )
        })
    }
}

/// A log from which retention removes the messages before offset 4, just before each read.
struct Shrinking<'a>(Log<'a>);

impl LeaderLog for Shrinking<'_> {
    fn committed(&self) -> Range<Offset> {
        self.0.committed()
    }

    fn segments(&self) -> Vec<SegmentSummary> {
        self.0.segments()
    }

    fn read(&self, offsets: Range<Offset>) -> BoxFuture<'_, LogRead> {
        self.0.cluster.world.lock().local_starts[self.0.server][self.0.partition] = 4;
        self.0.read(offsets)
    }
}

async fn ten_messages_to_upload() -> (Arc<Cluster>, Uploads) {
    let bucket = Arc::new(Bucket::new(0));
    let archives = super::archives(&bucket, 0);
    let cluster = Arc::new(Cluster::new(bucket, None));
    let folder = archives.folder(archives.own_id()).unwrap();
    folder.write_marker().await.unwrap();
    let packer = Packer::new(&archives, folder, ArchiveWriter::default(), 0);
    let uploads = Uploads::new(archives, cluster.register(0), packer);
    cluster.publish(0, 10);
    (cluster, uploads)
}

#[tokio::test]
async fn an_upload_that_retention_overtakes_is_not_complete() {
    for is_compacted in [false, true] {
        let (cluster, mut uploads) = ten_messages_to_upload().await;
        let (log, damaged) = (Shrinking(Log { cluster: &cluster, server: 0, partition: 0 }), BTreeSet::new());
        let job = Job { is_compacted, ..cluster.job(0, &log, &damaged) };
        for has_more in [true, false] {
            let mut round = uploads.begin(&cluster);
            assert_eq!((round.add(&job).await.unwrap(), round.trouble), (has_more, None));
        }
    }
}

/// Takes every commit, and keeps the ends of its pointers.
#[derive(Default)]
struct CommittedEnds(Mutex<Vec<u64>>);

impl Committer for CommittedEnds {
    fn commit(&self, command: CommitArchive) -> BoxFuture<'_, Result<(), String>> {
        self.0.lock().extend(command.partitions.iter().map(|partition| partition.pointer.end.get()));
        Box::pin(async { Ok(()) })
    }
}

#[tokio::test]
async fn an_upload_of_a_log_with_removal_records_goes_on_to_its_end() {
    for (has_removal_records, end) in [(false, 6), (true, 10)] {
        let (cluster, mut uploads) = ten_messages_to_upload().await;
        let log = Log { cluster: &cluster, server: 0, partition: 0 };
        let damaged = BTreeSet::new();
        let job = Job { has_removal_records, goal: Offset::new(6), ..cluster.job(0, &log, &damaged) };
        let ends = CommittedEnds::default();
        let mut round = uploads.begin(&ends);
        assert!(!round.add(&job).await.unwrap());
        round.commit(None).await.unwrap();
        assert_eq!(*ends.0.lock(), [end]);
    }
}
