//! Makes a log begin at a given offset.

use liftbridge_commitlog::{AppendError, CommitLog};
use liftbridge_types::Offset;

/// Makes the log begin at `start`. Everything before that was committed and is removed. If the log ends before
/// `start`, it goes on there.
pub(crate) fn begin_at(log: &mut CommitLog, start: Offset) -> Result<(), AppendError> {
    if log.log_end() < start {
        return log.reset(start);
    }
    log.note_high_watermark(start);
    log.trim(start, log.high_watermark())
}
