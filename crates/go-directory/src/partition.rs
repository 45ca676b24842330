//! One copy of a partition, and its messages as batches.

use std::fs;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use liftbridge_commitlog::{Batch, Record};
use liftbridge_types::{Offset, REPLY_HEADER, SUBJECT_HEADER, Timestamp};

use crate::encryption::{GoKey, looks_encrypted};
use crate::error::GoError;
use crate::log_file::{GoMessage, LogFiles};

/// One copy of a partition, after a first reading.
#[derive(Clone, Debug)]
pub struct GoPartition {
    /// Where it is.
    pub directory: PathBuf,
    /// The first offset. If there is no message, the offset that the next one gets.
    pub start: Offset,
    /// The offset after the last message.
    pub end: Offset,
    /// The end of the committed messages, as written up to 5 s before the server stopped.
    pub committed_end: Option<Offset>,
    /// The time of the first message.
    pub oldest_time: Option<Timestamp>,
    /// The damaged places, one line each.
    pub faults: Vec<String>,
    pub(crate) last_epoch: u64,
    pub(crate) newest_subject: Option<Bytes>,
    newest_value: Bytes,
    /// Where offsets go back: the number of messages before that place, and the offset there. Both rise.
    restarts: Vec<(u64, u64)>,
}

/// How to read a partition.
#[derive(Clone, Debug, Default)]
pub struct Reading {
    /// The subject of the partition. A message with this subject needs no header for it.
    pub subject: String,
    /// Opens encrypted values.
    pub key: Option<GoKey>,
    /// Whether a value that the key does not open is an error.
    pub is_encrypted: bool,
    /// Whether to stop at [`GoPartition::committed_end`].
    pub committed_only: bool,
    /// A time after this one is wrong. No checksum covers times, and one in the future would raise all later ones.
    pub now: Option<Timestamp>,
}

/// What a reading has found so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The messages that were returned.
    pub messages: u64,
    /// Those among them whose time was in the future, or not after that of the message before.
    pub raised_times: u64,
    /// The messages that were left out, because the log has their offsets again later.
    pub replaced: u64,
}

impl GoPartition {
    pub(crate) fn survey(directory: PathBuf) -> Result<Self, GoError> {
        let mut files = LogFiles::open(&directory)?;
        let (mut count, mut first, mut restarts) = (0, None, Vec::<(u64, u64)>::new());
        let mut last: Option<GoMessage> = None;
        while let Some(message) = files.next_message()? {
            if last.is_some_and(|last| message.offset <= last.offset) {
                while restarts.pop_if(|(_, offset)| *offset >= message.offset).is_some() {}
                restarts.push((count, message.offset));
            }
            if first.is_none_or(|(offset, _)| message.offset <= offset) {
                first = Some((message.offset, message.time));
            }
            (count, last) = (count + 1, Some(message));
        }
        let more = files.fault_count - files.faults.len() as u64;
        files.faults.extend((more > 0).then(|| format!("`{}` has {more} more damaged places", directory.display())));
        let subject = |last: &GoMessage| Some(last.headers.iter().find(|it| it.name == SUBJECT_HEADER)?.value.clone());
        let end = Offset::new(last.as_ref().map_or(files.newest_base, |last| last.offset + 1));
        let committed_end = committed_end(&directory);
        files.faults.extend(committed_end.filter(|committed| *committed > end).map(|committed| {
            format!(
                "`{}` lacks the committed offsets from {end} to before {committed}: new messages get them",
                directory.display()
            )
        }));
        Ok(Self {
            start: Offset::new(first.map_or(files.newest_base, |(offset, _)| offset)),
            end,
            committed_end,
            oldest_time: first.map(|(_, time)| Timestamp::from_nanos(time)),
            faults: files.faults,
            last_epoch: last.as_ref().map_or(0, |last| last.leader_epoch),
            newest_subject: last.as_ref().and_then(subject),
            newest_value: last.map(|last| last.value).unwrap_or_default(),
            restarts,
            directory,
        })
    }

    /// Whether the key opens the newest value.
    pub fn is_encrypted_with(&self, key: &GoKey) -> bool {
        key.open(&self.newest_value).is_some()
    }

    /// Whether the newest value has the shape of an encrypted one.
    pub fn looks_encrypted(&self) -> bool {
        looks_encrypted(&self.newest_value)
    }

