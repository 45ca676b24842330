//! The options with which a consumer joins its group.

use std::time::Duration;

use crate::subscribe::Start;

/// The default interval of automatic commits, the same as in other clients.
const COMMIT_INTERVAL: Duration = Duration::from_secs(5);

/// How a consumer reads and commits.
#[derive(Clone, Debug)]
#[must_use]
pub struct ConsumerOptions {
    pub(crate) streams: Vec<String>,
    pub(crate) id: Option<String>,
    pub(crate) start: Start,
    /// `None` = the consumer commits only on request.
    pub(crate) commit_interval: Option<Duration>,
}

impl ConsumerOptions {
    /// Reads these streams, which must exist. By default, the consumer starts at the oldest message of partitions in
    /// which the group has no position, and commits every five seconds.
    pub fn new<S: Into<String>>(streams: impl IntoIterator<Item = S>) -> Self {
        let streams = streams.into_iter().map(Into::into).collect();
        Self { streams, id: None, start: Start::Earliest, commit_interval: Some(COMMIT_INTERVAL) }
    }

    /// The id of the consumer, unique in its group. The default is a random id. A consumer that joins with the id of
    /// another member takes its place, for example after a crash.
    pub fn id(mut self, id: impl Into<String>) -> Self {
        self.id = Some(id.into());
        self
    }

    /// Where to start in partitions in which the group has committed nothing. For [`Start::NewOnly`] and
    /// [`Start::Latest`] the servers store the position when the first member starts to read, so the group misses
    /// nothing that comes later.
    pub fn start(mut self, start: Start) -> Self {
        self.start = start;
        self
    }

    /// Commits the processed messages at this interval.
    pub fn commit_every(mut self, interval: Duration) -> Self {
        self.commit_interval = Some(interval);
        self
    }

    /// Commits only on [`Consumer::commit`](crate::Consumer::commit) and
    /// [`Transaction::commit_with`](crate::Transaction::commit_with), and not when it closes or loses a partition.
    pub fn commit_on_request(mut self) -> Self {
        self.commit_interval = None;
        self
    }
}
