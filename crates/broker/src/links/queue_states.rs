//! Copies the states of queues between clusters.
//!
//! The position of a queue is its oldest message that is not done, and a delayed one holds it back for weeks. The state
//! says which later messages are done. A state that is missing or cut short only makes jobs run again.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{DELAYS_LEVEL, Stream};
use liftbridge_queues::{AskProgress, Head, Page, Progress, QueueError, State, StateId, StoreAction, StreamPartition};
use liftbridge_types::Offset;
use tokio::time::{Instant, sleep, timeout_at};

use super::Positions;
use crate::broker::LinkCalls;
use crate::errors::LinkError;

/// The most bytes of states in one answer. It must cross a slow link before its request times out.
const STATES_BYTES_MAX: usize = 8 * 1024 * 1024;
/// What a page counts besides its bytes. This bounds the number of pages.
const PAGE_OVERHEAD_BYTES: usize = 64;
/// How long the states of one answer may take to be read.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// How long one answer waits for leaders that load a queue, and how long a copy competes with them.
const LOAD_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// What a queue has done in one partition, without the ids, totals and locks of its cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopiedState {
    /// The messages before this offset are done, unless a page lists them. Lowering it is always safe.
    pub next_offset: Offset,
    /// Encoded, and ascending.
    pub pages: Vec<Bytes>,
}

impl CopiedState {
    /// The copy ends before the first page for which there is no room.
    pub(super) fn of(mut state: State, free_bytes: &mut usize) -> Self {
        state.release_locks();
        // The source makes these dead letters. A mirror would make them again after each copy.
        state.cancel_dead_lettering();
        let mut copy = Self { next_offset: state.head.next_offset, pages: Vec::new() };
        for page in state.pages.iter().filter(|page| !page.is_empty()) {
            let bytes = page.encode();
            let Some(rest) = free_bytes.checked_sub(bytes.len() + PAGE_OVERHEAD_BYTES) else {
                copy.next_offset = copy.next_offset.min(Page::span(page.number).start);
                break;
            };
            *free_bytes = rest;
            copy.pages.push(bytes.into());
        }
        copy
    }

    /// The state under a new head. `None` if it is malformed, or larger than a source makes it.
    pub(super) fn decode(&self, head: Head, free_bytes: &mut usize) -> Option<State> {
        let mut state = State { head: Head { next_offset: self.next_offset, ..head }, pages: Vec::new() };
        for bytes in &self.pages {
            *free_bytes = free_bytes.checked_sub(bytes.len() + PAGE_OVERHEAD_BYTES)?;
            state.pages.push(Page::decode(bytes).ok()?);
        }
        state.cut_at(self.next_offset);
        state.pages.is_sorted_by(|one, next| one.number < next.number).then_some(state)
    }
}

/// A state in which messages may be done behind the queue's position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateSummary {
    /// It changes with each write, and so does the digest of the positions.
    head: Head,
    listed_count: u64,
}

impl StateSummary {
    /// `None` if the position says everything.
    pub(super) fn of(progress: &Progress) -> Option<Self> {
        let listed_count = progress.pending_count() + progress.delayed + progress.due + progress.blocked;
        (progress.oldest < progress.head.next_offset).then_some(Self { head: progress.head, listed_count })
    }
}

