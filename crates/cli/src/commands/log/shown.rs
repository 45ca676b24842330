//! How the `log` commands show the name of a log, and their progress in it.

use liftbridge_log_tools::{FoundLog, LogName, Progress};
use serde::Serialize;

use crate::progress;

/// The result for one log with the name of the log, as JSON.
#[derive(Debug, Serialize)]
pub(super) struct OfLog<'a, T> {
    directory: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    stream: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partition: Option<u32>,
    #[serde(flatten)]
    result: T,
}

impl<'a, T> OfLog<'a, T> {
    pub(super) fn new(log: &'a FoundLog, result: T) -> Self {
        let directory = log.directory.display().to_string();
        Self { directory, stream: log.name.stream(), partition: log.name.partition(), result }
    }
}

/// The log's row in a table: its stream, its partition, and these cells.
pub(super) fn row(log: &FoundLog, cells: impl IntoIterator<Item = String>) -> Vec<String> {
    let name = match &log.name {
        LogName::Partition { stream, partition } => [stream.clone(), partition.to_string()],
        LogName::Metadata => ["(metadata)".to_owned(), "-".to_owned()],
        LogName::Unreadable { stream } => [stream.clone().unwrap_or_else(|| "-".to_owned()), "?".to_owned()],
        LogName::Unknown => ["-".to_owned(), "-".to_owned()],
    };
    name.into_iter().chain(cells).collect()
}

/// Runs a tool, and shows its progress in a bar.
pub(super) fn with_bar<T>(tool: impl FnOnce(&dyn Fn(Progress)) -> T) -> T {
    let bar = progress::bytes(0);
    let result = tool(&|progress| match progress {
        Progress::Total(bytes) => {
            bar.set_length(bytes);
            bar.reset();
        }
        Progress::Read(bytes) => bar.inc(bytes),
    });
    bar.finish_and_clear();
    result
}
