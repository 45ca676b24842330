//! Copies which dead letters were replayed or discarded.
//!
//! The letters of all streams of a queue share one state, but each stream fails over by itself. So the state is not
//! replaced as a whole. The letters about which the clusters differ are read, and each follows its original's stream.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use liftbridge_boxed::boxed;
use liftbridge_commitlog::kafka_offset;
use liftbridge_metadata_raft::{Queue, Stream};
use liftbridge_partition::{Isolation, StartPosition};
use liftbridge_queues::{DeadLetter, Head, ReplayState, State, StateId, StoreAction, StreamPartition};
use liftbridge_types::{LeaderEpoch, Offset, PartitionId};
use tokio::time::Instant;

use super::CopiedState;
use crate::broker::LinkCalls;
use crate::errors::LinkError;
use crate::requests::{Fetch, FetchGoal};

/// The most bytes of these states in one answer.
const REPLAYS_BYTES_MAX: usize = 1024 * 1024;

/// Which dead letters of one queue wait in this cluster.
#[derive(Debug)]
pub struct QueueReplays {
    /// The queue.
    pub queue: Arc<Queue>,
    /// Its dead letter stream.
    pub letters: Arc<Stream>,
    /// By partition of that stream.
    pub states: BTreeMap<u32, CopiedState>,
}

/// The letters of one partition that are the same in both clusters.
#[derive(Debug)]
pub struct SharedLetters {
    /// They lie before this offset.
    pub end: Offset,
    /// The other cluster has never seen these, although its replays pass their offsets.
    pub strays: Vec<Range<Offset>>,
}

/// Let the same dead letters wait as in another cluster.
#[derive(Debug)]
pub struct ReplaysCopy<'a> {
    /// The queue here.
    pub queue: &'a Queue,
    /// The dead letter stream here.
    pub letters: &'a Stream,
    /// The other cluster's states, by partition.
    pub states: BTreeMap<u32, CopiedState>,
    /// A partition without an entry stays as it is.
    pub shared: BTreeMap<PartitionId, SharedLetters>,
    /// So do the letters about messages of these streams.
    pub kept_streams: BTreeSet<String>,
    /// After this, each partition gets only one read.
    pub deadline: Instant,
}

/// How far a [`ReplaysCopy`] has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplaysOutcome {
    /// Nothing is left to do.
    Finished,
    /// A later copy has to go on.
    Unfinished,
}

/// The state in which all letters wait.
fn new_state(queue: &Queue, letters: &Stream, partition: PartitionId) -> State {
    let stream_partition = StreamPartition { stream: letters.id, partition };
    let id = StateId { queue: queue.id, generation: StateId::REPLAYS, stream_partition };
    State { head: Head::new(id, LeaderEpoch::default(), Offset::ZERO), pages: Vec::new() }
}

/// The first offset from `from` on that waits in only one of the states.
fn next_difference(own: &ReplayState, theirs: &ReplayState, mut from: Offset) -> Option<Offset> {
    while from < own.next_offset().max(theirs.next_offset()) {
        let here = own.next_waiting(from);
        let there = theirs.next_waiting(from);
        if here != there {
            return Some(here.min(there));
        }
        from = here.next();
    }
    None
}