    /// Reads the messages again, each as one batch.
    ///
    /// # Errors
    /// When the directory cannot be read, or does not say which messages are committed.
    pub fn batches(&self, reading: Reading) -> Result<Batches<'_>, GoError> {
        if reading.committed_only && self.committed_end.is_none() && self.start < self.end {
            return Err(GoError::NoCheckpoint(self.directory.clone()));
        }
        let files = LogFiles::open(&self.directory)?;
        Ok(Batches { partition: self, reading, files, read: 0, previous: None, tally: Tally::default() })
    }
}

fn committed_end(directory: &Path) -> Option<Offset> {
    let highest: i64 = fs::read_to_string(directory.join("replication-offset-checkpoint")).ok()?.trim().parse().ok()?;
    u64::try_from(highest.saturating_add(1)).ok().map(Offset::new)
}

/// The messages of a partition. Each batch begins where the one before it ends.
#[derive(Debug)]
pub struct Batches<'a> {
    partition: &'a GoPartition,
    reading: Reading,
    files: LogFiles,
    read: u64,
    /// The offset and time of the last message that was returned.
    previous: Option<(u64, i64)>,
    tally: Tally,
}

impl Batches<'_> {
    /// What has been read so far.
    pub fn tally(&self) -> Tally {
        self.tally
    }

    /// The next batch, or `None` at the end.
    ///
    /// # Errors
    /// When a file cannot be read, or a value cannot be decrypted.
    pub fn next_batch(&mut self) -> Result<Option<Batch>, GoError> {
        let Some((record, gap)) = self.next_record()? else { return Ok(None) };
        Batch::of_record(&record, gap).map(Some).map_err(|error| self.unfit(record.offset.get(), &error.to_string()))
    }

    /// The next record, and the number of unused offsets before it.
    pub(crate) fn next_record(&mut self) -> Result<Option<(Record, u32)>, GoError> {
        let Some(GoMessage { offset, time, key, value, mut headers, .. }) = self.next_kept()? else { return Ok(None) };
        let gap = match self.previous {
            Some((previous, _)) => offset.checked_sub(previous + 1).and_then(|gap| u32::try_from(gap).ok()),
            None => Some(0),
        };
        let gap = gap.ok_or_else(|| self.unfit(offset, "it is too far from the offset before it"))?;
        let earliest = self.previous.map_or(0, |(_, time)| time.saturating_add(i64::from(gap) + 1));
        let time = if self.reading.now.is_some_and(|now| time > now.as_nanos()) { i64::MIN } else { time };
        self.tally.raised_times += u64::from(time < earliest);
        self.tally.messages += 1;
        let time = time.max(earliest);
        self.previous = Some((offset, time));
        headers.retain(|header| match &header.name {
            name if name == SUBJECT_HEADER => header.value != self.reading.subject,
            name => name != REPLY_HEADER || !header.value.is_empty(),
        });
        let (time, value) = (Timestamp::from_nanos(time), self.plain(offset, value)?);
        Ok(Some((Record { offset: Offset::new(offset), time, key, value, headers }, gap)))
    }

    fn next_kept(&mut self) -> Result<Option<GoMessage>, GoError> {
        let GoPartition { restarts, committed_end, .. } = self.partition;
        while let Some(message) = self.files.next_message()? {
            let next_restart = restarts.get(restarts.partition_point(|(before, _)| *before <= self.read));
            self.read += 1;
            if next_restart.is_some_and(|(_, offset)| message.offset >= *offset) {
                self.tally.replaced += 1;
            } else if !self.reading.committed_only || Some(Offset::new(message.offset)) < *committed_end {
                return Ok(Some(message));
            }
        }
        Ok(None)
    }

    fn plain(&self, offset: u64, value: Bytes) -> Result<Bytes, GoError> {
        let (Reading { key, is_encrypted, .. }, path) = (&self.reading, || self.partition.directory.clone());
        match key.as_ref().filter(|_| *is_encrypted || looks_encrypted(&value)).map(|key| key.open(&value)) {
            Some(Some(plain)) => Ok(plain.into()),
            _ if !is_encrypted => Ok(value),
            Some(None) => Err(GoError::WrongKey { path: path(), offset }),
            None => Err(GoError::NoKey(path())),
        }
    }

    fn unfit(&self, offset: u64, reason: &str) -> GoError {
        GoError::Unfit { path: self.partition.directory.clone(), offset, reason: reason.to_owned() }
    }
}
