//! A partition that a server compacts while a tool reads it.

use std::ops::ControlFlow;
use std::path::Path;

use liftbridge_commitlog::{BatchBuilder, CommitLog, CompactionOptions, LogOptions};
use liftbridge_types::{LeaderEpoch, Offset, Timestamp};
use tempfile::TempDir;

use crate::opening::storage;

const RECORDS: u64 = 40;
const KEYS: u64 = 7;

pub(crate) struct Busy {
    directory: TempDir,
    log: CommitLog,
}

impl Busy {
    /// A partition with one file for each record.
    pub(crate) fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let compaction = Some(CompactionOptions { dirty_percent_min: 0, ..CompactionOptions::default() });
        let options = LogOptions { segment_bytes_max: 1, compaction, ..LogOptions::default() };
        let (mut log, _) = CommitLog::open(storage(directory.path()).unwrap(), options).unwrap();
        for number in 0..RECORDS {
            let key = (number % KEYS).to_string();
            let mut builder = BatchBuilder::new();
            builder.push(Some(key.as_bytes()), b"value", &[]).unwrap();
            log.append(&mut builder, LeaderEpoch::new(1), Timestamp::EPOCH).unwrap();
        }
        log.sync().unwrap();
        log.checkpoint(Offset::new(RECORDS)).unwrap();
        // Compaction also merges small files.
        log.set_options(LogOptions { segment_bytes_max: 1000, ..options });
        Self { directory, log }
    }

    pub(crate) fn path(&self) -> &Path {
        self.directory.path()
    }

    /// Removes every record whose key has a newer one, and with them most of the files.
    pub(crate) fn compact(&mut self) {
        let Some(mut compaction) = self.log.begin_compaction(Timestamp::MAX, Offset::new(RECORDS)) else { return };
        loop {
            compaction.run(|_| ControlFlow::Continue(())).unwrap();
            if !self.log.take_compacted(&mut compaction).unwrap() {
                return;
            }
        }
    }

    /// Checks that the records seen are in order and include the newest one of each key.
    #[track_caller]
    pub(crate) fn check(seen: &[u64]) {
        assert!(seen.is_sorted_by(|one, next| one < next), "{seen:?}");
        assert!((RECORDS - KEYS..RECORDS).all(|newest| seen.contains(&newest)), "{seen:?}");
    }
}
