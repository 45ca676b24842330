//! The subject index of a JetStream stream. It counts the visible messages, finds them by subject, and knows which
//! messages are removed. It is derived from the log, and does no I/O.
//!
//! A stream has far more messages than subjects. So the index divides the log into *blocks* of some thousand messages,
//! and keeps only a count for each subject in a block. A few blocks also have their *entries*, one for each message:
//! the newest block, and those that were needed lately. A question that needs other entries fails with [`NotLoaded`].
//! The caller then reads those messages, gives them to [`SubjectIndex::load`], and asks again. Where new messages
//! replace old ones, as in a bucket, all blocks keep their entries: see [`Detail`].
//!
//! # How a message goes
//!
//! | cause | who decides | what the index does |
//! |---|---|---|
//! | a limit of the whole stream | each replica, by the settings | moves its [start](SubjectIndex::start) |
//! | a limit for each subject, a rollup | each replica, by the settings | notes the offset as *unrecorded* |
//! | a delete, a filtered purge, a time to live, an ack | the leader, in a [`Removal`] record | notes the offset |
//!
//! Each removal record also names all that the first two causes have taken. Only what a record names may leave
//! the disk. So no replica deletes a message by its own settings or its own clock. And if a replica misses a new
//! message because that was compacted away, a record still tells it that the old one is gone.

mod block;
mod filter;
mod headers;
mod index;
mod offset_set;
mod removal;
mod removed;
mod subjects;
#[cfg(test)]
mod tests;

pub use block::NotLoaded;
pub use filter::SubjectFilter;
pub use headers::{InvalidTimeToLive, ROLLUP_HEADER, RemovalHeaders, TIME_TO_LIVE_HEADER, TimeToLive};
pub use index::{Detail, IndexedMessage, Selection, Share, SubjectIndex};
pub use offset_set::OffsetSet;
pub use removal::{Erasure, Removal};
pub use removed::RemovedOffsets;

/// What nats-server's files have for each message besides its subject, headers and payload.
const RECORD_BYTES: usize = 30;
/// They also store the length of a header block.
const HEADER_LENGTH_BYTES: usize = 4;

/// The size of the header block that a NATS client gets for these names and values. 0 without any.
pub fn header_block_bytes<'a>(headers: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> usize {
    let lines: usize = headers.map(|(name, value)| name.len() + value.len() + ": \r\n".len()).sum();
    if lines == 0 { 0 } else { lines + "NATS/1.0\r\n\r\n".len() }
}

/// The bytes that nats-server counts for a message with parts of these sizes.
pub fn counted_bytes(subject: usize, header_block: usize, payload: usize) -> u32 {
    let headers = if header_block == 0 { 0 } else { HEADER_LENGTH_BYTES + header_block };
    u32::try_from(RECORD_BYTES + subject + headers + payload).unwrap_or(u32::MAX)
}
