//! The result of verifying one log. It combines what a server would find when it next opens the log with what a
//! check of every byte finds.

use liftbridge_commitlog::{Damage, Rehearsal};
use serde::Serialize;

/// The most damaged ranges in the list. Further ones are only counted.
const RANGES_LISTED_MAX: usize = 10_000;

/// The result of verifying one log.
#[derive(Debug, Default, Serialize)]
pub struct Verdict {
    /// Whether a server was using the log. Then the result only describes one moment.
    pub in_use: bool,
    /// The number of log files.
    pub files: usize,
    /// Their size.
    pub bytes: u64,
    /// The number of readable batches.
    pub batches: u64,
    /// The number of records in them.
    pub records: u64,
    /// First offset of the log.
    pub start: u64,
    /// The offset the next record gets.
    pub end: u64,
    /// The number of bytes at the end that were never acknowledged. The next start of a server removes them. If a
    /// server is using the log, it was just writing these bytes.
    pub unacknowledged_bytes: u64,
    /// Files that are missing or wrong but can be derived from others, such as indexes. The next start of a
    /// server creates them again.
    pub made_anew: Vec<String>,
    /// Whether the file `producers` is damaged or lost. No message is lost by that.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub producers_damaged: bool,
    /// The number of damaged ranges.
    pub damaged_ranges: usize,
    /// Those ranges, or some of them if there are very many.
    pub damage: Vec<DamagedRange>,
}

/// Offsets that cannot be read.
#[derive(Debug, Serialize)]
pub struct DamagedRange {
    /// The first unreadable offset.
    pub first_offset: u64,
    /// The offset after the last unreadable one.
    pub next_good_offset: u64,
    /// The file with the damaged bytes. `None` if the bytes are gone.
    pub file: Option<String>,
    /// Where they begin in it.
    pub file_position: Option<u64>,
    /// How many they are.
    pub bytes: u64,
    /// What is wrong.
    pub reason: String,
}

impl Verdict {
    /// The result before any bytes are checked.
    pub(super) fn new(rehearsal: &Rehearsal, in_use: bool) -> Self {
        let (offsets, report) = (rehearsal.offsets(), rehearsal.report());
        Self {
            in_use,
            start: offsets.start.get(),
            end: offsets.end.get(),
            unacknowledged_bytes: report.bytes_cut,
            made_anew: report.rebuilt.clone(),
            producers_damaged: rehearsal.has_damaged_producers(),
            ..Self::default()
        }
    }

    /// Completes the result after all bytes were checked. `unseen` is the damage that was in none of them.
    pub(super) fn finish(mut self, unseen: &Damage) -> Self {
        for gone in unseen.ranges() {
            self.add(DamagedRange {
                first_offset: gone.start.get(),
                next_good_offset: gone.end.get(),
                file: None,
                file_position: None,
                bytes: 0,
                reason: "they were stored, and are in no file".to_owned(),
            });
        }
        self.damage.sort_by_key(|damage| damage.first_offset);
        self
    }

    pub(super) fn add(&mut self, damage: DamagedRange) {
        self.damaged_ranges += 1;
        if self.damage.len() < RANGES_LISTED_MAX {
            self.damage.push(damage);
        }
    }
}
