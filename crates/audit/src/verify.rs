//! Checks the chain of one server's files, alone or against the copies in the stream. It holds one line at a time.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use thiserror::Error;

use crate::chain::{Head, hash_of, seq_of};
use crate::config::Class;
use crate::directory::{EXPIRE, FileError};
use crate::event::LINE_BYTES_MAX;
use crate::record::Record;

/// The first place at which the files are not as the server wrote them.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("the chain is broken at seq {seq}: {what} (`{}`, line {line_number})", path.display())]
pub struct Break {
    /// The first record that is changed or missing.
    pub seq: u64,
    /// What is wrong.
    pub what: String,
    /// The file in which the check noticed it.
    pub path: PathBuf,
    /// The line at which the check noticed it, from 1.
    pub line_number: u64,
}

/// Why files are not known to be intact.
#[derive(Debug, Error)]
pub enum VerifyError {
    /// They are not intact.
    #[error(transparent)]
    Broken(#[from] Break),
    /// They cannot be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// They have no lines.
    #[error("there are no audit records to check; name the directory of `audit.file`, or its files")]
    Empty,
}

/// What was checked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The server that wrote the last record.
    pub server: String,
    /// The first record.
    pub first_seq: u64,
    /// The last record.
    pub last_seq: u64,
    /// The last record that equals its copy. The chain extends that proof to all earlier ones.
    pub confirmed_seq: Option<u64>,
    /// How many files end in an unfinished line. A crash leaves one, and it is no record.
    pub torn_count: u64,
    /// How many records the server itself reports as lost.
    pub lost_count: u64,
}

/// Walks through the files of one server.
#[derive(Debug)]
pub struct Verifier {
    waiting: VecDeque<PathBuf>,
    file: Option<BufReader<File>>,
    path: PathBuf,
    line_number: u64,
    head: Head,
    /// Where the files begin, for a report that older ones are missing.
    first_path: PathBuf,
    /// The server's retention has removed the records before this one.
    kept_seq: u64,
    summary: Summary,
}

impl Verifier {
    /// Orders the files by their first records, and reads the first.
    ///
    /// # Errors
    /// See [`VerifyError`].
    pub fn open(paths: &[PathBuf]) -> Result<Self, VerifyError> {
        let mut files = Vec::new();
        for path in paths {
            files.push((first_seq_of(path)?, path.clone()));
        }
        files.sort();
        files.dedup();
        let first_seq = files.first().map_or(1, |(first_seq, _)| (*first_seq).max(1));
        let mut verifier = Self {
            waiting: files.into_iter().map(|(_, path)| path).collect(),
            file: None,
            path: PathBuf::new(),
            line_number: 0,
            head: Head { seq: first_seq - 1, ..Head::empty() },
            first_path: PathBuf::new(),
            kept_seq: 1,
            summary: Summary { first_seq, ..Summary::default() },
        };
        if !verifier.advance()? {
            return Err(VerifyError::Empty);
        }
        verifier.first_path = verifier.path.clone();
        Ok(verifier)
    }

    /// Compares the next message of the stream. Skips duplicates, and the records of other servers.
    ///
    /// # Errors
    /// See [`VerifyError`].
    pub fn compare(&mut self, copy: &[u8]) -> Result<(), VerifyError> {
        let Some(record) = Record::parse(copy).filter(|record| record.server == self.summary.server) else {
            return Ok(());
        };
        while self.head.seq < record.seq {
            if !self.advance()? {
                return Err(self.broken(self.head.seq + 1, "the files end here, but the stream has later records"));
            }
        }
        if self.head.seq == record.seq {
            if self.head.hash != hash_of(copy) {
                return Err(self.broken(record.seq, "the record differs from its copy in the stream"));
            }
            self.summary.confirmed_seq = Some(record.seq);
        }
        Ok(())
    }

