//! How a producer of batches is set up.

use std::time::Duration;

use liftbridge_types::{AckPolicy, Compression};

use crate::client::Client;
use crate::error::PublishError;
use crate::produce::StreamProducer;
use crate::produce::line::{Line, Shared};

/// Longer times count as this one.
const TIME_MAX: Duration = Duration::from_hours(24);
/// How many bytes of one call a server reads before it has answered the first batch.
const IN_FLIGHT_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The settings of a producer's lines.
#[derive(Clone, Debug)]
pub(super) struct Options {
    pub(super) batch_bytes: usize,
    pub(super) in_flight_bytes: usize,
    pub(super) linger: Duration,
    pub(super) ack_policy: AckPolicy,
    pub(super) compression: Compression,
    pub(super) give_up_after: Duration,
    pub(super) repeats: bool,
    pub(super) memory_bytes: usize,
}

impl Options {
    /// The defaults.
    pub(super) fn of(client: &Client) -> Self {
        Self {
            batch_bytes: 256 * 1024,
            in_flight_bytes: 8 * 1024 * 1024,
            linger: Duration::from_millis(5),
            ack_policy: AckPolicy::All,
            compression: client.router().limits().compression,
            give_up_after: Duration::from_mins(2),
            repeats: false,
            memory_bytes: 32 * 1024 * 1024,
        }
    }
}

/// Sets up a [`StreamProducer`].
#[derive(Clone, Debug)]
#[must_use = "nothing is published before `build`"]
pub struct StreamProducerBuilder {
    client: Client,
    stream: String,
    options: Options,
}

impl StreamProducerBuilder {
    pub(super) fn new(client: Client, stream: String) -> Self {
        Self { options: Options::of(&client), client, stream }
    }

    /// The size at which a batch is full. A larger message is a batch of its own. Default: 256 KiB, at most 1 MiB.
    pub fn batch_bytes(mut self, bytes: usize) -> Self {
        self.options.batch_bytes = bytes.clamp(1, 1024 * 1024);
        self
    }

    /// How many bytes of one partition's batches may wait for their answers. At this size, or at 64 batches, the next
    /// batch waits. Default: 8 MiB, at most 16 MiB.
    pub fn in_flight_bytes(mut self, bytes: usize) -> Self {
        self.options.in_flight_bytes = bytes.clamp(1, IN_FLIGHT_BYTES_MAX);
        self
    }

    /// How long a batch waits for more messages while an earlier one of its partition has no answer yet. A message
    /// never waits if there is none. Behind five batches without an answer, a batch waits until it is full or one of
    /// them is answered. While the producer has 256 batches without an outcome, it waits so behind one. Default: 5 ms.
    pub fn linger(mut self, time: Duration) -> Self {
        self.options.linger = time.min(TIME_MAX);
        self
    }

    /// When messages are acknowledged. [`AckPolicy::None`] counts as [`AckPolicy::Leader`]. Default:
    /// [`AckPolicy::All`].
    pub fn ack(mut self, policy: AckPolicy) -> Self {
        self.options.ack_policy = policy;
        self
    }

    /// How batches are compressed. Default: as the client was set up
    /// ([`ClientBuilder::compression`](crate::ClientBuilder::compression)). If the stream has a codec of its own, the
    /// leader compresses batches with that one again.
    pub fn compression(mut self, compression: Compression) -> Self {
        self.options.compression = compression;
        self
    }

    /// The most bytes of messages without an outcome. Beyond it [`StreamProducer::send`] waits. Default: 32 MiB.
    pub fn memory(mut self, bytes: usize) -> Self {
        self.options.memory_bytes = bytes.max(1);
        self
    }

    /// For how long a batch is sent again, for example while a partition has no leader. Default: 2 minutes.
    pub fn give_up_after(mut self, time: Duration) -> Self {
        self.options.give_up_after = time.min(TIME_MAX);
        self
    }

    /// Sends batches again whose outcome is unknown, so messages may be stored more than once. An idempotent producer
    /// sends them again anyway, and stores them once.
    pub fn at_least_once(mut self) -> Self {
        self.options.repeats = true;
        self
    }

    /// Looks the stream up. The producer does not notice partitions that are added later.
    ///
    /// # Errors
    /// When there is no such stream, or no broker answers.
    pub async fn build(self) -> Result<StreamProducer, PublishError> {
        let Self { client, stream, options } = self;
        let router = client.router();
        let found = router.stream_of_any_broker(&stream).await.map_err(|cause| PublishError::NotSent { cause })?;
        let found = found.ok_or_else(|| PublishError::no_stream(&stream))?;
        let shared = Shared::new(router, options);
        let lines = found.partitions.iter().map(|partition| Line::new(&shared, &stream, partition.id)).collect();
        Ok(StreamProducer::new(lines, found.key_hash, shared))
    }
}
