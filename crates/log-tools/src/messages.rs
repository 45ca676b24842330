//! Reads the messages of a log between two offsets or times, even while a server is using the log.

#[cfg(test)]
mod tests;

use std::ops::Range;
use std::path::Path;

use liftbridge_commitlog::{Batch, BatchOutcome, ForwardReader, LogError, LogView, ReadError, Record, TimeLookupError};
use liftbridge_types::{Offset, Timestamp};

use crate::error::ToolError;
use crate::keys::KeySources;
use crate::moment::Moment;
use crate::opening::rehearse;
use crate::transactions::Uncommitted;

/// The bytes of batches that are read at once.
const READ_BYTES: usize = 1024 * 1024;

/// A place in a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Point {
    /// The message with this offset.
    Offset(Offset),
    /// A time, which selects messages by the same rules as in subscriptions.
    Time(Timestamp),
}

/// Which messages to read.
#[derive(Clone, Copy, Debug, Default)]
pub struct Selection {
    /// The first message. `None` = the start of the log.
    pub from: Option<Point>,
    /// The last message. `None` = the end of the log.
    pub to: Option<Point>,
    /// Whether to include records that only mark the deletion of a key.
    pub has_remains: bool,
    /// Whether to include the messages of open and aborted transactions.
    pub has_uncommitted: bool,
}

/// A log as it was at one moment.
pub struct OpenedLog<'a> {
    directory: &'a Path,
    keys: &'a KeySources,
    moment: Moment<'a>,
    view: LogView,
}

impl<'a> OpenedLog<'a> {
    /// Opens the log in `directory` as it is now. Changes no file.
    pub fn open(directory: &'a Path, keys: &'a KeySources) -> Result<Self, ToolError> {
        let moment = Moment::now(directory)?;
        let rehearsal = rehearse(directory)?;
        if rehearsal.is_encrypted() {
            // Without any key, the error names the key that the first file needs.
            rehearsal.unlock(&keys.keys(directory)?.unwrap_or_default())?;
        }
        Ok(Self { directory, keys, moment, view: rehearsal.view() })
    }

    /// The selected messages. A stored time after `now` counts as that of a wrong clock.
    pub fn messages(self, selection: Selection, now: Timestamp) -> Result<Messages<'a>, ToolError> {
        let (view, end) = (&self.view, self.view.log_end());
        let start = match selection.from {
            None => view.log_start(),
            Some(Point::Offset(offset)) => offset.max(view.log_start()),
            Some(Point::Time(time)) => first_at(view, time, end, now)?,
        };
        let stop = match selection.to {
            None => end,
            Some(Point::Offset(last)) => last.next().min(end),
            Some(Point::Time(time)) => behind(view, time, end, now)?,
        };
        let (reader, offsets) = (view.reader(start), start..stop.max(start));
        Ok(Messages { log: self, reader, offsets, selection, left_out: Uncommitted::default(), read: Vec::new() })
    }
}

/// The offset of the first message stored at `time` or later. If a damaged range before it may contain that message,
/// the start of that range.
fn first_at(view: &LogView, time: Timestamp, end: Offset, now: Timestamp) -> Result<Offset, ToolError> {
    match view.first_at_or_after_by_clock(time, end, now) {
        Ok(found) => Ok(found.map_or(end, |offsets| offsets.start)),
        Err(TimeLookupError::Read(error)) => Err(error.into()),
        Err(TimeLookupError::BeforeBeginning | TimeLookupError::Empty) => Ok(end),
    }
}

/// The offset after the last message stored at `time` or earlier. If a damaged range after it may contain that
/// message, the end of that range.
fn behind(view: &LogView, time: Timestamp, end: Offset, now: Timestamp) -> Result<Offset, ToolError> {
    match view.last_at_or_before_by_clock(time, end, now) {
        Ok(found) => Ok(found.end),
        Err(TimeLookupError::Read(error)) => Err(error.into()),
        Err(TimeLookupError::BeforeBeginning | TimeLookupError::Empty) => Ok(view.log_start()),
    }
}

/// The messages of a log in order.
pub struct Messages<'a> {
    /// The files that the reader has opened.
    log: OpenedLog<'a>,
    reader: ForwardReader,
    offsets: Range<Offset>,
    selection: Selection,
    left_out: Uncommitted,
    /// The records that were read but not returned yet. The next one is last.
    read: Vec<Record>,
}

impl Messages<'_> {
    /// The number of selected offsets.
    pub fn offset_count(&self) -> u64 {
        self.offsets.end.since(self.offsets.start)
    }

    /// How many of them were read.
    pub fn read_count(&self) -> u64 {
        self.reader.next_offset().since(self.offsets.start)
    }

    /// The next message. Each damaged range before it is given to `on_damage`, and skipped.
    pub fn next_record(&mut self, mut on_damage: impl FnMut(ReadError)) -> Result<Option<Record>, ToolError> {
        while self.read.is_empty() && self.reader.next_offset() < self.offsets.end {
            let from = self.reader.next_offset();
            match self.reader.read(self.offsets.end, READ_BYTES) {
                Ok(batches) if batches.is_empty() => break,
                Ok(batches) => {
                    batches.iter().for_each(|batch| self.take(batch, from));
                    self.read.reverse();
                }
                Err(ReadError::Damaged { file, .. } | ReadError::Storage(LogError { file, .. }))
                    if self.log.moment.has_changed(&file)? =>
                {
                    self.log = OpenedLog::open(self.log.directory, self.log.keys)?;
                    self.reader = self.log.view.reader(from);
                }
                Err(error @ ReadError::Damaged { .. }) => on_damage(error),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(self.read.pop())
    }

    /// The messages that were left out so far. Unlike a subscription, the reading goes on behind an open transaction.
    pub fn left_out(&self) -> Uncommitted {
        self.left_out
    }

    /// Takes the records from `from` on. After a restart, the reader finds some again that were already returned.
    fn take(&mut self, batch: &Batch, from: Offset) {
        let (Selection { has_remains, has_uncommitted, .. }, offsets) = (self.selection, from..self.offsets.end);
        let is_wanted = |record: &Record| offsets.contains(&record.offset) && (has_remains || !record.is_remains());
        let records = batch.records().map_while(Result::ok).filter(is_wanted);
        let outcome = self.log.view.outcome_of(batch);
        if outcome == BatchOutcome::Committed || has_uncommitted {
            self.read.extend(records);
        } else {
            self.left_out.add(outcome, records.count() as u64);
        }
    }
}
