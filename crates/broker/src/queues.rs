//! Queues on this server. `liftbridge-queues` decides, and `queue_state` has what is in memory. The head of that crate
//! defines the terms, and follows one message through these files.
//!
//! | file | job |
//! |---|---|
//! | `definitions` | creates, changes and deletes queues |
//! | `storing` | the way to the states in `__queues`, and the upkeep of those that are kept here |
//! | `leader_task` | the task of a queue at a leader: loads partitions, runs timers, writes states |
//! | `worker` | a worker at a leader |
//! | `catching_up` | brings a queue without workers up to date |
//! | `handover` | stores the locks before a planned change of leader |
//! | `taking` | takes at any server, for workers without a connection |
//! | `settling` | verdicts at any server |
//! | `consumers` | takes and verdicts of JetStream's consumers |
//! | `dead_lettering`, `reports` | dead letters and retry streams |
//! | `owners`, `targets` | for whom those copies are made, and how they get into their streams |
//! | `mirrored` | queues whose streams are mirrors, or were before a failover |
//! | `describing`, `seeking`, `replaying` | what operators ask |

mod attention;
mod catching_up;
mod consumers;
mod counting;
mod dead_lettering;
mod definitions;
mod describing;
mod handover;
mod leader_task;
mod mirrored;
mod owners;
mod replaying;
mod reports;
mod seeking;
mod settling;
mod storing;
mod taking;
mod targets;
mod worker;

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{LogIndex, QUEUES_LEVEL, Queue, QueuedStream};
use liftbridge_queues::{QueueError, StateId, StreamPartition, failed_stream};
use liftbridge_types::{BrokerId, NAME_BYTES_MAX, Offset, PartitionId};

pub use counting::{JobsDueTooLate, UnfinishedJobs};
pub use definitions::{PutQueue, PutQueueMode, QueuePlan, RemoveQueue, StreamsChange};
pub use describing::{DescribedQueue, QueuePartition};
pub use owners::{BlockedQueue, CopyRight, GiveQueue, rights_for_copies};
pub use replaying::{
    DeadLetterCursor, DeadLetterFilter, DeadLetters, Discard, IfGone, ReadDeadLetters, Replay, ReplayObstacle,
    StoredDeadLetter,
};
pub use seeking::{SeekQueue, SeekTo};
pub use settling::{SETTLE_TICKETS_MAX, SettleResult};
pub(crate) use storing::maintain_stores;
pub use taking::{TAKE_MESSAGES_MAX, TAKE_WAIT_MAX, TakenMessage};
pub use targets::{own_streams_of, targets_of};
pub use worker::QueueWorker;

use crate::broker::QueueCalls;
use crate::cluster::CATCHING_UP_TIMEOUT;
use crate::streams::{LocalPartition, LocalStream};

/// A request that reads the streams of this version of a queue, or settles their messages.
#[derive(Clone, Debug)]
pub struct UseQueue(pub Arc<Queue>);

/// A partition whose messages a queue delivers.
struct InputPartition {
    id: StateId,
    stream: Arc<LocalStream>,
    partition: Arc<LocalPartition>,
    /// Where the queue begins there.
    start: Offset,
}

impl InputPartition {
    fn all_of(
        stream: &Arc<LocalStream>,
        queue: &Queue,
        generation: u64,
        start_in: impl Fn(PartitionId) -> Offset,
    ) -> impl Iterator<Item = Self> {
        stream.partitions.iter().map(move |partition| {
            let stream_partition = StreamPartition { stream: stream.id, partition: partition.route().partition };
            Self {
                id: StateId { queue: queue.id, generation, stream_partition },
                stream: Arc::clone(stream),
                partition: Arc::clone(partition),
                start: start_in(stream_partition.partition),
            }
        })
    }
}

