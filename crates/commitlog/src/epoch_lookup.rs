//! Finds where a leader epoch ends, for readers. The table of epochs belongs to the appender. But every offset is
//! covered by a batch of its epoch and epochs only rise, so a binary search over the batches gives the same answer.

use liftbridge_types::{LeaderEpoch, Offset};

use crate::error::ReadError;
use crate::reader::LogView;

impl LogView {
    /// The newest epoch up to `epoch` that has records before `end`, and the offset at which the later epochs begin.
    /// The epoch is `None` if the log has only later ones. Blocks on file I/O.
    ///
    /// # Errors
    /// When a batch that the search needs cannot be read.
    pub fn end_of_epoch(&self, epoch: LeaderEpoch, end: Offset) -> Result<(Option<LeaderEpoch>, Offset), ReadError> {
        let (mut found, mut low, mut high) = (None, self.log_start().min(end), end);
        // Readers usually ask for the epoch that has just ended.
        let mut probe = high.previous().unwrap_or_default();
        while low < high {
            match self.reader(probe).read(high, 1)?.first().map(|batch| *batch.header()) {
                Some(header) if header.leader_epoch <= epoch => {
                    (found, low) = (Some(header.leader_epoch), header.end_offset().min(high));
                }
                Some(header) => high = header.base_offset.clamp(low, probe),
                // Retention has removed everything up to here meanwhile.
                None => low = high,
            }
            probe = low.plus(high.since(low) / 2);
        }
        Ok((found, low))
    }
}
