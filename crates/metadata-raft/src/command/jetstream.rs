//! JetStream's API has no commands of its own. Its streams and consumers are streams and queues with further settings.

/// The feature level from which the metadata takes those settings.
pub const JETSTREAM_LEVEL: u32 = 27;
/// The feature level from which a stream can remove single messages, and a consumer can have the settings for that.
pub const REMOVALS_LEVEL: u32 = 29;
