//! Finds the logs in a data directory, their names, and whether a server is using them.

use std::fs::{self, DirEntry};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use liftbridge_client::PartitionId;
use liftbridge_commitlog::{
    CommitLog, DirectoryLock, DiskVolume, Rehearsal, Storage, Volume, has_go_metadata, is_foreign_log, paths_to,
};

use crate::commands::log::journal;
use crate::failure::Failure;
use crate::values;

/// The number of directory levels from a partition up to the data directory: `DATA/streams/7-orders/0` is three
/// levels below `DATA`.
const LEVELS: usize = 4;

/// The directory of the metadata log, beside those of the partitions. The log has the same format.
const METADATA: &str = "raft";

/// Which logs to look into.
#[derive(Debug, clap::Args)]
pub(super) struct DirectoryArgument {
    /// A server's data directory, or the directory of a stream or a partition in it, such as DATA/streams/7-orders/0.
    pub(super) directory: PathBuf,
    /// Only partitions of this stream.
    #[arg(long, value_name = "STREAM")]
    stream: Option<String>,
}

/// Which partitions of them.
#[derive(Debug, clap::Args)]
pub(super) struct PartitionArgument {
    /// Only partitions with this number.
    #[arg(long, value_parser = values::partition, value_name = "NUMBER")]
    partition: Option<PartitionId>,
}

/// A log that was found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FoundLog {
    pub(super) directory: PathBuf,
    pub(super) name: LogName,
}

/// The name by which users know a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LogName {
    Partition {
        stream: String,
        partition: u32,
    },
    Metadata,
    /// A directory that cannot be read and may contain partitions. If its name contains the name of a stream, that
    /// is `stream`.
    Unreadable {
        stream: Option<String>,
    },
    /// A partition that was copied out of its data directory.
    Unknown,
}

impl DirectoryArgument {
    /// Finds the logs of partitions. Returns an error if there are none.
    pub(super) fn partitions(&self, partition: Option<&PartitionArgument>) -> Result<Vec<FoundLog>, Failure> {
        let mut logs = self.logs(partition)?;
        if !self.is_one_log()? {
            logs.retain(|log| log.name != LogName::Metadata);
        }
        self.not_empty(logs)
    }

    /// Finds the logs of partitions, and the metadata log if there is one.
    pub(super) fn logs(&self, partition: Option<&PartitionArgument>) -> Result<Vec<FoundLog>, Failure> {
        // If the directory cannot be read, the code below reports that.
        if has_go_metadata(&DiskVolume::new(&self.directory)).unwrap_or(false) {
            return Err(foreign(&self.directory));
        }
        let mut found = Vec::new();
        find_logs(&self.directory, LEVELS, &mut found)?;
        let partition = partition.and_then(|argument| argument.partition);
        let is_wanted = |log: &FoundLog| match &log.name {
            LogName::Partition { stream, partition: number } => {
                self.stream.as_ref().is_none_or(|wanted| wanted == stream)
                    && partition.is_none_or(|wanted| wanted.get() == *number)
            }
            LogName::Unreadable { stream } => {
                self.stream.is_none() || stream.is_none() || self.stream.as_ref() == stream.as_ref()
            }
            LogName::Metadata | LogName::Unknown => self.stream.is_none() && partition.is_none(),
        };
        let had_some = !found.is_empty();
        found.retain(is_wanted);
        if had_some && found.is_empty() {
            let reason = "it has no such partition; `log stats` shows the names of its streams".to_owned();
            return Err(Failure::BadInput { place: self.directory.display().to_string(), reason });
        }
        self.not_empty(found)
    }

    /// Whether the directory is itself a log, and does not contain several logs.
    pub(super) fn is_one_log(&self) -> Result<bool, Failure> {
        Ok(CommitLog::is_in(&*storage(&self.directory)?)?)
    }