impl LinkCalls<'_> {
    /// Whether this cluster can store the states of another one, and queues with `order` or `paused`.
    pub fn has_delays_level(self) -> bool {
        self.broker.check_level(DELAYS_LEVEL).is_ok()
    }

    /// Adds their states to the queues among these positions. A queue whose states cannot be read now is left out, so
    /// that a mirror keeps its last copy while the source is in trouble.
    #[boxed]
    pub async fn with_queue_states(self, mut all: Vec<Positions>) -> Vec<Positions> {
        // The small ones come first, so that a large one does not take their room.
        all.sort_by_cached_key(|it| it.queue.summaries.iter().map(|summary| summary.listed_count).sum::<u64>());
        let began = Instant::now();
        let mut free_bytes = STATES_BYTES_MAX;
        let mut complete = Vec::new();
        for mut positions in all {
            let reading = self.read_states(&positions, &mut free_bytes, began + LOAD_TIMEOUT);
            if let Ok(Some(states)) = timeout_at(began + READ_TIMEOUT, reading).await {
                positions.queue.states = states;
                complete.push(positions);
            }
        }
        complete
    }

    async fn read_states(
        self,
        positions: &Positions,
        free_bytes: &mut usize,
        retry_until: Instant,
    ) -> Option<BTreeMap<u32, CopiedState>> {
        let mut states = BTreeMap::new();
        for StateSummary { head, .. } in &positions.queue.summaries {
            let state = loop {
                match self.read_state(&positions.stream, *head).await {
                    Some(state) => break state,
                    None if Instant::now() < retry_until => sleep(RETRY_PAUSE).await,
                    None => return None,
                }
            };
            states.insert(head.id.stream_partition.partition.get(), CopiedState::of(state, free_bytes));
        }
        Some(states)
    }

    /// The stored state, once it is known to describe the present log: see [`Head::known_epoch`].
    async fn read_state(self, stream: &str, head: Head) -> Option<State> {
        let stream = self.broker.agreed(stream)?;
        let partition = stream.partitions.get(head.id.stream_partition.partition.get() as usize)?;
        let wanted = vec![State { head, pages: Vec::new() }];
        let mut state =
            self.broker.queues().ask_store(head.id.queue, StoreAction::Read, wanted).await.ok()?.states.pop()?;
        if state.head.known_epoch() >= partition.leader_epoch {
            return Some(state);
        }

        // A leader checks a state against its log when it loads it, and writes it at once if it had to cut it.
        let question = AskProgress { queue: head.id.queue, activates: true };
        let answer = self.node.member.ask(partition.leader.as_ref()?, question).await.ok()?;
        let loaded = answer.partitions.iter().find(|progress| progress.head.id == head.id)?.head;
        state.cut_at(loaded.next_offset);
        let is_unchanged = loaded.term == state.head.term && loaded.write == 0;
        (is_unchanged && loaded.known_epoch() >= partition.leader_epoch).then_some(state)
    }

    /// Stores the states of a queue that [`Self::store_positions`] has just let begin anew. Returns the id of the
    /// queue, or `None` if the memory for queues is full. The leaders then need [`Self::reload_queue`].
    ///
    /// # Errors
    /// When the store does not answer.
    #[boxed]
    pub async fn store_queue_states(self, stream: &Stream, positions: &Positions) -> Result<Option<u64>, LinkError> {
        let queue = self.broker.queues().known(&positions.name).ok_or(LinkError::Stale)?;
        let generation = queue.streams.get(&stream.name).ok_or(LinkError::Stale)?.generation;
        let mut free_bytes = STATES_BYTES_MAX;
        let mut states = Vec::new();
        for (partition, agreed) in stream.numbered_partitions() {
            let Some(copy) = positions.queue.states.get(&partition.get()) else { continue };
            let stream_partition = StreamPartition { stream: stream.id, partition };
            // The new generation is its known epoch. It has no totals, because a delivery makes a queue this cluster's.
            let id = StateId { queue: queue.id, generation, stream_partition };
            states.extend(copy.decode(Head::new(id, agreed.leader_epoch, Offset::ZERO), &mut free_bytes));
        }

        let deadline = Instant::now() + LOAD_TIMEOUT;
        loop {
            match self.broker.queues().replace_states(queue.id, &states).await {
                Ok(()) => return Ok(Some(queue.id)),
                Err(QueueError::Full(_)) => return Ok(None),
                Err(_) if Instant::now() < deadline => sleep(RETRY_PAUSE).await,
                Err(error) => return Err(LinkError::unavailable(error)),
            }
        }
    }

    /// Makes this server forget the states of a queue from which it has delivered nothing. If it has loaded one before
    /// the copy was stored, it would deliver finished jobs until its first write is refused.
    pub fn reload_queue(self, queue: u64) {
        let Some(active) = self.node.queues.get(queue) else { return };
        active.change(|inner| {
            for stream_partition in inner.stream_partitions() {
                if inner.dispatcher.head(stream_partition).is_some_and(|head| head.totals.delivered == 0) {
                    inner.unload(stream_partition);
                }
            }
        });
        active.reconcile_wanted.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{LeaderEpoch, PartitionId, StreamId};

    use super::*;

    fn state(pending: &[u64], next_offset: u64) -> State {
        let stream_partition = StreamPartition { stream: StreamId::new(1), partition: PartitionId::default() };
        let id = StateId { queue: 2, generation: 3, stream_partition };
        let page = |offset: Offset| Page::with_pending(Page::number_of(offset), [offset]);
        let pages = pending.iter().copied().map(Offset::new).map(page).collect();
        State { head: Head::new(id, LeaderEpoch::default(), Offset::new(next_offset)), pages }
    }

    fn copy(mut free_bytes: usize) -> CopiedState {
        CopiedState::of(state(&[5, 3000], 9000), &mut free_bytes)
    }

    fn decoded(copy: &CopiedState, mut free_bytes: usize) -> Option<State> {
        let mut state = copy.decode(state(&[], 0).head, &mut free_bytes)?;
        state.pages.retain(|page| !page.is_empty());
        Some(state)
    }

    #[test]
    fn a_copy_ends_before_the_first_page_without_room() {
        assert_eq!(decoded(&copy(1000), 1000), Some(state(&[5, 3000], 9000)));
        assert_eq!(decoded(&copy(100), 100), Some(state(&[5], 2048)));
        assert_eq!(decoded(&copy(0), 0), Some(state(&[], 0)));
    }

    #[test]
    fn a_copy_lists_nothing_beyond_the_end_of_the_mirror() {
        let capped = CopiedState { next_offset: Offset::new(2500), ..copy(1000) };
        assert_eq!(decoded(&capped, 1000), Some(state(&[5], 2500)));
    }

    #[test]
    fn a_copy_that_is_malformed_or_too_large_is_not_used() {
        let mut copy = copy(1000);
        assert_eq!(decoded(&copy, 100), None);
        copy.pages[1] = copy.pages[0].clone();
        assert_eq!(decoded(&copy, 1000), None);
        copy.pages[1] = Bytes::from_static(&[0x80]);
        assert_eq!(decoded(&copy, 1000), None);
    }
}
