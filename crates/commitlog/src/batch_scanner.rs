//! Steps through the batches of one log file, verifies each one, and finds the next valid batch after damage.
//! Recovery and readers decide what the damage means.
//!
//! After a batch that does not verify, the scanner looks for the next one in this order:
//! 1. Where the damaged header says. The header has its own checksum, which can correct one wrong bit. This way the
//!    scanner never looks inside a value.
//! 2. If the header cannot be corrected, where its length field says. A valid batch at exactly this place is no
//!    coincidence.
//! 3. Where the next magic is found.
//!
//! A candidate counts only if its checksums match and it continues the offsets and epochs seen so far, within the
//! range of one segment. A candidate found by its magic is accepted at once if the end of the file or another header
//! follows it. Bytes in a value that only look like a batch are not followed by one. A candidate that nothing follows
//! is accepted if the search finds no better one.
//!
//! A publisher can still mislead the search with a complete chain of batches in a value, but only if more than one
//! bit of the surrounding header rots. A torn write cannot be exploited like this: see [`crate::segment_walk`].

mod window;

use bytes::Bytes;
use liftbridge_types::{LeaderEpoch, Offset};

use crate::bad_sectors::read_over;
use crate::batch::remains::mended_leader_part;
use crate::batch::{BATCH_BYTES_MAX, Batch, BatchError, BatchHeader, HEADER_BYTES, MAGIC};
use crate::error::LogError;
use crate::storage::StorageFile;
use window::Window;

/// How many bytes are read from the file at once.
const WINDOW_BYTES: u64 = 1024 * 1024;
/// A caller that must not wait for the medium has no time to copy and check more than this, either.
const CACHED_LOAD_BYTES_MAX: usize = 2 * 1024 * 1024;

/// The most offsets that a segment covers. A new segment begins before the index can no longer address them.
pub(crate) const OFFSETS_IN_SEGMENT_MAX: u64 = u32::MAX as u64;

/// The result of one step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Scanned {
    /// A batch that verifies.
    Batch {
        /// Position of the batch in the file.
        file_position: u64,
        /// The batch.
        batch: Batch,
    },
    /// Bytes that do not verify.
    Damaged {
        /// Position of the damaged bytes in the file.
        file_position: u64,
        /// Position and base offset of the next valid batch. `None` if there is none up to the limit.
        resume: Option<(u64, Offset)>,
        /// The error found in the damaged bytes.
        error: BatchError,
    },
}

/// A batch that may be the end of the damage.
struct Candidate {
    base: Offset,
    chains: bool,
}

/// Steps through the batches of a file from a position up to a limit.
#[derive(Debug)]
pub(crate) struct BatchScanner<'a> {
    file: &'a dyn StorageFile,
    file_name: &'a str,
    position: u64,
    limit: u64,
    expected: Offset,
    newest_epoch: LeaderEpoch,
    window_bytes: u64,
    window: Window,
    reading: Reading,
}

/// What a scanner does about bytes that it cannot get.
#[derive(Clone, Copy, Debug)]
enum Reading {
    /// Unreadable places of the medium are damage.
    OverLoss,
    /// They are errors.
    RefusingLoss,
    /// All that is not cached is an error.
    OnlyFromCache,
}

impl<'a> BatchScanner<'a> {
    /// Scans `file[position..limit]`. The first batch has the offset `expected` or a later one.
    pub(crate) fn new(
        file: &'a dyn StorageFile,
        file_name: &'a str,
        position: u64,
        limit: u64,
        expected: Offset,
    ) -> Self {
        Self {
            file,
            file_name,
            position,
            limit,
            expected,
            newest_epoch: LeaderEpoch::default(),
            window_bytes: WINDOW_BYTES,
            window: Window::default(),
            reading: Reading::OverLoss,
        }
    }

    /// Makes unreadable places of the medium an error. For callers that may cut off bytes that do not verify.
    pub(crate) fn refusing_loss(mut self) -> Self {
        self.reading = Reading::RefusingLoss;
        self
    }

