//! What the operator chooses, and what the bridge tells the operator.

use std::time::Duration;

use liftbridge_types::internal_streams::is_bookkeeping;

/// When the bridge ends by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Until {
    /// Never.
    Stopped,
    /// When it has copied everything that a consumer could read in the source at its start.
    CaughtUp,
    /// When the source has nothing more, also behind open transactions. Then it makes mirrors writable.
    Finished,
}

/// What to copy.
#[derive(Clone, Debug)]
pub struct BridgeOptions {
    /// Names of topics in the source. A `*` at the end stands for any text.
    pub topics: Vec<String>,
    /// The groups whose offsets are copied, written the same way.
    pub groups: Vec<String>,
    /// Put before the name of each topic in the target.
    pub prefix: String,
    /// Whether the target topics may have other writers. They are no mirrors then.
    pub appends: bool,
    /// Whether a new bridge begins at the end of the source.
    pub skips_existing: bool,
    /// Whether it goes on when the source has removed records that were not copied yet.
    pub skips_lost: bool,
    /// How often topics, partitions, configs and the offsets of groups are compared.
    pub interval: Duration,
    /// How long [`Until::Finished`] waits for an open transaction in the source.
    pub transaction_wait: Duration,
    /// When it ends.
    pub until: Until,
}

/// Whether a name matches one of these patterns. Names that begin with `__` belong to servers, and must be written out.
pub(crate) fn matches(patterns: &[String], name: &str) -> bool {
    patterns.iter().any(|pattern| match pattern.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix) && !is_bookkeeping(name),
        None => pattern == name,
    })
}

/// Something that the operator should know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// Partitions of a topic are copied from now on.
    Copying {
        /// The topic in the source.
        source: String,
        /// The topic in the target.
        target: String,
        /// The number of its partitions.
        partitions: usize,
        /// Whether the target keeps the offsets of the source.
        is_mirror: bool,
    },
    /// Something has failed, and the bridge goes on.
    Warning(String),
}
