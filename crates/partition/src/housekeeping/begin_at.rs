//! Makes a log begin at a given offset.

use liftbridge_commitlog::{AppendError, CommitLog, Damage};
use liftbridge_types::Offset;

use crate::state::LogProducers;

/// Makes the log begin at `start`. Everything before that was committed and is removed. If the log ends before
/// `start`, it goes on there. Producers stay, and the ids of the removed messages go.
pub(crate) fn begin_at(
    log: &mut CommitLog,
    (producers, damaged): (&mut LogProducers, &mut Damage),
    start: Offset,
) -> Result<(), AppendError> {
    producers.forget_ids_before(start);
    if log.log_start() < start {
        unless_short(producers.save(log, damaged, start))?;
    }
    if log.log_end() < start {
        return log.reset(start);
    }
    log.note_high_watermark(start);
    log.trim(start, log.high_watermark())
}

/// On a full disk, messages are removed although the state of producers could not be stored: only that makes room. The
/// state stays in memory until it is stored.
pub(super) fn unless_short(saved: Result<(), AppendError>) -> Result<(), AppendError> {
    match saved {
        Err(AppendError::Storage(error)) if error.shortage().is_some() => Ok(()),
        saved => saved,
    }
}
