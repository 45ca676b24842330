//! Loads the table of leader epochs, and finds out whether it can be trusted (`E1`).

use liftbridge_types::LeaderEpoch;

use super::{LogFile, Recovery};
use crate::batch_scanner::{BatchScanner, Scanned};
use crate::error::LogError;
use crate::file_names;
use crate::leader_epochs::LeaderEpochs;
use crate::segment::Segment;
use crate::small_file;

/// Enough for the epochs of a log that gets a new leader every second for a year.
const EPOCHS_BYTES_MAX: u64 = 1 << 30;

impl Recovery<'_> {
    /// Returns false when the table must be rebuilt from all batch headers.
    pub(super) fn load_epochs(&mut self, files: &[LogFile]) -> Result<bool, LogError> {
        let content = small_file::read(self.storage, file_names::LEADER_EPOCHS, EPOCHS_BYTES_MAX)?;
        let mut found = content.as_deref().and_then(LeaderEpochs::decode);
        // The table is stored before each index. So an older copy of it lacks the epoch of an indexed batch, and would
        // make this log seem to diverge from its leader's.
        if let Some(table) = &found
            && self.newest_indexed_epoch(files)? > table.entries().last().map(|(epoch, _)| *epoch)
        {
            found = None;
        }
        let missing = found.is_none() && (content.is_some() || !files.is_empty());
        if missing {
            self.report.rebuilt.push(file_names::LEADER_EPOCHS.to_owned());
        }
        self.epochs = found.unwrap_or_default();
        Ok(!missing)
    }

    /// The epoch of the newest batch that recovery does not scan. `None` if there is none, or if it cannot be read.
    fn newest_indexed_epoch(&self, files: &[LogFile]) -> Result<Option<LeaderEpoch>, LogError> {
        for file in files.iter().rev() {
            let summary = self.believable_summary(*file)?.filter(|summary| summary.log_bytes <= file.bytes);
            let Some(summary) = summary.filter(|summary| summary.log_bytes > 0) else { continue };
            let Some(index) = self.load_index(file.base) else { return Ok(None) };
            let block = index.block_before(summary.end.since(file.base).saturating_sub(1), 0);
            let segment = Segment::from_summary(&summary);
            let Ok(log) = segment.open_file(self.storage) else { return Ok(None) };
            let first = file.base.plus(block.offset_delta);
            let mut scanner = BatchScanner::new(&*log, segment.log_name(), block.from, summary.log_bytes, first);
            let mut newest = None;
            // The block may begin in a hole.
            while let Ok(Some(scanned)) = scanner.step() {
                if let Scanned::Batch { batch, .. } = scanned {
                    newest = Some(batch.header().leader_epoch);
                }
            }
            return Ok(newest);
        }
        Ok(None)
    }
}
