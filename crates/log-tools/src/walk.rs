//! Reads the batches of a log file by file, each batch once and in order, even while a server is using the log.

#[cfg(test)]
mod tests;

use std::path::Path;

use liftbridge_commitlog::scan::{LogFile, ScanItem};
use liftbridge_commitlog::{Damage, LogView, RecoveryReport, Rehearsal};
use liftbridge_types::Offset;

use crate::error::ToolError;
use crate::keys::KeySources;
use crate::moment::Moment;
use crate::opening::rehearse;

/// A pass over the batches of a log.
pub struct Walk<'a> {
    directory: &'a Path,
    keys: &'a KeySources,
    from: Offset,
    /// Batches that end before this offset are skipped: they were already visited, or not requested.
    next: Offset,
    /// The number of damaged ranges so far.
    damaged_count: usize,
    damaged: Damage,
}

impl<'a> Walk<'a> {
    /// A pass that begins with the batch that contains `from`. It decrypts batches with `keys`, if any are given.
    pub fn new(directory: &'a Path, keys: &'a KeySources, from: Offset) -> Self {
        Self { directory, keys, from, next: from, damaged_count: 0, damaged: Damage::default() }
    }

    /// Calls `visit` for each batch and damaged range, with the name of its file and a view that knows the outcomes of
    /// transactions. Returns the number of ranges that are damaged or in no file any more.
    pub fn run<E: From<ToolError>>(
        mut self,
        mut visit: impl FnMut(&str, &ScanItem, &LogView) -> Result<(), E>,
    ) -> Result<usize, E> {
        loop {
            let moment = Moment::now(self.directory)?;
            let rehearsal = rehearse(self.directory)?;
            self.keys.unlock(self.directory, &rehearsal)?;
            if !self.go_on(&moment, &rehearsal, &mut visit)? {
                continue;
            }
            let gone_count = self.gone_count(rehearsal.report());
            if gone_count == 0 || !moment.is_over()? {
                return Ok(self.damaged_count + gone_count);
            }
        }
    }

    /// The number of ranges that were once stored but are in none of the files.
    fn gone_count(&self, report: &RecoveryReport) -> usize {
        let mut gone = report.damaged.iter().cloned().collect::<Damage>().without(&self.damaged);
        gone.trim(self.from);
        gone.ranges().len()
    }

    /// Returns `false` if a server has replaced the files that were to be read next.
    fn go_on<E: From<ToolError>>(
        &mut self,
        moment: &Moment<'_>,
        rehearsal: &Rehearsal,
        visit: &mut impl FnMut(&str, &ScanItem, &LogView) -> Result<(), E>,
    ) -> Result<bool, E> {
        let (files, view) = (rehearsal.files(), rehearsal.view());
        for (number, file) in files.iter().enumerate() {
            let file_end = files.get(number + 1).map(|next| next.base);
            if file_end.is_some_and(|end| end <= self.next) {
                continue;
            }
            let mut is_going_on = Ok(true);
            let scanned = rehearsal.scan(file, |item| {
                is_going_on = self.meet(moment, file, file_end, &item, &view, visit);
                matches!(is_going_on, Ok(true))
            });
            if !is_going_on? || (scanned.is_err() && moment.has_changed(&file.name)?) {
                return Ok(false);
            }
            scanned.map_err(ToolError::from)?;
            self.next = self.next.max(file_end.unwrap_or(self.next));
        }
        Ok(true)
    }

    fn meet<E: From<ToolError>>(
        &mut self,
        moment: &Moment<'_>,
        file: &LogFile,
        file_end: Option<Offset>,
        item: &ScanItem,
        view: &LogView,
        visit: &mut impl FnMut(&str, &ScanItem, &LogView) -> Result<(), E>,
    ) -> Result<bool, E> {
        let (first, end) = match item {
            ScanItem::Batch { batch, .. } => (batch.header().base_offset, Some(batch.header().end_offset())),
            ScanItem::Damaged { first, resume, .. } => (*first, resume.or(file_end)),
        };
        if first < self.next && end.is_some_and(|end| end <= self.next) {
            return Ok(true);
        }
        if matches!(item, ScanItem::Damaged { .. }) {
            if moment.has_changed(&file.name)? {
                return Ok(false);
            }
            self.damaged_count += 1;
            self.damaged.add(first..end.unwrap_or(Offset::MAX));
        }
        visit(&file.name, item, view)?;
        self.next = self.next.max(end.unwrap_or(self.next));
        Ok(true)
    }
}
