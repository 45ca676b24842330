//! A log in a data directory, and the name that its path gives it.

use std::path::{Path, PathBuf};

use liftbridge_commitlog::paths_to;

/// The directory of the metadata log, beside those of the partitions. The log has the same format.
const METADATA: &str = "raft";

/// A log that was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundLog {
    /// Where its files are.
    pub directory: PathBuf,
    /// What its path says about it.
    pub name: LogName,
}

/// The name by which users know a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogName {
    /// A partition of a stream.
    Partition {
        /// The name of the stream.
        stream: String,
        /// The number of the partition.
        partition: u32,
    },
    /// The log of the cluster's metadata.
    Metadata,
    /// A directory that cannot be read and may contain partitions.
    Unreadable {
        /// The stream, if the name of the directory has one.
        stream: Option<String>,
    },
    /// A partition that was copied out of its data directory.
    Unknown,
}

impl FoundLog {
    pub(crate) fn new(directory: &Path) -> Self {
        Self { directory: directory.to_owned(), name: LogName::of(directory) }
    }

    /// A directory that cannot be read. The tool that opens it later reports the reason.
    pub(crate) fn unreadable(directory: &Path) -> Self {
        let found = Self::new(directory);
        if found.name != LogName::Unknown {
            return found;
        }
        let stream = directory.file_name().and_then(|name| stream_of(name.to_str()?)).map(str::to_owned);
        Self { name: LogName::Unreadable { stream }, ..found }
    }

    /// The name of the log in a sentence.
    pub fn title(&self) -> String {
        match &self.name {
            LogName::Partition { stream, partition } => format!("partition {partition} of stream `{stream}`"),
            LogName::Metadata => "the metadata".to_owned(),
            LogName::Unreadable { .. } | LogName::Unknown => format!("`{}`", self.directory.display()),
        }
    }
}

impl LogName {
    fn of(directory: &Path) -> Self {
        let names = paths_to(directory).into_iter().map(|path| Self::of_path(&path));
        names.into_iter().find(|name| *name != Self::Unknown).unwrap_or(Self::Unknown)
    }

    /// Partition directories have paths such as `7-orders/0`, in which 7 is the id of the stream.
    fn of_path(absolute: &Path) -> Self {
        let mut names = absolute.iter().rev().map(|name| name.to_str());
        let (Some(Some(own)), Some(Some(above))) = (names.next(), names.next()) else { return Self::Unknown };
        match (stream_of(above), own.parse()) {
            (Some(stream), Ok(partition)) => Self::Partition { stream: stream.to_owned(), partition },
            _ if own == METADATA => Self::Metadata,
            _ => Self::Unknown,
        }
    }

    /// The name of the stream, if it is known.
    pub fn stream(&self) -> Option<&str> {
        match self {
            Self::Partition { stream, .. } => Some(stream),
            Self::Unreadable { stream } => stream.as_deref(),
            Self::Metadata | Self::Unknown => None,
        }
    }

    /// The number of the partition, if it is known.
    pub fn partition(&self) -> Option<u32> {
        match self {
            Self::Partition { partition, .. } => Some(*partition),
            Self::Metadata | Self::Unreadable { .. } | Self::Unknown => None,
        }
    }
}

/// The name of the stream in a directory name such as `7-orders`.
fn stream_of(directory: &str) -> Option<&str> {
    directory.split_once('-').filter(|(number, _)| number.parse::<u64>().is_ok()).map(|(_, stream)| stream)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_has_the_name_of_its_stream_wherever_that_has_hyphens() {
        let check = |path: &str, expected: &str| assert_eq!(FoundLog::new(Path::new(path)).title(), expected);
        check("/data/streams/7-orders-2024-eu/3", "partition 3 of stream `orders-2024-eu`");
        check("/data/raft", "the metadata");
        check("/tmp/copy", "`/tmp/copy`");
        check("/tmp/my-copy/0", "`/tmp/my-copy/0`");
    }
}
