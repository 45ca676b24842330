//! The folder of an export. The name of each file has its partition and its first and last offset. A file gets that
//! name when it is durable, so the names say how far the export has come.
//!
//! Empty files say the rest by their names. Spark and Arrow pass over names that begin with `_`, and Polars over
//! empty files.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use liftbridge_types::Offset;

use crate::description::Description;
use crate::error::TableError;
use crate::options::{TableOptions, TimesOfDay};

const DESCRIPTION_OF_FORMAT_1: &str = "_export.json";
const UNFINISHED: &str = "_unfinished.tmp";
/// The time at which the stream was created follows. It guards a folder that has no Parquet file.
const STREAM_MARK: &str = "_stream-";
/// The options, for a folder that has no Parquet file. The prefix follows the first of these names.
const PREFIX_MARK: &str = "_column-prefix-";
const TEXT_TIMES_MARK: &str = "_times-of-day-text";
/// A partition follows, and how far it was read beyond its files.
const PASSED_MARK: &str = "_passed-";

#[derive(Debug)]
pub(crate) struct Folder {
    path: PathBuf,
    /// The folder itself. It is locked for as long as it is open.
    handle: File,
    description: Description,
    is_new: bool,
    contents: Contents,
}

/// What the names in a folder say.
#[derive(Debug, Default)]
struct Contents {
    /// The newest file of each partition.
    last_files: BTreeMap<u32, FileName>,
    passed: BTreeMap<u32, Offset>,
    stream_mark: Option<String>,
    options: TableOptions,
}

impl Folder {
    pub(crate) fn open(
        path: &Path,
        stream: &str,
        created: Option<i64>,
        options: &TableOptions,
    ) -> Result<Self, TableError> {
        let made = fs::create_dir_all(path).and_then(|()| liftbridge_directories::sync_path_to(path));
        let handle = made.and_then(|()| File::open(path)).map_err(TableError::at(path))?;
        handle.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => TableError::Locked(path.to_owned()),
            TryLockError::Error(error) => TableError::at(path)(error),
        })?;
        let contents = Contents::of(path).map_err(TableError::at(path))?;
        let other = |other: String| Err(TableError::OtherExport { folder: path.to_owned(), other });
        let stream_mark = format!("{STREAM_MARK}{}", created.unwrap_or_default());
        let found = contents.newest_description(path)?;
        let is_new = found.is_none() && contents.stream_mark.is_none();
        let description = match found {
            Some(found) if found.stream != stream => return other(format!("stream `{}`", found.stream)),
            Some(found) if found.created != created => {
                return other(format!("an earlier stream `{}`, or of another cluster's", found.stream));
            }
            Some(found) => found,
            None if !contents.last_files.is_empty() => {
                return other(format!("an unknown stream, because `{DESCRIPTION_OF_FORMAT_1}` is missing"));
            }
            None if contents.stream_mark.as_ref().is_some_and(|mark| *mark != stream_mark) => {
                return other("another stream".to_owned());
            }
            None => Description::new(stream, created, &contents.options.or(options)),
        };
        if !description.agrees_with(options) {
            return other("this stream with other options".to_owned());
        }
        let mut folder = Self { path: path.to_owned(), handle, description, is_new, contents };
        folder.remove(UNFINISHED)?;
        folder.mark(&stream_mark)?;
        if let Some(prefix) = &options.column_prefix {
            folder.mark(&format!("{PREFIX_MARK}{prefix}"))?;
        }
        if options.times_of_day == Some(TimesOfDay::Text) {
            folder.mark(TEXT_TIMES_MARK)?;
        }
        for (partition, end) in std::mem::take(&mut folder.description.passed) {
            folder.pass(partition, Offset::new(end))?;
        }
        Ok(folder)
    }

    pub(crate) fn description(&self) -> &Description {
        &self.description
    }

    pub(crate) fn is_new(&self) -> bool {
        self.is_new
    }

    pub(crate) fn has_files(&self) -> bool {
        !self.contents.last_files.is_empty()
    }

    pub(crate) fn end_of(&self, partition: u32) -> Option<Offset> {
        let written = self.contents.last_files.get(&partition).map(|name| name.last.next());
        written.max(self.contents.passed.get(&partition).copied())
    }

    pub(crate) fn pass(&mut self, partition: u32, end: Offset) -> Result<(), TableError> {
        if self.end_of(partition).unwrap_or_default() >= end {
            return Ok(());
        }
        let name = |end: Offset| format!("{PASSED_MARK}{partition}-{}", end.get());
        self.mark(&name(end))?;
        self.contents.passed.insert(partition, end).map_or(Ok(()), |before| self.remove(&name(before)))
    }

    /// Where a file is written.
    pub(crate) fn unfinished(&self) -> PathBuf {
        self.path.join(UNFINISHED)
    }

    /// Gives the written file its name. `description` is the one in its footer.
    pub(crate) fn keep(&mut self, name: FileName, description: Description) -> Result<PathBuf, TableError> {
        let path = self.path.join(name.text());
        fs::rename(self.unfinished(), &path).and_then(|()| self.handle.sync_all()).map_err(TableError::at(&path))?;
        self.contents.last_files.insert(name.partition, name);
        self.description = description;
        self.remove(DESCRIPTION_OF_FORMAT_1)?;
        Ok(path)
    }

    fn mark(&self, name: &str) -> Result<(), TableError> {
        let path = self.path.join(name);
        File::create(&path).and_then(|_| self.handle.sync_all()).map_err(TableError::at(&path))
    }

    fn remove(&self, name: &str) -> Result<(), TableError> {
        let path = self.path.join(name);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(TableError::at(&path)(error)),
            _ => Ok(()),
        }
    }
}

impl Contents {
    fn of(folder: &Path) -> io::Result<Self> {
        let mut contents = Self::default();
        for entry in fs::read_dir(folder)? {
            let name = entry?.file_name().to_string_lossy().into_owned();
            if let Some(file) = FileName::parse(&name) {
                let newest = contents.last_files.entry(file.partition).or_insert(file);
                *newest = std::cmp::max_by_key(*newest, file, |it| it.last);
            } else if let Some((partition, end)) = name.strip_prefix(PASSED_MARK).and_then(|rest| rest.split_once('-'))
                && let Ok(partition) = partition.parse()
                && let Ok(end) = end.parse()
            {
                let passed = contents.passed.entry(partition).or_default();
                *passed = Offset::new(end).max(*passed);
            } else if let Some(prefix) = name.strip_prefix(PREFIX_MARK) {
                contents.options.column_prefix = Some(prefix.to_owned());
            } else if name == TEXT_TIMES_MARK {
                contents.options.times_of_day = Some(TimesOfDay::Text);
            } else if name.starts_with(STREAM_MARK) {
                contents.stream_mark = Some(name);
            }
        }
        Ok(contents)
    }

    fn newest_description(&self, folder: &Path) -> Result<Option<Description>, TableError> {
        let mut newest = Description::of_format_1(&folder.join(DESCRIPTION_OF_FORMAT_1))?;
        for name in self.last_files.values() {
            let own = Description::in_footer(&folder.join(name.text()))?;
            newest = newest.into_iter().chain(own).max_by_key(|description| description.sequence);
        }
        Ok(newest)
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
    fn text(self) -> String {
        format!("{:05}-{:020}-{:020}.parquet", self.partition, self.first.get(), self.last.get())
    }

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
