//! The offsets of one group in open transactions. Of two offsets for one partition the later one wins, whichever
//! commits first. So an offset that begins to count drops the pending ones before it.

use std::collections::BTreeSet;

use liftbridge_kafka_codec::ErrorCode;
use liftbridge_partition::{Marker, Outcome};
use liftbridge_types::StreamId;

use super::group::{Group, Step};
use super::offsets::offset_bytes;
use super::owner_budget::Held;
use super::record::{Committed, KeptOffset, PendingOffset};
use crate::outputs::OutputIds;
use crate::pending::Transaction;

/// The most memory for the pending offsets of one partition. They share a record.
const PARTITION_BYTES_MAX: usize = 16 * 1024;

impl Group {
    /// Replaces an earlier offset of the same transaction.
    pub(super) fn add_pending(
        &mut self,
        place: (String, i32),
        committed: Committed,
        transaction: Transaction,
        step: &mut Step<'_>,
    ) -> Result<(), ErrorCode> {
        let all = self.pending.get(&place).into_iter().flatten().cloned();
        let (own, mut others): (Vec<_>, Vec<_>) = all.partition(|it| it.transaction == transaction);
        let bytes = offset_bytes(&place.0, &committed);
        let all_bytes = bytes + others.iter().map(|it| it.kept.held(&place.0).bytes).sum::<usize>();
        if !others.is_empty() && all_bytes > PARTITION_BYTES_MAX.min(step.rules.record_bytes_max / 2) {
            // Clients try again after this code, and the other transactions end meanwhile.
            return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
        }
        let before = own.first().map(|it| it.kept.held(&place.0)).unwrap_or_default();
        let Held { owner, .. } = step.room.resize(&before, bytes).ok_or(ErrorCode::INVALID_COMMIT_OFFSET_SIZE)?;
        let kept = KeptOffset::new(Committed { at: step.wall_time(), ..committed }, owner);
        others.push(PendingOffset { transaction, kept });
        self.set_pending(&place, others);
        self.write_offset(place, step);
        Ok(())
    }

    pub(super) fn end_transaction(
        &mut self,
        marker: &Marker,
        written: &OutputIds,
        is_deleted: impl Fn(StreamId) -> bool,
        step: &mut Step<'_>,
    ) {
        let outcome = |pending: &PendingOffset| pending.transaction.outcome_by(marker);
        let ended = self.pending.iter().filter(|(_, all)| all.iter().any(|it| outcome(it).is_some()));
        for (place, all) in Vec::from_iter(ended.map(|(place, all)| (place.clone(), all.clone()))) {
            let mut left = Vec::new();
            for pending in all {
                match outcome(&pending) {
                    Some(Outcome::Commit) => {
                        left.clear();
                        let outputs = self.outputs_for(&place, &pending.kept.committed).with(written, &is_deleted);
                        self.set_offset(place.clone(), Some(KeptOffset { outputs, ..pending.kept }));
                    }
                    Some(_) => {}
                    None => left.push(pending),
                }
            }
            self.set_pending(&place, left);
            self.write_offset(place, step);
        }
    }

    pub(super) fn set_pending(&mut self, place: &(String, i32), pending: Vec<PendingOffset>) {
        for PendingOffset { kept, .. } in self.pending.remove(place).unwrap_or_default() {
            self.uncount_offset(&place.0, &kept);
        }
        pending.iter().for_each(|it| self.count_offset(&place.0, &it.kept));
        if !pending.is_empty() {
            self.pending.insert(place.clone(), pending);
        }
    }

    pub(super) fn transactions(&self) -> BTreeSet<Transaction> {
        self.pending.values().flatten().map(|pending| pending.transaction).collect()
    }

    /// Whether an open transaction may still change the offset of this partition.
    pub fn is_pending(&self, place: &(String, i32)) -> bool {
        self.pending.contains_key(place)
    }
}
