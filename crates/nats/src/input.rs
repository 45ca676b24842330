//! The buffer for bytes that were read from a connection and not parsed yet. It is large for a client that sends a
//! lot, and small for a silent one.

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt as _};

/// The buffer size for a silent client.
const ROOM_BYTES_MIN: usize = 512;
/// The most bytes that are read at once.
pub(crate) const ROOM_BYTES_MAX: usize = 64 * 1024;

/// Bytes that were read from a connection and not parsed yet.
#[derive(Debug)]
pub(crate) struct Input {
    buffer: BytesMut,
    /// How many bytes are read at once.
    room: usize,
    /// How many bytes are missing of an unfinished message, if this is known.
    missing: Option<usize>,
}

impl Input {
    /// An empty buffer.
    pub(crate) fn new() -> Self {
        Self { buffer: BytesMut::new(), room: ROOM_BYTES_MIN, missing: None }
    }

    /// Reads more. Returns `false` at the end of the stream. Cancel safe.
    pub(crate) async fn read(&mut self, reader: &mut (impl AsyncRead + Unpin)) -> std::io::Result<bool> {
        if self.buffer.capacity() - self.buffer.len() < self.missing.unwrap_or(self.room) {
            self.buffer.reserve(self.room.max(self.missing.unwrap_or(0)));
        }
        let had = self.buffer.len();
        let count = reader.read_buf(&mut self.buffer).await?;
        if had + count == self.buffer.capacity() {
            self.room = (self.room * 4).min(ROOM_BYTES_MAX);
        } else if count < self.room / 4 {
            self.room = (self.room / 2).max(ROOM_BYTES_MIN);
        }
        Ok(count > 0)
    }

    /// Whether the client sends so much that there is probably more to read at once.
    pub(crate) fn is_pouring(&self) -> bool {
        self.room == ROOM_BYTES_MAX
    }

    /// Takes all bytes out as a shared buffer. The caller returns the unparsed rest with [`Input::put_back`].
    pub(crate) fn take(&mut self) -> Bytes {
        self.missing = None;
        std::mem::take(&mut self.buffer).freeze()
    }

    /// Keeps the beginning of an operation until the rest of it arrives. The bytes are copied only if another task
    /// still holds a part of the same buffer.
    pub(crate) fn put_back(&mut self, rest: Bytes) {
        self.buffer = rest.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]));
    }

    /// Like [`Input::put_back`], but copies the bytes into a new buffer. This frees the old one, which was large.
    pub(crate) fn put_back_apart(&mut self, rest: &[u8]) {
        self.buffer = BytesMut::new();
        if !rest.is_empty() {
            self.buffer.reserve(rest.len() + self.room);
            self.buffer.extend_from_slice(rest);
        }
    }

    /// Announces that at least `missing` bytes are missing of what was put back. The next read makes room for all of
    /// them at once. This does not change the room for later reads.
    pub(crate) fn expect(&mut self, missing: usize) {
        self.missing = Some(missing);
    }

    /// Frees memory that a silent client does not need.
    pub(crate) fn rest(&mut self) {
        self.room = ROOM_BYTES_MIN;
        if self.buffer.is_empty() {
            self.buffer = BytesMut::new();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_large_message_gets_its_memory_once_however_often_reading_is_interrupted() {
        let (_silent, mut reader) = tokio::io::duplex(1);
        let mut input = Input::new();
        input.put_back(Bytes::from(vec![0; 10]));
        input.expect(10 * ROOM_BYTES_MAX);
        assert!(input.read(&mut reader).now_or_never().is_none());
        let capacity = input.buffer.capacity();
        input.buffer.resize(capacity - 1, 0);
        let nearly_all = input.take();
        input.put_back(nearly_all);
        input.expect(1);
        for _ in 0..2 {
            assert!(input.read(&mut reader).now_or_never().is_none());
        }
        assert_eq!(input.buffer.capacity(), capacity);
    }
}
