//! Copies into a mirror. Each batch names the offset that it must get, so the target refuses one that it has.

use std::ops::Range;

use liftbridge_commitlog::kafka::KafkaBatch;
use liftbridge_kafka_codec::COPY_EPOCH;

use super::Attempt;
use super::committed::Fetched;
use crate::trouble::Trouble;

/// The most offsets of one batch.
const GAP_MAX: u32 = 1 << 30;
/// The most offsets without records between two batches. A source with more has sent nonsense.
const HOLE_MAX: i64 = 1 << 46;

impl Attempt<'_> {
    /// The checkpoint of a mirror stays at the offset where it began.
    pub(super) async fn mirror(&mut self) -> Result<(), Trouble> {
        let (mut next, beginning) = (self.target.end().await?, self.stored.next);
        if next < beginning {
            self.target.produce(gaps(next..beginning)?).await?;
            self.target.try_to_begin_at(beginning).await?;
            next = beginning;
        }
        while !self.reach(next) {
            let Fetched { batches, end } = self.fetch(next).await?;
            let (mut copies, mut record_count) = (Vec::new(), 0_u32);
            for mut batch in batches {
                copies.extend(gaps(next..batch.base_offset)?);
                (next, record_count) = (batch.end_offset(), record_count.saturating_add(batch.head().record_count));
                batch.leader_epoch = COPY_EPOCH;
                copies.push(batch);
            }
            copies.extend(gaps(next..end)?);
            if !copies.is_empty() {
                self.target.produce(copies).await?;
            }
            self.count(record_count);
            next = end;
            if self.is_renewal_due() {
                self.store(self.stored.clone()).await?;
            }
        }
        Ok(())
    }
}

/// Batches without records that cover these offsets.
fn gaps(offsets: Range<i64>) -> Result<Vec<KafkaBatch>, Trouble> {
    if offsets.end.saturating_sub(offsets.start) > HOLE_MAX {
        return Err(Trouble::lasting(format!("a mirror cannot leave out the offsets {offsets:?}: use --append")));
    }
    let gap = |start: i64| {
        KafkaBatch::gap(
            start,
            COPY_EPOCH,
            u32::try_from(offsets.end - start).map_or(GAP_MAX, |count| count.min(GAP_MAX)) - 1,
        )
    };
    Ok(offsets.clone().step_by(GAP_MAX as usize).map(gap).collect())
}
