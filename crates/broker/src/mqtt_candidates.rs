//! The retained messages of this server's MQTT clients, on their way to the table and back.
//!
//! Each connection bounds the messages that it has here.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use liftbridge_mqtt_state::{Candidate, EpochOffset, Fate, MqttError, PartitionKey, PartitionOffset, RoutedMessage};
use liftbridge_types::Offset;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

/// A call takes no further candidate after this size, so that it fits into one atomic batch of the table.
const BATCH_BYTES: usize = 1 << 20;
const BATCH_FATES_MAX: usize = 16_384;
/// Beyond this many partitions, their ends are forgotten. Otherwise deleted ones would stay.
const LOG_ENDS_MAX: usize = 16_384;

/// What this server knows of the committed end of a partition.
#[derive(Debug, Default)]
pub(crate) struct KnownEnd {
    /// The leader's last answer. It is locked while the leader is asked.
    pub(crate) told: tokio::sync::Mutex<Option<ToldEnd>>,
    /// The end of the retained messages that this server has appended since it asked.
    pub(crate) appended: Mutex<Offset>,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct ToldEnd {
    pub(crate) at: Instant,
    pub(crate) end: EpochOffset,
}

#[derive(Debug, Default)]
pub(crate) struct CandidateOutbox {
    unsent: Mutex<Unsent>,
    has_work: Notify,
    log_ends: Mutex<BTreeMap<PartitionKey, Arc<KnownEnd>>>,
}

#[derive(Debug, Default)]
struct Unsent {
    candidates: VecDeque<(Candidate, Proposer)>,
    fates: VecDeque<(u64, Fate)>,
    last_number: u64,
}

#[derive(Debug)]
struct Proposer {
    proposed: ProposedCandidate,
    answer: oneshot::Sender<Result<ProposedCandidate, MqttError>>,
}

/// The content of one call.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    pub(crate) candidates: Vec<Candidate>,
    pub(crate) fates: Vec<(u64, Fate)>,
    proposers: Vec<Proposer>,
}

/// A retained message that the table may have as a candidate. Dropping this reports its fate.
#[derive(Debug)]
pub struct ProposedCandidate {
    outbox: Arc<CandidateOutbox>,
    number: u64,
    partition: PartitionKey,
    pub(crate) fate: Fate,
}

impl ProposedCandidate {
    /// Call it before the append begins.
    pub fn on_appending(&mut self) {
        self.fate = Fate::Unknown;
    }

    pub(crate) fn on_stored(&self, offset: Offset) -> Fate {
        // Otherwise a search for a later candidate with the same content could find this message.
        let known = self.outbox.log_end_of(self.partition);
        let mut appended = known.appended.lock();
        *appended = offset.next().max(*appended);
        Fate::Stored(PartitionOffset { partition: self.partition, offset })
    }
}

impl Drop for ProposedCandidate {
    fn drop(&mut self) {
        self.outbox.unsent.lock().fates.push_back((self.number, self.fate));
        self.outbox.has_work.notify_one();
    }
}

impl CandidateOutbox {
    pub(crate) fn log_end_of(&self, partition: PartitionKey) -> Arc<KnownEnd> {
        let mut log_ends = self.log_ends.lock();
        if log_ends.len() > LOG_ENDS_MAX {
            log_ends.clear();
        }
        Arc::clone(log_ends.entry(partition).or_default())
    }

    /// Returns when the table has committed the candidate.
    pub(crate) async fn propose(
        self: &Arc<Self>,
        routed: RoutedMessage,
        partition: PartitionKey,
        log_end: EpochOffset,
    ) -> Result<ProposedCandidate, MqttError> {
        let (answer, answered) = oneshot::channel();
        {
            let mut unsent = self.unsent.lock();
            unsent.last_number += 1;
            let number = unsent.last_number;
            let proposed = ProposedCandidate { outbox: Arc::clone(self), number, partition, fate: Fate::NotStored };
            unsent
                .candidates
                .push_back((Candidate { number, routed, partition, log_end }, Proposer { proposed, answer }));
        }
        self.has_work.notify_one();
        answered.await.unwrap_or_else(|_| Err(MqttError::unavailable("the server is stopping")))
    }

    pub(crate) async fn next_batch(&self) -> Batch {
        loop {
            // Let the connections that are ready add their messages.
            tokio::task::yield_now().await;
            let batch = self.take_batch();
            if !batch.proposers.is_empty() || !batch.fates.is_empty() {
                return batch;
            }
            self.has_work.notified().await;
        }
    }

    /// The fates of a failed call are sent again. Its candidates fail, and are reported as not stored.
    pub(crate) fn on_answer(&self, batch: Batch, answer: Result<BTreeMap<u64, MqttError>, MqttError>) {
        if answer.is_err() {
            let mut unsent = self.unsent.lock();
            batch.fates.into_iter().rev().for_each(|fate| unsent.fates.push_front(fate));
        }
        for Proposer { proposed, answer: sender } in batch.proposers {
            let refusal = answer.as_ref().map_or_else(Some, |refused| refused.get(&proposed.number));
            // The connection may have ended.
            let _ = sender.send(refusal.cloned().map_or(Ok(proposed), Err));
        }
    }

    fn take_batch(&self) -> Batch {
        let mut batch = Batch::default();
        let mut unsent = self.unsent.lock();
        let fate_count = unsent.fates.len().min(BATCH_FATES_MAX);
        batch.fates.extend(unsent.fates.drain(..fate_count));
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && let Some((candidate, proposer)) = unsent.candidates.pop_front()
        {
            // A candidate whose connection has ended is not sent. So none piles up while the table has no leader.
            if !proposer.answer.is_closed() {
                bytes += candidate.routed.message.memory_bytes();
                batch.candidates.push(candidate);
            }
            batch.proposers.push(proposer);
        }
        batch
    }
}
