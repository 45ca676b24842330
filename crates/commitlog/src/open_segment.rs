//! Reads single batches at scattered offsets. Handing each such read to a thread that may block, and loading the index
//! of its segment for it, would take several times as long as the read.

use std::sync::Arc;

use liftbridge_types::Offset;

use crate::batch::Batch;
use crate::batch_scanner::{BatchScanner, Scanned};
use crate::segment::Segment;
use crate::segment_index::SegmentIndex;
use crate::shared::{Shared, segment_for};
use crate::storage::StorageFile;

/// Usually one read of this size has all from an entry of the index to the end of the wanted batch.
const WINDOW_BYTES: u64 = 8 * 1024;

/// Keeps the file of a segment open and its index in memory. Drop it after a while: a file that the log has deleted
/// keeps its space until then.
#[derive(Debug)]
pub struct OpenSegment {
    segment: Arc<Segment>,
    file: Arc<dyn StorageFile>,
    _index: Option<Arc<SegmentIndex>>,
}

impl OpenSegment {
    pub(crate) fn open(shared: &Shared, offset: Offset) -> Option<Self> {
        let segments = shared.segments();
        let segment = Arc::clone(segments.get(segment_for(&segments, offset)?)?);
        let file = segment.open_file(&*shared.storage).ok()?;
        let mut index = None;
        segment.look_up(&*shared.storage, &mut index, |_| ());
        let opened = Self { segment, file, _index: index };
        // Compaction may have replaced the segment, so that the opened file is the new one.
        opened.is_for(shared, offset).then_some(opened)
    }

    pub(crate) fn is_for(&self, shared: &Shared, offset: Offset) -> bool {
        let segments = shared.segments();
        let found = segment_for(&segments, offset).and_then(|position| segments.get(position));
        found.is_some_and(|segment| Arc::ptr_eq(segment, &self.segment))
    }

    /// The batch with this offset, if the operating system has it in its cache. It never waits for the disk. `None` may
    /// also mean damage, or that there is no such batch. Only a [reader](crate::LogView::reader) tells those apart.
    pub fn read_if_cached(&self, offset: Offset) -> Option<Batch> {
        let segment = &self.segment;
        let position = segment.look_up_loaded(|index| index.position_of_offset(offset.since(segment.base())))?;
        let scanner = BatchScanner::new(&*self.file, segment.log_name(), position, segment.log_bytes(), segment.base());
        let mut scanner = scanner.with_window(WINDOW_BYTES).only_from_cache();
        loop {
            let Scanned::Batch { batch, .. } = scanner.step().ok()?? else { return None };
            if batch.header().end_offset() > offset {
                return segment.open_batch(batch).ok().filter(|batch| batch.header().base_offset <= offset);
            }
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use liftbridge_types::{LeaderEpoch, Timestamp};

    use super::*;
    use crate::{BatchBuilder, CommitLog, DiskVolume, LogOptions, Volume};

    #[test]
    fn it_reads_what_a_reader_does_until_its_segment_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let storage = DiskVolume::new(directory.path()).directory("log");
        let (mut log, _) = CommitLog::open(storage, LogOptions::default()).unwrap();
        for number in 0..200 {
            let mut builder = BatchBuilder::new();
            builder.push(None, &vec![7; number * 100], &[]).unwrap();
            log.append(&mut builder, LeaderEpoch::new(1), Timestamp::EPOCH).unwrap();
        }
        log.seal_segment().unwrap();
        let view = log.view();
        let open = view.open_segment(Offset::ZERO).unwrap();
        // Some file systems cannot tell what is cached.
        let tells = open.file.read_if_cached(&mut [0], 0);
        for offset in [0, 1, 77, 199].map(Offset::new) {
            let expected = view.reader(offset).read(offset.next(), 1).unwrap().pop();
            assert_eq!(open.read_if_cached(offset), expected.filter(|_| tells));
        }
        assert_eq!(open.read_if_cached(Offset::new(200)), None);

        let mut pass =
            log.begin_removal(std::iter::once(Offset::ZERO..Offset::new(1)).collect(), log.log_end()).unwrap();
        pass.run(|_| std::ops::ControlFlow::Continue(())).unwrap();
        assert!(view.has_in(&open, Offset::new(5)));
        log.take_compacted(&mut pass).unwrap();
        assert!(!view.has_in(&open, Offset::new(5)));
    }
}
