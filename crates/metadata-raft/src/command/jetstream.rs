//! JetStream's API has no commands of its own. Its streams and consumers are streams and queues with further settings.

/// The feature level from which the metadata takes those settings.
pub const JETSTREAM_LEVEL: u32 = 27;
