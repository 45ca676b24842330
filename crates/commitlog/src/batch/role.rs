//! What a batch has to do with a transaction: flags 4, 5 and 9 of its header.
//!
//! `BatchHeader` is released and can get no field. So the role is read from the bytes, and all code that writes a
//! header has to name one.

use std::ops::Range;

/// Where a header has its flags.
pub(super) const FLAGS_AT: Range<usize> = 48..50;

// Stored on disk: never reuse a bit.
const FLAG_TRANSACTIONAL: u16 = 1 << 4;
const FLAG_CONTROL: u16 = 1 << 5;
const FLAG_COMMITS: u16 = 1 << 9;
pub(super) const FLAGS_OF_ROLE: u16 = FLAG_TRANSACTIONAL | FLAG_CONTROL | FLAG_COMMITS;

/// What a batch has to do with a transaction. The producer in its header says with which one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum BatchRole {
    /// Nothing.
    #[default]
    Plain,
    /// Its records count only if their transaction commits.
    Transactional,
    /// A marker that commits the producer's open batches. It takes one offset and has no record.
    Commit,
    /// A marker that aborts them. Its base sequence is the distance back to the first offset of the transaction.
    Abort,
    /// It has no record, and stands for damaged batches that were given up. One of them may have been a marker.
    Lost,
}

impl BatchRole {
    /// The role of the batch at the start of `bytes`. Rely on it only if the batch verifies.
    #[inline]
    pub fn of(bytes: &[u8]) -> Self {
        let flags = bytes.get(FLAGS_AT).and_then(<[u8]>::first_chunk).copied().map_or(0, u16::from_le_bytes);
        Self::in_flags(flags).unwrap_or_default()
    }

    /// Whether the batch ends a transaction.
    pub fn is_marker(self) -> bool {
        matches!(self, Self::Commit | Self::Abort)
    }

    #[inline]
    pub(super) fn in_flags(flags: u16) -> Option<Self> {
        let all = [Self::Plain, Self::Transactional, Self::Commit, Self::Abort, Self::Lost];
        all.into_iter().find(|role| role.flags() == flags & FLAGS_OF_ROLE)
    }

    #[inline]
    pub(super) fn flags(self) -> u16 {
        match self {
            Self::Plain => 0,
            Self::Transactional => FLAG_TRANSACTIONAL,
            Self::Commit => FLAGS_OF_ROLE,
            Self::Abort => FLAG_TRANSACTIONAL | FLAG_CONTROL,
            Self::Lost => FLAG_CONTROL,
        }
    }
}
