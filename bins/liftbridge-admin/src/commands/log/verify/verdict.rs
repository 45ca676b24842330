//! The result of verifying one log. It combines what a server would find when it next opens the log with what a
//! check of every byte finds.

use liftbridge_client::Offset;
use liftbridge_commitlog::scan::{LogFile, ScanItem};
use liftbridge_commitlog::{Damage, Rehearsal};
use serde::Serialize;

use crate::output::table;

/// The most damaged ranges in the list. Further ones are only counted.
const RANGES_LISTED_MAX: usize = 10_000;

/// The result of verifying one log.
#[derive(Debug, Serialize)]
pub(super) struct Verdict {
    /// Whether a server was using the log. Then the result only describes one moment.
    in_use: bool,
    files: usize,
    bytes: u64,
    batches: u64,
    records: u64,
    /// First offset of the log.
    start: u64,
    /// The offset the next record gets.
    end: u64,
    /// The number of bytes at the end that were never acknowledged. The next start of a server removes them. If a
    /// server is using the log, it was just writing these bytes.
    unacknowledged_bytes: u64,
    /// Files that are missing or wrong but can be derived from others, such as indexes. The next start of a
    /// server creates them again.
    made_anew: Vec<String>,
    /// Whether the file `producers` is damaged. No message is lost by that.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    producers_damaged: bool,
    damaged_ranges: usize,
    damage: Vec<DamageView>,
    /// Damage that opening the log finds, and that the check of the bytes has not reached yet.
    #[serde(skip)]
    unseen: Damage,
}

#[derive(Debug, Serialize)]
struct DamageView {
    /// The first unreadable offset.
    first_offset: u64,
    /// The offset after the last unreadable one.
    next_good_offset: u64,
    /// The file with the damaged bytes. `None` if the bytes are gone.
    file: Option<String>,
    file_position: Option<u64>,
    bytes: u64,
    reason: String,
}

impl Verdict {
    /// The result before any bytes are checked.
    pub(super) fn new(rehearsal: &Rehearsal, in_use: bool) -> Self {
        let (offsets, report) = (rehearsal.offsets(), rehearsal.report());
        Self {
            in_use,
            files: 0,
            bytes: 0,
            batches: 0,
            records: 0,
            start: offsets.start.get(),
            end: offsets.end.get(),
            unacknowledged_bytes: report.bytes_cut,
            made_anew: report.rebuilt.clone(),
            producers_damaged: rehearsal.has_damaged_producers(),
            damaged_ranges: 0,
            damage: Vec::new(),
            unseen: report.damaged.iter().cloned().collect(),
        }
    }

    /// Begins to check the bytes of a file.
    pub(super) fn begin<'a>(&'a mut self, file: &'a LogFile, next: Option<&LogFile>) -> Walk<'a> {
        self.files += 1;
        self.bytes += file.bytes;
        let end = next.map_or(Offset::new(self.end), |next| next.base);
        Walk { is_sealed: next.is_some(), end, file, verdict: self }
    }

    /// Completes the result after all bytes were checked.
    pub(super) fn finish(mut self) -> Self {
        while let Some(gone) = self.unseen.first().cloned() {
            self.add(DamageView {
                first_offset: gone.start.get(),
                next_good_offset: gone.end.get(),
                file: None,
                file_position: None,
                bytes: 0,
                reason: "they were stored, and are in no file".to_owned(),
            });
            self.unseen.remove(&gone);
        }
        self.damage.sort_by_key(|damage| damage.first_offset);
        self
    }

    pub(super) fn damaged_ranges(&self) -> usize {
        self.damaged_ranges
    }

    pub(super) fn is_in_use(&self) -> bool {
        self.in_use
    }

    pub(super) fn records(&self) -> u64 {
        self.records
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The offsets of the log, in the form that other commands use.
    pub(super) fn offsets_text(&self) -> String {
        format!("{}..{}", self.start, self.end)
    }

    /// The damaged ranges as a table.
    pub(super) fn damage_text(&self) -> String {
        let rows = self.damage.iter().map(DamageView::row);
        table(&["DAMAGED FROM", "GOOD AGAIN AT", "FILE", "AT BYTE", "BYTES", "REASON"], rows)
    }

    pub(super) fn text(&self) -> String {
        let Self { files, bytes, batches, records, start, end, .. } = self;
        let mut text = String::new();
        if self.in_use {
            text += "a server is using this directory: this is how it was at one moment\n";
        }
        text += &format!(
            "{files} files, {bytes} bytes, {batches} batches, {records} records, offsets from {start} to before {end}"
        );
        if self.producers_damaged {
            text += "\nthe file `producers` is damaged: producers without a message in the log will be forgotten";
        } else if self.damaged_ranges == 0 {
            text += ": every checksum is right";
        }
        match self.unacknowledged_bytes {
            0 => {}
            bytes if self.in_use => {
                text += &format!("\n{bytes} bytes at the end are of a batch that was being written, or room for one")
            }
            bytes => {
                text += &format!("\n{bytes} bytes at the end were never acknowledged; the next start cuts them");
            }
        }
        if !self.made_anew.is_empty() {
            // A server writes these files only from time to time.
            let missing = if self.in_use { "not written yet" } else { "missing" };
            text += &format!("\n{missing} or wrong, and made anew by the next start: {}", self.made_anew.join(", "));
        }
        if self.damaged_ranges > 0 {
            text += &format!("\n\n{}", self.damage_text());
        }
        text
    }

    fn add(&mut self, damage: DamageView) {
        self.damaged_ranges += 1;
        if self.damage.len() < RANGES_LISTED_MAX {
            self.damage.push(damage);
        }
    }
}

impl DamageView {
    fn row(&self) -> Vec<String> {
        vec![
            self.first_offset.to_string(),
            self.next_good_offset.to_string(),
            self.file.clone().unwrap_or_else(|| "-".to_owned()),
            self.file_position.map_or_else(|| "-".to_owned(), |position| position.to_string()),
            self.bytes.to_string(),
            self.reason.clone(),
        ]
    }
}

/// The check of one file, byte by byte.
#[derive(Debug)]
pub(super) struct Walk<'a> {
    verdict: &'a mut Verdict,
    file: &'a LogFile,
    /// The end of the records in this file that belong to the log.
    end: Offset,
    is_sealed: bool,
}

impl Walk<'_> {
    /// Counts an item and returns its size in bytes. `None` if the item and everything after it are no longer part
    /// of the log.
    pub(super) fn take(&mut self, item: ScanItem) -> Option<u64> {
        match item {
            ScanItem::Batch { batch, .. } => {
                let header = batch.header();
                if header.end_offset() > self.end {
                    return None;
                }
                self.verdict.batches += 1;
                self.verdict.records += u64::from(header.record_count);
                Some(u64::from(header.bytes))
            }
            // The log was once cut here, and a crash undid a part of the cut. These bytes lie after the last record
            // of a segment that already reaches up to the next segment.
            ScanItem::Damaged { first, .. } if self.is_sealed && first >= self.end => None,
            ScanItem::Damaged { file_position, bytes, first, resume, error } => {
                let next_good = resume.map_or(self.end, |offset| offset.min(self.end));
                self.verdict.unseen.remove(&(first..next_good));
                self.verdict.add(DamageView {
                    first_offset: first.get(),
                    next_good_offset: next_good.get(),
                    file: Some(self.file.name.clone()),
                    file_position: Some(file_position),
                    bytes,
                    reason: error.to_string(),
                });
                Some(bytes)
            }
        }
    }
}