    /// Makes it fail instead of waiting for the medium.
    pub(crate) fn only_from_cache(mut self) -> Self {
        self.reading = Reading::OnlyFromCache;
        self
    }

    /// Sets how many bytes are read at once.
    pub(crate) fn with_window(mut self, bytes: u64) -> Self {
        self.window_bytes = bytes.max(HEADER_BYTES as u64);
        self
    }

    /// Position of the next step in the file.
    pub(crate) fn file_position(&self) -> u64 {
        self.position
    }

    /// The epoch of the last valid batch.
    pub(crate) fn newest_epoch(&self) -> LeaderEpoch {
        self.newest_epoch
    }

    /// Whether the next batch is already in memory.
    pub(crate) fn holds_next(&self) -> bool {
        let held = self.window.after(self.position);
        BatchHeader::peek(&held).is_ok_and(|part| part.bytes as usize <= held.len())
    }

    /// Raises the limit. The next batch has the offset `expected` or a later one. Returns false if the limit did not
    /// grow.
    pub(crate) fn extend(&mut self, limit: u64, expected: Offset) -> bool {
        let further = limit > self.limit;
        self.limit = self.limit.max(limit);
        self.expected = self.expected.max(expected);
        further
    }

    /// The next step. `None` at the limit.
    pub(crate) fn step(&mut self) -> Result<Option<Scanned>, LogError> {
        if self.position >= self.limit {
            return Ok(None);
        }
        let file_position = self.position;
        match self.batch_at(file_position)? {
            Ok(batch) => {
                self.advance_past(file_position, batch.header());
                Ok(Some(Scanned::Batch { file_position, batch }))
            }
            // The search for the end of the damage can take long.
            Err(error) if matches!(self.reading, Reading::OnlyFromCache) => {
                self.position = self.limit;
                Ok(Some(Scanned::Damaged { file_position, resume: None, error }))
            }
            Err(error) => {
                let resume = self.find_resume(file_position)?;
                let (position, expected) = resume.unwrap_or((self.limit, self.expected));
                self.position = position;
                self.expected = expected;
                Ok(Some(Scanned::Damaged { file_position, resume, error }))
            }
        }
    }

    fn advance_past(&mut self, file_position: u64, header: &BatchHeader) {
        self.position = file_position + u64::from(header.bytes);
        self.expected = header.end_offset();
        self.newest_epoch = header.leader_epoch;
    }

    /// The batch at `position`, if it verifies and continues the batches seen so far.
    fn batch_at(&mut self, position: u64) -> Result<Result<Batch, BatchError>, LogError> {
        let part = match BatchHeader::peek(&self.bytes_at(position, HEADER_BYTES as u64)?) {
            Ok(part) => part,
            Err(error) => return Ok(Err(error)),
        };
        let gap = part.base_offset.since(self.expected);
        if part.base_offset < self.expected || gap > OFFSETS_IN_SEGMENT_MAX || part.leader_epoch < self.newest_epoch {
            return Ok(Err(BatchError::OutOfPlace { base: part.base_offset, expected: self.expected }));
        }
        let bytes = self.bytes_at(position, u64::from(part.bytes))?;
        Ok(Batch::verify(&bytes))
    }