impl QueueCalls<'_> {
    /// Checks that all servers of the cluster know queues.
    ///
    /// # Errors
    /// When some server is too old for them.
    pub fn check_level(self) -> Result<(), QueueError> {
        self.broker.check_level(QUEUES_LEVEL).map_err(|_| QueueError::LevelNotReached)
    }

    /// The queue with this name, as far as this server knows now.
    pub fn known(self, name: &str) -> Option<Arc<Queue>> {
        self.node.member.metadata.state().queues().get(name).cloned()
    }

    /// All queues, by name.
    pub fn all(self) -> Vec<Arc<Queue>> {
        self.node.member.metadata.state().queues().iter().cloned().collect()
    }

    /// The queue with this name. A client may just have created it on another server, so this waits for a moment.
    ///
    /// # Errors
    /// When there is none, or this server cannot know that yet.
    #[boxed]
    pub async fn find(self, name: &str) -> Result<Arc<Queue>, QueueError> {
        self.check_running()?;
        self.check_level()?;
        self.node.replicas.hear_until(|| self.known(name).is_some()).await;
        self.known(name)
            .ok_or_else(|| QueueError::NotFound(name[..name.floor_char_boundary(NAME_BYTES_MAX)].to_owned()))
    }

    fn check_running(self) -> Result<(), QueueError> {
        let is_running = self.node.member.lifecycle.is_running() && self.node.member.has_opened();
        if !is_running {
            return Err(QueueError::unavailable("this server is starting or stopping"));
        }
        Ok(())
    }

    fn with_id(self, id: u64) -> Option<Arc<Queue>> {
        self.node.member.metadata.state().queues().with_id(id).cloned()
    }

    /// A queue that another server knows in this version.
    async fn wait_for_version(self, id: u64, version: u64) -> Result<Arc<Queue>, QueueError> {
        self.check_running()?;
        self.node.member.agreement.catch_up_to(LogIndex::new(version), CATCHING_UP_TIMEOUT).await;
        let known = self.with_id(id).filter(|queue| queue.version >= version);
        known.ok_or_else(|| {
            QueueError::unavailable(format_args!("server `{}` does not know the queue", self.broker.id()))
        })
    }

    /// The partitions whose messages a queue delivers, by stream name.
    fn partitions_of(self, queue: &Queue) -> Vec<InputPartition> {
        let mut all = Vec::new();
        for (name, queued) in sources(queue) {
            let Some(stream) = self.node.replicas.streams.get(name) else { continue };
            let start_in = |partition| queued.start_in(stream.id, partition);
            all.extend(InputPartition::all_of(&stream, queue, queued.generation, start_in));
        }
        all
    }

    /// The leaders of those partitions, each with its partitions. `None` has those without one.
    fn leaders_of(self, queue: &Queue) -> BTreeMap<Option<BrokerId>, Vec<InputPartition>> {
        let mut leaders = BTreeMap::<_, Vec<_>>::new();
        for queued in self.partitions_of(queue) {
            leaders.entry(queued.partition.leader()).or_default().push(queued);
        }
        leaders
    }

    fn leader_of(self, stream_partition: StreamPartition) -> Result<BrokerId, QueueError> {
        let stream = self.node.replicas.streams.get_by_id(stream_partition.stream);
        let leader = stream.and_then(|stream| stream.partition(stream_partition.partition)?.leader());
        leader.ok_or_else(|| {
            QueueError::unavailable(format_args!("partition {} has no leader", stream_partition.partition))
        })
    }
}

/// The streams whose messages a queue delivers. A queue with reports delivers only its stream of reports, and only to
/// the server.
fn sources(queue: &Queue) -> impl Iterator<Item = (&str, &QueuedStream)> {
    let failed = queue.settings().reports.then(|| failed_stream(queue.name.as_str()));
    let all = queue.streams.iter().map(|(name, queued)| (name.as_str(), queued));
    all.filter(move |(name, _)| failed.as_ref().is_none_or(|failed| failed == name))
}

/// The streams that the user has named for a queue.
pub fn named_streams(queue: &Queue) -> impl Iterator<Item = &str> {
    let failed = queue.settings().reports.then(|| failed_stream(queue.name.as_str()));
    queue.streams.keys().map(|name| name.as_str()).filter(move |name| Some(*name) != failed.as_deref())
}