impl LinkCalls<'_> {
    /// Reads which letters of these queues wait. A queue without a dead letter stream is left out.
    ///
    /// # Errors
    /// When the store does not answer.
    #[boxed]
    pub async fn queue_replays(self, queues: Vec<Arc<Queue>>) -> Result<Vec<QueueReplays>, LinkError> {
        let mut free_bytes = REPLAYS_BYTES_MAX;
        let mut all = Vec::new();
        for queue in queues {
            let name = queue.settings().dead_letter.as_ref();
            let Some(letters) = name.and_then(|name| self.broker.agreed(name.as_str())) else { continue };
            let mut states = BTreeMap::new();
            for (partition, state) in self.read_replays(&queue, &letters).await? {
                states.insert(partition.get(), CopiedState::of(state, &mut free_bytes));
            }
            all.push(QueueReplays { queue, letters, states });
        }
        Ok(all)
    }

    async fn read_replays(self, queue: &Queue, letters: &Stream) -> Result<BTreeMap<PartitionId, State>, LinkError> {
        let wanted = Vec::from_iter(letters.numbered_partitions().map(|(id, _)| new_state(queue, letters, id)));
        let answer = self.broker.queues().ask_store(queue.id, StoreAction::Read, wanted).await;
        let states = answer.map_err(LinkError::unavailable)?.states;
        Ok(states.into_iter().map(|state| (state.head.id.stream_partition.partition, state)).collect())
    }

    /// Stores which letters wait. The queue here must already have the messages that were replayed.
    ///
    /// # Errors
    /// When a state is malformed or cannot be stored, or the letters cannot be read.
    #[boxed]
    pub async fn store_replays(self, copy: &ReplaysCopy<'_>) -> Result<ReplaysOutcome, LinkError> {
        let mut stored = self.read_replays(copy.queue, copy.letters).await?;
        let mut free_bytes = REPLAYS_BYTES_MAX;
        let mut outcome = ReplaysOutcome::Finished;
        for (partition, _) in copy.letters.numbered_partitions() {
            let new = new_state(copy.queue, copy.letters, partition);
            let theirs = match copy.states.get(&partition.get()) {
                Some(state) => state.decode(new.head, &mut free_bytes),
                None => Some(new.clone()),
            };
            let theirs = ReplayState::new(theirs.ok_or_else(|| LinkError::unavailable("a state is malformed"))?);
            let before = stored.remove(&partition).unwrap_or(new);
            if self.follow_replays(copy, before, &theirs).await? == ReplaysOutcome::Unfinished {
                outcome = ReplaysOutcome::Unfinished;
            }
        }
        Ok(outcome)
    }

    /// The same for one partition.
    async fn follow_replays(
        self,
        copy: &ReplaysCopy<'_>,
        before: State,
        theirs: &ReplayState,
    ) -> Result<ReplaysOutcome, LinkError> {
        let partition = before.head.id.stream_partition.partition;
        let mut own = ReplayState::new(before.clone());
        let mut has_changed = false;
        let mut difference = next_difference(&own, theirs, Offset::ZERO);
        while let Some(offset) = difference {
            // Letters that are jumped over would count as replayed.
            let start = offset.min(own.next_offset());
            let Some(shared) = copy.shared.get(&partition).filter(|shared| start < shared.end) else { break };
            let fetch = Fetch {
                stream: copy.letters.name.clone(),
                stream_id: copy.letters.id,
                partition,
                start: StartPosition::Offset(kafka_offset(start)),
                isolation: Isolation::ReadCommitted,
                goal: FetchGoal::Records,
            };
            let fetched = self.fetch(fetch).await.map_err(LinkError::unavailable)?;
            let span = start..fetched.next.min(shared.end).min(own.next_offset().max(theirs.next_offset()));
            if fetched.is_damaged || span.is_empty() {
                break;
            }

            let mut waiting = BTreeSet::new();
            for record in fetched.records.iter().filter(|record| span.contains(&record.offset)) {
                let letter = DeadLetter::of(record).filter(|letter| letter.queue == copy.queue.name.as_str());
                let Some(letter) = letter else { continue };
                let is_kept = copy.kept_streams.contains(&letter.origin.stream)
                    || shared.strays.iter().any(|strays| strays.contains(&record.offset));
                let has_waited = own.next_waiting(record.offset) == record.offset;
                let waits = if is_kept { has_waited } else { theirs.next_waiting(record.offset) == record.offset };
                if waits {
                    waiting.insert(record.offset);
                }
                has_changed |= waits != has_waited;
            }
            has_changed |= span.end > own.next_offset();
            own.set_waiting(&span, &waiting);
            difference = next_difference(&own, theirs, span.end);
            if Instant::now() >= copy.deadline {
                break;
            }
        }

        if has_changed {
            self.save_replays(&before, own.into_change()).await?;
        }
        Ok(if difference.is_none() { ReplaysOutcome::Finished } else { ReplaysOutcome::Unfinished })
    }

    /// Stores a change if the state is still the one from `before`.
    async fn save_replays(self, before: &State, mut change: State) -> Result<(), LinkError> {
        let queues = self.broker.queues();
        let id = before.head.id;
        let claim = State { head: Head::new(id, LeaderEpoch::default(), Offset::ZERO), pages: Vec::new() };
        let answer = queues.ask_store(id.queue, StoreAction::Load, vec![claim]).await;
        let mut answer = answer.map_err(LinkError::unavailable)?;
        let full = || LinkError::unavailable("the memory for queues is full: see `limits.queues.bytes`");
        let loaded = answer.states.pop().ok_or_else(full)?;
        let outcome = if answer.is_full {
            Err(full())
        } else if loaded.head.next_offset != before.head.next_offset || loaded.pages != before.pages {
            Err(LinkError::Stale)
        } else {
            Ok(())
        };
        // The load has taken a lease, which only a write gives back.
        if outcome.is_err() {
            change = State { head: Head { write: 1, ..loaded.head }, pages: Vec::new() };
        }
        change.head.term = loaded.head.term;
        let saved = queues.ask_store(id.queue, StoreAction::Save, vec![change]).await;
        if saved.map_err(LinkError::unavailable)?.states.is_empty() {
            return Err(LinkError::Stale);
        }
        outcome
    }
}