    fn not_empty(&self, logs: Vec<FoundLog>) -> Result<Vec<FoundLog>, Failure> {
        if logs.is_empty() { Err(Failure::NoLogFiles { path: self.directory.clone() }) } else { Ok(logs) }
    }
}

impl FoundLog {
    fn new(directory: &Path) -> Self {
        Self { directory: directory.to_owned(), name: LogName::of(directory) }
    }

    /// A directory that cannot be read. The command that opens it later reports the reason.
    fn unreadable(directory: &Path) -> Self {
        let found = Self::new(directory);
        if found.name != LogName::Unknown {
            return found;
        }
        let stream = directory.file_name().and_then(|name| stream_of(name.to_str()?)).map(str::to_owned);
        Self { name: LogName::Unreadable { stream }, ..found }
    }

    /// The name of the log in a sentence.
    pub(super) fn title(&self) -> String {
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

    pub(super) fn stream(&self) -> Option<&str> {
        match self {
            Self::Partition { stream, .. } => Some(stream),
            Self::Unreadable { stream } => stream.as_deref(),
            Self::Metadata | Self::Unknown => None,
        }
    }

    pub(super) fn partition(&self) -> Option<u32> {
        match self {
            Self::Partition { partition, .. } => Some(*partition),
            Self::Metadata | Self::Unreadable { .. } | Self::Unknown => None,
        }
    }

    /// The first two cells of the log's row in a table.
    pub(super) fn cells(&self) -> [String; 2] {
        match self {
            Self::Partition { stream, partition } => [stream.clone(), partition.to_string()],
            Self::Metadata => ["(metadata)".to_owned(), "-".to_owned()],
            Self::Unreadable { stream } => [stream.clone().unwrap_or_else(|| "-".to_owned()), "?".to_owned()],
            Self::Unknown => ["-".to_owned(), "-".to_owned()],
        }
    }
}

/// The name of the stream in a directory name such as `7-orders`.
fn stream_of(directory: &str) -> Option<&str> {
    directory.split_once('-').filter(|(number, _)| number.parse::<u64>().is_ok()).map(|(_, stream)| stream)
}

/// Finds out what a server would do when it opens the log in `path`.
///
/// Returns an error if opening would empty a log file whose bytes no crash can have left. The file may be the only
/// copy of another program's data.
pub(super) fn rehearse(path: &Path) -> Result<Rehearsal, Failure> {
    let storage = storage(path)?;
    if !CommitLog::is_in(&*storage)? {
        return Err(Failure::NoLogFiles { path: path.to_owned() });
    }
    // While a server runs, the files show everything, and its journal may be older than they are.
    let storage = if is_in_use(path) { storage } else { journal::with_entries(path, storage)? };
    let rehearsal = Rehearsal::of(&storage)?;
    let Some(file) = rehearsal.foreign_file() else { return Ok(rehearsal) };
    let reason = "this is no log file of a Liftbridge server, or all of it is damaged: nothing in it can be read, and nothing was \
                  changed. Move it to another directory if the rest is to be looked at";
    Err(Failure::BadInput { place: path.join(&file.name).display().to_string(), reason: reason.to_owned() })
}

/// The error for a directory that belongs to another program.
fn foreign(path: &Path) -> Failure {
    let reason = "this belongs to a Liftbridge server written in Go, or to Kafka, whose files these commands cannot read; nothing in it \
                  was changed";
    Failure::BadInput { place: path.display().to_string(), reason: reason.to_owned() }
}

/// Opens a directory, which must exist.
pub(super) fn storage(path: &Path) -> Result<Arc<dyn Storage>, Failure> {
    match fs::read_dir(path) {
        Ok(_) => Ok(DiskVolume::new(path).directory("")),
        Err(source) => Err(Failure::ReadFile { path: path.to_owned(), source }),
    }
}

/// Whether a server is using the data directory that contains `path`. If that cannot be determined, the answer is
/// no.
pub(super) fn is_in_use(path: &Path) -> bool {
    above(path).iter().any(|directory| DirectoryLock::is_held(directory).unwrap_or(false))
}

/// Locks the data directory that contains `path`. `None` if it is in no data directory, for example because it is a
/// copy. If `path` is a link into another data directory, opening the log checks whether a server is using that one.
pub(super) fn lock(path: &Path) -> Result<Option<DirectoryLock>, Failure> {
    let data = above(path).into_iter().find(|directory| DirectoryLock::is_asked_for(directory));
    Ok(data.map(|directory| DirectoryLock::acquire(&directory)).transpose()?)
}

fn above(path: &Path) -> Vec<PathBuf> {
    paths_to(path).iter().flat_map(|path| path.ancestors().take(LEVELS)).map(Path::to_owned).collect()
}

/// Adds `path` if it contains a log. Otherwise adds the directories in it that contain a log or cannot be read,
/// ordered by their numbers.
fn find_logs(path: &Path, levels: usize, found: &mut Vec<FoundLog>) -> Result<(), Failure> {
    let storage = storage(path)?;
    if CommitLog::is_in(&*storage)? {
        if is_foreign_log(&*storage)? {
            return Err(foreign(path));
        }
        found.push(FoundLog::new(path));
        return Ok(());
    }
    let unreadable = |source| Failure::ReadFile { path: path.to_owned(), source };
    let mut directories = Vec::new();
    for entry in fs::read_dir(path).map_err(unreadable)? {
        let entry = entry.map_err(unreadable)?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if levels > 0 && may_have_logs(&name) && may_be_directory(&entry) {
            let number = name.split('-').next().and_then(|digits| digits.parse::<u64>().ok());
            directories.push((number, name, entry.path()));
        }
    }
    directories.sort();
    for (_, _, directory) in &directories {
        match find_logs(directory, levels - 1, found) {
            // A server may remove directories at any time.
            Err(Failure::ReadFile { .. } | Failure::Log(_)) if is_gone(directory) => {}
            Err(Failure::ReadFile { .. } | Failure::Log(_)) => found.push(FoundLog::unreadable(directory)),
            searched => searched?,
        }
    }
    Ok(())
}

/// Whether a directory with this name may contain logs. Partitions that are being deleted are skipped, and so is
/// `lost+found`, which some file systems create.
fn may_have_logs(name: &str) -> bool {
    !name.starts_with("deleted-") && name != "lost+found"
}

/// Whether the entry is a directory, or a link whose target may be missing only temporarily, for example because its
/// disk is not mounted.
fn may_be_directory(entry: &DirEntry) -> bool {
    match fs::metadata(entry.path()) {
        Ok(found) => found.is_dir(),
        Err(_) => entry.file_type().is_ok_and(|kind| !kind.is_file()),
    }
}

fn is_gone(path: &Path) -> bool {
    fs::symlink_metadata(path).is_err_and(|error| error.kind() == io::ErrorKind::NotFound)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partitions_are_found_from_above_in_the_order_of_their_numbers_and_nothing_else_is() {
        let data = tempfile::tempdir().unwrap();
        let begun = ["streams/7-orders/10", "streams/7-orders/2", "streams/12-a/0", "raft", "streams/deleted-3-old/0"];
        for path in begun {
            fs::create_dir_all(data.path().join(path)).unwrap();
            fs::write(data.path().join(path).join("00000000000000000000.log"), "").unwrap();
        }
        fs::create_dir_all(data.path().join("streams/8-empty/0")).unwrap();
        let argument = |path: &str, stream: Option<&str>| DirectoryArgument {
            directory: data.path().join(path),
            stream: stream.map(str::to_owned),
        };
        let found = |path: &str| argument(path, None).partitions(None);
        let logs = |paths: &[&str]| paths.iter().map(|path| FoundLog::new(&data.path().join(path))).collect::<Vec<_>>();
        let all = logs(&["streams/7-orders/2", "streams/7-orders/10", "streams/12-a/0"]);
        assert_eq!(found("").unwrap(), all);
        assert_eq!(found("streams/7-orders").unwrap(), all[..2]);
        assert_eq!(found("streams/12-a/0").unwrap(), all[2..]);
        assert!(matches!(found("streams/8-empty"), Err(Failure::NoLogFiles { .. })));

        let with_metadata = argument("", None).logs(None).unwrap();
        assert_eq!((with_metadata.len(), &with_metadata[0].name), (4, &LogName::Metadata));
        assert_eq!(argument("", Some("orders")).logs(None).unwrap(), all[..2]);
        let tenth = PartitionArgument { partition: PartitionId::new(10) };
        assert_eq!(argument("", None).logs(Some(&tenth)).unwrap(), all[1..2]);
        assert!(matches!(argument("", Some("order")).logs(None), Err(Failure::BadInput { .. })));
    }

    #[test]
    fn a_directory_that_cannot_be_read_hides_no_other() {
        use std::os::unix::fs::{PermissionsExt, symlink};

        let data = tempfile::tempdir().unwrap();
        for path in ["streams/1-a/0", "streams/2-b/0", "streams/4-d/0", "lost+found/0"] {
            fs::create_dir_all(data.path().join(path)).unwrap();
            fs::write(data.path().join(path).join("00000000000000000000.log"), "").unwrap();
        }
        let unmounted = data.path().join("no such disk");
        fs::create_dir(data.path().join("streams/3-c")).unwrap();
        symlink(&unmounted, data.path().join("streams/3-c/0")).unwrap();
        symlink(&unmounted, data.path().join("streams/5-e")).unwrap();
        // If the test runs as root, the permissions do not keep it from reading the directory.
        let locked = data.path().join("streams/2-b/0");
        fs::set_permissions(&locked, fs::Permissions::from_mode(0o000)).unwrap();

        let found = |stream: Option<&str>| {
            let argument = DirectoryArgument { directory: data.path().to_owned(), stream: stream.map(str::to_owned) };
            let logs = argument.partitions(None).unwrap();
            logs.iter().map(|log| log.name.cells().join("/")).collect::<Vec<_>>()
        };
        assert_eq!(found(None), ["a/0", "b/0", "c/0", "d/0", "e/?"]);
        assert_eq!([found(Some("c")), found(Some("e"))], [["c/0"], ["e/?"]]);
        fs::set_permissions(&locked, fs::Permissions::from_mode(0o700)).unwrap();
    }

    #[test]
    fn a_partition_on_another_disk_belongs_to_the_data_directory_that_links_to_it() {
        let (data, disk) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let partition = data.path().join("streams/7-orders/0");
        fs::create_dir_all(partition.parent().unwrap()).unwrap();
        std::os::unix::fs::symlink(disk.path(), &partition).unwrap();
        fs::write(partition.join("00000000000000000000.log"), "").unwrap();
        let argument = DirectoryArgument { directory: data.path().to_owned(), stream: None };
        let found = argument.partitions(None).unwrap();
        assert_eq!(found[0].title(), "partition 0 of stream `orders`");

        let server = DirectoryLock::acquire(data.path()).unwrap();
        assert!(is_in_use(&partition));
        assert!(matches!(lock(&partition), Err(Failure::Lock(_))));
        drop(server);
        assert!(!is_in_use(&partition));
        assert!(lock(&partition).unwrap().is_some());
    }

    #[test]
    fn a_log_has_the_name_of_its_stream_wherever_that_has_hyphens() {
        let check = |path: &str, expected: &str| assert_eq!(FoundLog::new(Path::new(path)).title(), expected);
        check("/data/streams/7-orders-2024-eu/3", "partition 3 of stream `orders-2024-eu`");
        check("/data/raft", "the metadata");
        check("/tmp/copy", "`/tmp/copy`");
        check("/tmp/my-copy/0", "`/tmp/my-copy/0`");
    }
}