    fn find_resume(&mut self, damaged: u64) -> Result<Option<(u64, Offset)>, LogError> {
        let mut damaged = damaged;
        while let Some(part) = mended_leader_part(&self.bytes_at(damaged, HEADER_BYTES as u64)?) {
            damaged += u64::from(part.bytes);
            if let Some(candidate) = self.candidate_at(damaged)? {
                return Ok(Some((damaged, candidate.base)));
            }
        }
        let length = BatchHeader::unverified_length(&self.bytes_at(damaged, HEADER_BYTES as u64)?);
        if let Some(next) = length.map(|length| damaged + u64::from(length))
            && let Some(candidate) = self.candidate_at(next)?
        {
            return Ok(Some((next, candidate.base)));
        }
        // The last batch before a torn tail has no valid batch after it. It is accepted only if the search finds
        // nothing better, because it could also be part of a value. If it were ignored, all batches before it would
        // be lost, too.
        let mut unchained = None;
        let mut from = damaged + 1;
        while let Some(position) = self.next_magic(from)? {
            if let Some(candidate) = self.candidate_at(position)? {
                if candidate.chains {
                    return Ok(Some((position, candidate.base)));
                }
                unchained = unchained.or(Some((position, candidate.base)));
            }
            from = position + 1;
        }
        Ok(unchained)
    }

    /// The batch at `position`, if it verifies, and whether the end of the file or another header follows it.
    fn candidate_at(&mut self, position: u64) -> Result<Option<Candidate>, LogError> {
        if position >= self.limit {
            return Ok(None);
        }
        let Ok(batch) = self.batch_at(position)? else { return Ok(None) };
        let header = *batch.header();
        let after = position + u64::from(header.bytes);
        let follower = self.bytes_at(after, HEADER_BYTES as u64)?;
        let chains = after == self.limit
            || BatchHeader::peek(&follower).is_ok_and(|part| part.base_offset >= header.end_offset());
        Ok(Some(Candidate { base: header.base_offset, chains }))
    }

    fn next_magic(&mut self, mut from: u64) -> Result<Option<u64>, LogError> {
        while from + (HEADER_BYTES as u64) <= self.limit {
            let bytes = self.window_from(from)?;
            if let Some(found) = bytes.windows(MAGIC.len()).position(|window| window == MAGIC) {
                return Ok(Some(from + found as u64));
            }
            // The magic may lie across two windows.
            let step = bytes.len().saturating_sub(MAGIC.len() - 1).max(1);
            from += step as u64;
        }
        Ok(None)
    }

    /// The bytes in memory from `position` on. Loads more only if they are shorter than a magic, so that a search
    /// reads no byte twice.
    fn window_from(&mut self, position: u64) -> Result<Bytes, LogError> {
        let held = self.window.after(position).len() as u64;
        let wanted = if held >= MAGIC.len() as u64 { held } else { self.window_bytes };
        self.bytes_at(position, wanted)
    }

    /// Up to `count` bytes at `position`. Fewer only at the limit.
    fn bytes_at(&mut self, position: u64, count: u64) -> Result<Bytes, LogError> {
        let end = position.saturating_add(count.min(u64::from(BATCH_BYTES_MAX))).min(self.limit);
        if position >= end {
            return Ok(Bytes::new());
        }
        if self.window.after(position).is_empty() || self.window.end() < end {
            self.load(position, end)?;
        }
        let mut held = self.window.after(position);
        held.truncate(to_usize(end - position));
        Ok(held)
    }

    fn load(&mut self, position: u64, end: u64) -> Result<(), LogError> {
        let stop = end.max(position.saturating_add(self.window_bytes)).min(self.limit);
        let loaded = self.window.load(position, stop, self.limit, |buffer, from| match self.reading {
            Reading::OverLoss => read_over(self.file, buffer, from),
            Reading::RefusingLoss => self.file.read_at(buffer, from),
            Reading::OnlyFromCache => {
                // The buffer has whole blocks, and the file may end within the last one.
                let length = buffer.len().min(to_usize(self.limit.saturating_sub(from)));
                let is_cached =
                    length <= CACHED_LOAD_BYTES_MAX && self.file.read_if_cached(&mut buffer[..length], from);
                is_cached.then_some(length).ok_or_else(|| std::io::ErrorKind::WouldBlock.into())
            }
        });
        loaded.map_err(|e| LogError::new("read", self.file_name, e))
    }
}

fn to_usize(bytes: u64) -> usize {
    usize::try_from(bytes).expect("bounded by one window, which fits memory")
}