    /// Checks the remaining lines. If the files are meant to be all that the server has, `is_whole` also checks
    /// that only its retention has removed older ones.
    ///
    /// # Errors
    /// See [`VerifyError`].
    pub fn finish(mut self, is_whole: bool) -> Result<Summary, VerifyError> {
        while self.advance()? {}
        if is_whole && self.summary.first_seq > self.kept_seq {
            let what = format!("the records before {} are missing", self.summary.first_seq);
            return Err(Break { seq: self.kept_seq, what, path: self.first_path, line_number: 1 }.into());
        }
        Ok(self.summary)
    }

    /// Checks one more line. Returns whether there was one.
    fn advance(&mut self) -> Result<bool, VerifyError> {
        let Some(line) = self.next_line()? else { return Ok(false) };
        let expected = self.head.seq + 1;
        let record = Record::parse(&line).ok_or_else(|| self.broken(expected, "the line is no record"))?;
        if record.seq == self.head.seq && expected > self.summary.first_seq {
            return Err(self.broken(record.seq, "two lines have this number"));
        }
        if record.seq != expected {
            return Err(self.broken(expected, &format!("the line in its place has seq {}", record.seq)));
        }
        let is_first = expected == self.summary.first_seq;
        if record.prev != self.head.hash && (!is_first || expected == 1) {
            return Err(self.broken(self.head.seq.max(1), "the record was changed, or `prev` of the next one"));
        }
        if record.class == Class::System.name() && record.call == EXPIRE {
            self.kept_seq = record.after.and_then(|after| after.parse().ok()).unwrap_or(self.kept_seq);
        } else if record.class == Class::System.name() && record.call == "Gap" {
            self.summary.lost_count = self.summary.lost_count.saturating_add(record.count);
        }
        self.head = Head { seq: expected, hash: hash_of(&line) };
        (self.summary.server, self.summary.last_seq) = (record.server, expected);
        Ok(true)
    }

    fn next_line(&mut self) -> Result<Option<Vec<u8>>, FileError> {
        loop {
            if let Some(file) = &mut self.file {
                let mut line = read_line(file, &self.path)?;
                let is_whole = line.pop_if(|byte| *byte == b'\n').is_some();
                // The zeros that a power failure leaves can be longer than a record.
                let mut is_last = || file.skip_until(b'\n').and_then(|_| file.fill_buf().map(<[u8]>::is_empty));
                if is_whole || (line.len() == LINE_BYTES_MAX && !is_last().unwrap_or(false)) {
                    self.line_number += 1;
                    return Ok(Some(line));
                }
                self.summary.torn_count += u64::from(!line.is_empty());
                self.file = None;
            }
            let Some(path) = self.waiting.pop_front() else { return Ok(None) };
            (self.file, self.path, self.line_number) = (Some(open(&path)?), path, 0);
        }
    }

    fn broken(&self, seq: u64, what: &str) -> VerifyError {
        Break { seq, what: what.to_owned(), path: self.path.clone(), line_number: self.line_number }.into()
    }
}

/// The number in the name if there is one, because the first line may be the damaged one.
fn first_seq_of(path: &Path) -> Result<u64, FileError> {
    let name = path.file_name().and_then(|name| name.to_str());
    match name.and_then(|name| name.strip_prefix("audit-")?.strip_suffix(".jsonl")?.parse::<i64>().ok()) {
        Some(first_seq) => Ok(first_seq.unsigned_abs()),
        None => Ok(seq_of(&read_line(&mut open(path)?, path)?).unwrap_or(i64::MAX.unsigned_abs())),
    }
}

fn open(path: &Path) -> Result<BufReader<File>, FileError> {
    File::open(path).map(BufReader::new).map_err(FileError::of("open", path))
}

fn read_line(file: &mut BufReader<File>, path: &Path) -> Result<Vec<u8>, FileError> {
    let mut line = Vec::new();
    file.take(LINE_BYTES_MAX as u64).read_until(b'\n', &mut line).map_err(FileError::of("read", path))?;
    Ok(line)
}
