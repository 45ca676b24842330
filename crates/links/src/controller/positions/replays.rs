//! Copies which dead letters were replayed or discarded, after the states of their queues.
//!
//! That follows the queue's streams. It does not matter which of the two clusters writes the dead letter stream.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_broker::{LinkError, PositionKind, ReplaysCopy, ReplaysOutcome, SharedLetters};
use liftbridge_proto::v1::CopiedReplays;
use liftbridge_types::{Offset, PartitionId};
use tokio::time::Instant;

use super::{GroupInStream, Logs, SyncMode, Targets, local_log};
use crate::controller::LinkController;
use crate::group_names::queue_label;
use crate::source::states_from_wire;
use crate::stored::Stream;

/// How long one round reads letters.
const READ_TIME_MAX: Duration = Duration::from_secs(2);

/// What a link controller remembers of replays.
#[derive(Default)]
pub(super) struct ReplaySync {
    pub(super) theirs: Vec<CopiedReplays>,
    /// By queue: the source's names of the mirrors in which it has the source's state after this round.
    pub(super) followed: BTreeMap<String, BTreeSet<String>>,
    /// By queue: an earlier answer. The mirror of a busy stream may never have all messages of the newest one.
    held: BTreeMap<String, CopiedReplays>,
}

/// One queue in one round.
struct QueueRound<'a> {
    targets: &'a Targets,
    /// By their names in the source.
    followed: BTreeMap<&'a String, &'a Stream>,
    logs: &'a Logs,
    mode: SyncMode,
    deadline: Instant,
}

impl QueueRound<'_> {
    /// Whether the mirrors have each message that these replays may have redelivered or published. `None` if the
    /// source has not said where one of the streams ends.
    fn has_messages_of(&self, replays: &CopiedReplays) -> Option<bool> {
        let mut has_all = true;
        for (&source, mirror) in &self.followed {
            for (partition, end) in (0..).zip(&replays.ends.get(source)?.offsets) {
                let log = local_log(mirror, PositionKind::Queue, self.logs, partition);
                has_all &= log.is_some_and(|log| *end <= log.end.get());
            }
        }
        Some(has_all)
    }
}

impl LinkController {
    /// Returns the queues whose replays are behind. A later round goes on with them.
    pub(super) async fn copy_replays(&mut self, targets: &Targets, logs: &Logs, mode: SyncMode) -> Vec<GroupInStream> {
        let deadline = Instant::now() + READ_TIME_MAX;
        let mut held = std::mem::take(&mut self.positions.replays.held);
        let mut behind = Vec::new();
        for newest in self.positions.replays.theirs.clone() {
            let Some(names) = self.positions.replays.followed.get(&newest.queue) else { continue };
            let followed = names.iter().filter_map(|name| targets.get_key_value(name)).collect();
            let round = QueueRound { targets, followed, logs, mode, deadline };
            let group = queue_label(&newest.queue);
            let earlier = held.remove(&newest.queue);
            match self.copy_replays_of_queue(&round, newest, earlier).await {
                Ok(ReplaysOutcome::Finished) => continue,
                Ok(ReplaysOutcome::Unfinished) => {}
                Err(error) => tracing::warn!(%group, %error, "the replays of dead letters are not copied"),
            }

            // The digest does not cover the source's ends and its partitions in step, so it is asked again.
            self.positions.has_states = false;
            self.positions.is_synced = false;
            for &stream in round.followed.keys() {
                behind.push(GroupInStream { stream: stream.clone(), group: group.clone() });
            }
        }
        behind
    }

    async fn copy_replays_of_queue(
        &mut self,
        round: &QueueRound<'_>,
        newest: CopiedReplays,
        earlier: Option<CopiedReplays>,
    ) -> Result<ReplaysOutcome, LinkError> {
        if round.has_messages_of(&newest) != Some(true) {
            let held = match earlier {
                Some(earlier) if round.has_messages_of(&earlier) == Some(false) => earlier,
                Some(earlier) => {
                    self.store_replays(round, &earlier).await?;
                    newest.clone()
                }
                None => newest.clone(),
            };
            self.positions.replays.held.insert(newest.queue.clone(), held);
        }
        self.store_replays(round, &newest).await
    }

    /// While the mirrors lack messages, it only finds out whether something is left to do.
    async fn store_replays(&self, round: &QueueRound<'_>, theirs: &CopiedReplays) -> Result<ReplaysOutcome, LinkError> {
        let Some(letters) = self.same_letters(round, theirs) else { return Ok(ReplaysOutcome::Finished) };
        let queue = self.links.local().state(|state| state.queues().get(&theirs.queue).cloned());
        let queue = queue.ok_or(LinkError::Stale)?;
        let mut shared = BTreeMap::new();
        // If a letter counted as replayed before its message is here, a takeover would lose the job.
        if round.has_messages_of(theirs) == Some(true) {
            shared = self.shared_letters(&letters, theirs, round.mode).await;
        }

        // A letter names its stream as the cluster did that has made it.
        let mut kept_streams = BTreeSet::from_iter(queue.streams.keys().map(ToString::to_string));
        kept_streams.extend(theirs.ends.keys().cloned());
        for (&source, mirror) in &round.followed {
            kept_streams.remove(mirror.name());
            kept_streams.remove(source);
        }
        let states = states_from_wire(theirs.states.clone());
        let deadline = round.deadline;
        let copy = ReplaysCopy { queue: &queue, letters: &letters.agreed, states, shared, kept_streams, deadline };
        self.links.local().store_replays(&copy).await
    }

    /// The stream here that is the mirror of the other cluster's dead letter stream, or its source.
    fn same_letters(&self, round: &QueueRound<'_>, theirs: &CopiedReplays) -> Option<Stream> {
        let name = if theirs.source_cluster == self.links.broker.cluster_id() {
            theirs.source_stream.as_str()
        } else {
            round.targets.get(&theirs.stream)?.name()
        };
        // In another stream of this name, the same offsets mean other letters.
        self.links.stream(name).filter(|stream| stream.stored.identity == theirs.identity)
    }

    /// Only the cluster with the mirror knows whether an offset means the same letter in both.
    async fn shared_letters(
        &self,
        letters: &Stream,
        theirs: &CopiedReplays,
        mode: SyncMode,
    ) -> BTreeMap<PartitionId, SharedLetters> {
        let mut partitions = BTreeSet::new();
        if self.source_of(letters).is_some() {
            partitions = self.links.in_sync_partitions(vec![letters], mode).await;
        }
        if theirs.source_cluster == self.links.broker.cluster_id() {
            let in_step = letters.agreed.numbered_partitions().filter(|(id, _)| theirs.in_step.contains(&id.get()));
            partitions.extend(in_step.map(|(id, _)| (letters.agreed.id, id)));
        }

        let logs = self.links.local().committed(partitions).await;
        let mut shared = BTreeMap::new();
        for (id, _) in letters.agreed.numbered_partitions() {
            let Some(log) = local_log(letters, PositionKind::Queue, &logs, id.get()) else { continue };
            // The other cluster has never seen the strays, so its replays must not count them as handled.
            let strays = self.links.partition_state(letters, id).stored.strays;
            let strays = strays.iter().map(|span| Offset::new(span.start)..Offset::new(span.end)).collect();
            shared.insert(id, SharedLetters { end: log.end, strays });
        }
        shared
    }
}
