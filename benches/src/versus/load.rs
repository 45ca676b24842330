//! The messages that every server gets. They are random, so that no server gains by compressing them.

use bytes::Bytes;
use rand::Rng as _;

/// Slices of this many bytes at different places are the messages.
const POOL_BYTES: usize = 1024 * 1024;
/// The distance between the places of two messages. It is odd, so that all places are used.
const STEP_BYTES: usize = 4_099;

/// How many messages of what size.
#[derive(Clone, Debug)]
pub(super) struct Load {
    pub(super) messages: u64,
    pub(super) size: u32,
    pool: Bytes,
}

impl Load {
    pub(super) fn random(messages: u64, size: u32) -> Self {
        let mut pool = vec![0; POOL_BYTES + size as usize];
        rand::rng().fill_bytes(&mut pool);
        Self { messages, size, pool: pool.into() }
    }

    /// The values of all messages.
    pub(super) fn values(&self) -> impl Iterator<Item = Bytes> + Send + use<> {
        let (pool, size) = (self.pool.clone(), self.size as usize);
        let mut place = 0;
        (0..self.messages).map(move |_| {
            place = (place + STEP_BYTES) % POOL_BYTES;
            pool.slice(place..place + size)
        })
    }

    /// Compares what was read with what was published.
    pub(super) fn check(&self, messages: u64, bytes: u64) -> Result<(), crate::Failure> {
        let expected = self.messages * u64::from(self.size);
        if (messages, bytes) == (self.messages, expected) {
            return Ok(());
        }
        Err(format!("{messages} messages with {bytes} bytes came back, of {} with {expected}", self.messages).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_have_the_size_and_number_asked_for() {
        let load = Load::random(1_000, 256);
        assert!(load.values().all(|value| value.len() == 256));
        assert_eq!(load.values().count(), 1_000);
    }

    #[test]
    fn missing_messages_and_bytes_are_noticed() {
        let load = Load::random(10, 256);
        assert!(load.check(10, 2_560).is_ok());
        assert!(load.check(9, 2_560).is_err());
        assert!(load.check(10, 2_559).is_err());
    }
}
