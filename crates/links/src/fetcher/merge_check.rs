//! The schema check of merged messages. The stream's readers rely on it, and the source may have another one or none.

use std::time::Duration;

use liftbridge_broker::{PublishError, SchemaChecker};
use liftbridge_commitlog::Batch;
use liftbridge_types::{Message, Offset};
use tokio::time::Instant;

use super::{Fetcher, FetcherMode, invalid_batch, not_stored};
use crate::facts::Cause;
use crate::state::{CopyStatus, State, waiting};

/// A round holds memory that all links share. So its check begins no further batch after this time.
const ROUND_TIME_MAX: Duration = Duration::from_secs(2);
/// Only after this time does it end within a batch, whose messages may have been published atomically.
const BATCH_TIME_MAX: Duration = Duration::from_secs(10);

/// A check that has ended before the last message.
pub(super) struct IncompleteCheck {
    /// The messages before this offset of the source may be stored.
    pub(super) passed_to: Offset,
    pub(super) status: CopyStatus,
}

impl Fetcher {
    /// `None` for a mirror, and for a merge without a check.
    pub(super) fn schema_check(&self) -> Option<SchemaChecker> {
        let is_ignored = self.assignment.source.options.as_ref().is_some_and(|options| options.ignores_schemas);
        if is_ignored || !matches!(self.assignment.mode, FetcherMode::Merge(_)) {
            return None;
        }
        self.links.local().schema_check(&self.assignment.link.as_ref()?.name, self.stream.agreed.id)
    }

    /// Checks batches that follow each other without a gap.
    pub(super) async fn check_merged(
        &self,
        mut checker: SchemaChecker,
        batches: &[Batch],
    ) -> Result<(), IncompleteCheck> {
        let began = Instant::now();
        let now = self.links.local().now();
        for batch in batches {
            let start = batch.header().base_offset;
            if began.elapsed() > ROUND_TIME_MAX {
                return Err(too_slow(start));
            }
            // A failure holds back its whole batch, so that no part of an atomic publish is stored alone.
            let incomplete = |status| IncompleteCheck { passed_to: start, status };
            for record in batch.records() {
                let record = record.map_err(|error| incomplete(invalid_batch(error)))?;
                if began.elapsed() > BATCH_TIME_MAX {
                    return Err(too_slow(record.offset));
                }
                // An expired message is merged without its value, so a mismatch in it must not stop the partition.
                if !record.is_expired(now) {
                    let message = Message { key: record.key, value: record.value, headers: record.headers };
                    let verdict = checker.check_copy(&message).await;
                    verdict.map_err(|error| incomplete(self.failed_check(record.offset, error)))?;
                }
                tokio::task::consume_budget().await;
            }
        }
        Ok(())
    }

    /// Only a mismatch makes the partition `refused`. After another error, such as an outage of the registry, it waits.
    fn failed_check(&self, offset: Offset, error: PublishError) -> CopyStatus {
        let PublishError::Schema { reason } = error else { return not_stored(error) };
        let partition = self.assignment.source_partition;
        let mismatch = Cause::SchemaMismatch { partition, offset: offset.get(), reason: &reason };
        State::Refused.because_of(mismatch).caused_by_user()
    }
}

fn too_slow(passed_to: Offset) -> IncompleteCheck {
    let status = waiting("the schema check here is slow, so the merge takes turns with other copies");
    IncompleteCheck { passed_to, status: status.caused_by_user() }
}
