//! The folder of an export. The name of each file has its partition and its first and last offset. A file gets that
//! name when it is durable, so the names say how far the export has come.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, TryLockError};
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use liftbridge_schemas::DataField;
use liftbridge_types::Offset;
use serde::{Deserialize, Serialize};

use crate::error::TableError;
use crate::table::Source;

/// Spark and Arrow pass over files whose names begin with `_`.
const DESCRIPTION: &str = "_export.json";
const UNFINISHED: &str = "_unfinished.tmp";
const NEW_DESCRIPTION: &str = "_export.tmp";
const FORMAT: u32 = 1;

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Description {
    format: u32,
    stream: String,
    /// In nanoseconds. It tells the stream from an earlier one of its name.
    created: Option<i64>,
    columns: Vec<DataField>,
    /// The columns with an integer that a double would round.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    large_integers: BTreeSet<String>,
    /// How far a partition was read, where that is beyond its files.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    passed: BTreeMap<u32, u64>,
}

#[derive(Debug)]
pub(crate) struct Folder {
    path: PathBuf,
    /// The folder itself. It is locked for as long as it is open.
    handle: File,
    description: Description,
    is_new: bool,
    /// The offset after the last file of each partition.
    ends: BTreeMap<u32, Offset>,
}

impl Folder {
    pub(crate) fn open(path: &Path, source: &Source<'_>) -> Result<Self, TableError> {
        let handle = fs::create_dir_all(path).and_then(|()| File::open(path)).map_err(TableError::at(path))?;
        handle.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => TableError::Locked(path.to_owned()),
            TryLockError::Error(error) => TableError::at(path)(error),
        })?;
        let ends = find_ends(path).map_err(TableError::at(path))?;
        let other = |other: String| Err(TableError::OtherExport { folder: path.to_owned(), other });
        let created = source.created_at.map(liftbridge_types::Timestamp::as_nanos);
        let found = read_description(&path.join(DESCRIPTION))?;
        let is_new = found.is_none();
        let description = match found {
            Some(found) if found.stream != source.stream => return other(format!("stream `{}`", found.stream)),
            Some(found) if found.created != created => {
                return other(format!("an earlier stream `{}`, or of another cluster's", found.stream));
            }
            Some(found) => found,
            None if ends.is_empty() => Description {
                format: FORMAT,
                stream: source.stream.to_owned(),
                created,
                columns: Vec::new(),
                large_integers: BTreeSet::new(),
                passed: BTreeMap::new(),
            },
            None => return other(format!("an unknown stream, because `{DESCRIPTION}` is missing")),
        };
        let folder = Self { path: path.to_owned(), handle, description, is_new, ends };
        if is_new {
            folder.describe()?;
        }
        match fs::remove_file(folder.unfinished()) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(TableError::at(&folder.unfinished())(error)),
            _ => Ok(folder),
        }
    }

    pub(crate) fn columns(&self) -> &[DataField] {
        &self.description.columns
    }

    pub(crate) fn large_integers(&self) -> &BTreeSet<String> {
        &self.description.large_integers
    }

    pub(crate) fn is_new(&self) -> bool {
        self.is_new
    }

    pub(crate) fn has_files(&self) -> bool {
        !self.ends.is_empty()
    }

    pub(crate) fn end_of(&self, partition: u32) -> Option<Offset> {
        self.ends.get(&partition).copied().max(self.description.passed.get(&partition).copied().map(Offset::new))
    }

    pub(crate) fn pass(&mut self, partition: u32, end: Offset) -> Result<(), TableError> {
        if self.end_of(partition).unwrap_or_default() >= end {
            return Ok(());
        }
        self.description.passed.insert(partition, end.get());
        self.describe()
    }

    /// Where a file is written.
    pub(crate) fn unfinished(&self) -> PathBuf {
        self.path.join(UNFINISHED)
    }

    /// Gives the written file its name. Its columns are stored first, so that later files keep them.
    pub(crate) fn keep(
        &mut self,
        name: FileName,
        columns: Vec<DataField>,
        large_integers: &BTreeSet<String>,
    ) -> Result<PathBuf, TableError> {
        if columns != self.columns() || large_integers != self.large_integers() {
            (self.description.columns, self.description.large_integers) = (columns, large_integers.clone());
            self.describe()?;
        }
        let FileName { partition, first, last } = name;
        let path =
            self.rename(&self.unfinished(), &format!("{partition:05}-{:020}-{:020}.parquet", first.get(), last.get()))?;
        self.ends.insert(partition, last.next());
        Ok(path)
    }

    fn describe(&self) -> Result<(), TableError> {
        let new = self.path.join(NEW_DESCRIPTION);
        let text = serde_json::to_vec(&self.description).map_err(TableError::at(&new))?;
        let written = File::create(&new).and_then(|mut file| file.write_all(&text).and_then(|()| file.sync_all()));
        written.map_err(TableError::at(&new))?;
        self.rename(&new, DESCRIPTION).map(drop)
    }

    fn rename(&self, from: &Path, name: &str) -> Result<PathBuf, TableError> {
        let to = self.path.join(name);
        fs::rename(from, &to).and_then(|()| self.handle.sync_all()).map_err(TableError::at(&to))?;
        Ok(to)
    }
}

/// What the name of a file says.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FileName {
    pub(crate) partition: u32,
    pub(crate) first: Offset,
    pub(crate) last: Offset,
}

impl FileName {
    fn parse(name: &str) -> Option<Self> {
        let [partition, first, last] = Vec::from_iter(name.strip_suffix(".parquet")?.split('-'))[..] else {
            return None;
        };
        let offset = |text: &str| text.parse().ok().filter(|_| text.len() == 20).map(Offset::new);
        Some(Self {
            partition: partition.parse().ok()?,
            first: offset(first)?,
            last: offset(last).filter(|it| *it < Offset::MAX)?,
        })
    }
}

fn find_ends(folder: &Path) -> std::io::Result<BTreeMap<u32, Offset>> {
    let mut ends = BTreeMap::<u32, Offset>::new();
    for entry in fs::read_dir(folder)? {
        if let Some(name) = entry?.file_name().to_str().and_then(FileName::parse) {
            let end = ends.entry(name.partition).or_default();
            *end = name.last.next().max(*end);
        }
    }
    Ok(ends)
}

fn read_description(path: &Path) -> Result<Option<Description>, TableError> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        read => read.map_err(TableError::at(path))?,
    };
    let unreadable = |reason: String| TableError::Unreadable { path: path.to_owned(), reason };
    let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes);
    match serde_json::from_slice::<Description>(text).map_err(|error| unreadable(error.to_string()))? {
        found @ Description { format: FORMAT, .. } => Ok(Some(found)),
        Description { format, .. } => Err(unreadable(format!("it has format {format}"))),
    }
}
