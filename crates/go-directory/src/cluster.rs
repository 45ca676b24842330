//! The streams and cursors in the data directories of one cluster.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use liftbridge_types::SettingOverrides;
use prost::Message;

use crate::encryption::GoKey;
use crate::error::GoError;
use crate::metadata::{self, Config, Metadata};
use crate::partition::{GoPartition, Reading};

const CURSORS: &str = "__cursors";
/// The new cluster has its own.
const ACTIVITY: &str = "__activity";

/// The data directories of one cluster.
#[derive(Debug)]
pub struct GoCluster {
    directories: Vec<PathBuf>,
    streams: BTreeMap<String, GoStream>,
}

/// A stream of a Go cluster.
#[derive(Clone, Debug, Default)]
pub struct GoStream {
    /// Its name.
    pub name: String,
    /// `None` if the metadata lacks the stream. The other fields then have their defaults.
    pub subject: Option<String>,
    /// Its load-balance group, or an empty text.
    pub group: String,
    /// The number of its partitions.
    pub partitions: u32,
    /// `None` = every server.
    pub replication_factor: Option<u32>,
    /// The settings that it was created with.
    pub settings: SettingOverrides,
}

/// A position that a client has stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GoCursor {
    /// The name of the cursor.
    pub cursor: String,
    /// The stream.
    pub stream: String,
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
}

impl GoCluster {
    /// Finds the streams.
    ///
    /// # Errors
    /// When a directory is not that of a Go server, or cannot be read.
    pub fn open(directories: &[PathBuf]) -> Result<Self, GoError> {
        let mut streams = BTreeMap::<String, GoStream>::new();
        for directory in directories {
            if !directory.join("liftbridge").is_file() || !directory.join("streams").is_dir() {
                return Err(GoError::NoDataDirectory(directory.clone()));
            }
            for name in folders(&directory.join("streams"))? {
                let numbers = folders(&directory.join("streams").join(&name))?;
                if let Some(highest) = numbers.iter().filter_map(|number| number.parse::<u16>().ok()).max() {
                    let unknown = GoStream { name: name.clone(), replication_factor: Some(1), ..GoStream::default() };
                    let stream = streams.entry(name).or_insert(unknown);
                    stream.partitions = stream.partitions.max(u32::from(highest) + 1);
                }
            }
        }
        let newest = directories.iter().map(|it| Metadata::read(it)).max_by_key(|it| it.index).unwrap_or_default();
        streams.extend(newest.streams.into_iter().map(|(name, stream)| (name, known(stream))));
        Ok(Self { directories: directories.to_vec(), streams })
    }

    /// The streams of users, by name.
    pub fn streams(&self) -> impl Iterator<Item = &GoStream> {
        self.streams.values().filter(|stream| ![CURSORS, ACTIVITY].contains(&stream.name.as_str()))
    }

    /// Reads every copy of a partition. Returns that of its last leader: the longest one with the newest leader epoch.
    ///
    /// # Errors
    /// When there is no copy, or one cannot be read.
    pub fn partition(&self, stream: &str, partition: u32) -> Result<GoPartition, GoError> {
        let places = self.directories.iter().map(|it| it.join(format!("streams/{stream}/{partition}")));
        let copies: Vec<_> = places.filter(|it| it.is_dir()).map(GoPartition::survey).collect::<Result<_, _>>()?;
        let best = copies.into_iter().max_by_key(|copy| (copy.last_epoch, copy.end, copy.faults.is_empty()));
        best.ok_or_else(|| GoError::NoPartition { stream: stream.to_owned(), partition })
    }

    /// The newest position of each cursor, and lines about those that could not be read.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn cursors(&self, key: Option<&GoKey>) -> Result<(Vec<GoCursor>, Vec<String>), GoError> {
        let (mut newest, mut notes, mut unreadable) = (BTreeMap::new(), Vec::new(), 0_u64);
        for number in 0..self.streams.get(CURSORS).map_or(0, |stream| stream.partitions) {
            let partition = match self.partition(CURSORS, number) {
                Err(GoError::NoPartition { .. }) => {
                    notes.push(format!("partition {number} of `{CURSORS}` is in none of the directories"));
                    continue;
                }
                other => other?,
            };
            let mut records = partition.batches(Reading { key: key.cloned(), ..Reading::default() })?;
            while let Some((record, _)) = records.next_record()? {
                match metadata::Cursor::decode(record.value) {
                    Ok(it) => drop(newest.insert((it.id, it.stream, it.partition), it.offset)),
                    Err(_) => unreadable += 1,
                }
            }
            notes.extend(partition.faults);
        }
        notes.extend((unreadable > 0).then(|| format!("{unreadable} messages of `{CURSORS}` cannot be read")));
        let cursor = |((cursor, stream, partition), offset)| GoCursor { cursor, stream, partition, offset };
        Ok((newest.into_iter().map(cursor).collect(), notes))
    }
}

impl GoStream {
    /// Its subject. Without metadata it is that of the newest message in partition 0, or else its name.
    pub fn subject_with(&self, first_partition: &GoPartition) -> String {
        let of_message = || String::from_utf8(first_partition.newest_subject.as_ref()?.to_vec()).ok();
        self.subject.clone().or_else(of_message).filter(|it| !it.is_empty()).unwrap_or_else(|| self.name.clone())
    }
}

fn known(stream: metadata::Stream) -> GoStream {
    let first = stream.partitions.first();
    GoStream {
        group: first.map(|partition| partition.group.clone()).unwrap_or_default(),
        partitions: u32::try_from(stream.partitions.len()).unwrap_or(u32::MAX).max(1),
        replication_factor: u32::try_from(first.map_or(1, |it| it.replication_factor)).ok().map(|count| count.max(1)),
        settings: stream.config.as_ref().map(Config::overrides).unwrap_or_default(),
        subject: Some(stream.subject),
        name: stream.name,
    }
}

fn folders(directory: &Path) -> Result<Vec<String>, GoError> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory).map_err(GoError::at(directory))? {
        let entry = entry.map_err(GoError::at(directory))?;
        names.extend(entry.file_name().into_string().ok().filter(|_| entry.path().is_dir()));
    }
    Ok(names)
}
