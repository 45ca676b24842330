//! A message as publishers send it and subscribers receive it.

use bytes::Bytes;

/// The upper limit for the server's maximum message size, in bytes of [`Message::payload_bytes`].
pub const MESSAGE_BYTES_LIMIT: usize = 64 * 1024 * 1024;

/// The most messages of an atomic batch.
pub const ATOMIC_MESSAGES_MAX: usize = 10_000;

/// The most bytes of an atomic batch, as the sum of [`Message::payload_bytes`].
pub const ATOMIC_BYTES_MAX: usize = 1024 * 1024;

/// The most headers that a publisher may give a message.
pub const HEADER_COUNT_MAX: usize = 4094;

/// The header with the subject on which a message was published. Publishers cannot set it. It is stored only if it
/// differs from the partition's subject.
pub const SUBJECT_HEADER: &[u8] = b"subject";

/// The header with the subject on which the publisher wants replies. Publishers cannot set it. It is stored only if
/// there is such a subject.
pub const REPLY_HEADER: &[u8] = b"reply";

/// A header: a name and a value that travel with a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The name. The API requires UTF-8.
    pub name: Bytes,
    /// The value, which may be any bytes.
    pub value: Bytes,
}

/// A message to store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    /// The key, for compaction and partitioners. A message without a key differs from one with an empty key.
    pub key: Option<Bytes>,
    /// The payload.
    pub value: Bytes,
    /// The headers, in the order in which they are stored.
    pub headers: Vec<Header>,
}

impl Message {
    /// The names and values of the headers.
    pub fn header_pairs(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.headers.iter().map(|header| (&header.name[..], &header.value[..]))
    }

    /// The size of the key, the value, and the header names and values. Size limits and admission count these bytes.
    #[inline]
    pub fn payload_bytes(&self) -> usize {
        let headers: usize = self.headers.iter().map(|h| h.name.len() + h.value.len()).sum();
        self.key.as_ref().map_or(0, Bytes::len) + self.value.len() + headers
    }
}
