//! The lines of the input whose messages were not acknowledged, so that the user can publish exactly these again.

use std::fmt;
use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use crate::failure::{self, Failure};
use crate::output::note;

/// The most ranges of lines that are printed on the terminal. The file has all of them.
const RANGES_MAX: usize = 20;

/// The lines without an ack, in the order of the input.
#[derive(Debug, Default)]
pub(crate) struct Unacknowledged {
    may_be_stored: Lines,
    not_stored: Lines,
    list: Option<List>,
}

/// The file that the user asked for.
#[derive(Debug)]
struct List {
    path: PathBuf,
    file: BufWriter<File>,
    error: Option<io::Error>,
}

impl Unacknowledged {
    /// No lines yet. If the file cannot be written, or if it is the `input`, the error comes before anything is sent.
    pub(super) fn begin(path: Option<PathBuf>, input: Option<&Path>) -> Result<Self, Failure> {
        let Some(path) = path else { return Ok(Self::default()) };
        let whole = |path: &Path| path.canonicalize().ok();
        if input.is_some_and(|input| whole(input).is_some_and(|input| whole(&path) == Some(input))) {
            let reason = "this is the file that is published: give another one".to_owned();
            return Err(Failure::BadInput { place: "--unacknowledged".to_owned(), reason });
        }
        match File::create(&path) {
            Ok(file) => {
                let list = List { path, file: BufWriter::new(file), error: None };
                Ok(Self { list: Some(list), ..Self::default() })
            }
            Err(source) => Err(Failure::WriteFile { path, source }),
        }
    }

    /// Adds the line of a message without an ack.
    pub(super) fn add(&mut self, line: u64, may_be_stored: bool) {
        let (lines, state) = match may_be_stored {
            true => (&mut self.may_be_stored, "may be stored"),
            false => (&mut self.not_stored, "not stored"),
        };
        lines.add(line);
        if let Some(list) = &mut self.list
            && list.error.is_none()
        {
            list.error = writeln!(list.file, "{line}\t{state}").err();
        }
    }

    /// Prints the lines on standard error. `last_sent` is the last line whose message was sent, if some were not
    /// sent at all.
    pub(super) fn tell(&mut self, last_sent: Option<u64>) {
        if self.may_be_stored.count > 0 {
            note!("may have been stored, and were not sent again: {}", self.may_be_stored);
        }
        if self.not_stored.count > 0 {
            note!("not stored: {}", self.not_stored);
        }
        if let Some(line) = last_sent {
            note!("not sent: everything behind line {line}");
        }
        let Some(mut list) = self.list.take() else { return };
        let flushed = list.file.flush();
        if let Err(source) = list.error.map_or(flushed, Err) {
            failure::tell(&Failure::WriteFile { path: list.path, source });
        }
    }
}

/// Lines in ascending order. Only the first ranges are kept.
#[derive(Debug, Default)]
struct Lines {
    count: u64,
    ranges: Vec<RangeInclusive<u64>>,
    /// The number of lines outside of these ranges.
    left_out: u64,
}

impl Lines {
    fn add(&mut self, line: u64) {
        self.count += 1;
        if let Some(last) = self.ranges.last_mut().filter(|last| *last.end() + 1 == line) {
            *last = *last.start()..=line;
        } else if self.ranges.len() < RANGES_MAX {
            self.ranges.push(line..=line);
        } else {
            self.left_out += 1;
        }
    }
}

impl fmt::Display for Lines {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.count == 1 { "line " } else { "lines " })?;
        for (position, range) in self.ranges.iter().enumerate() {
            let separator = if position == 0 { "" } else { ", " };
            match range.start() == range.end() {
                true => write!(f, "{separator}{}", range.start())?,
                false => write!(f, "{separator}{}-{}", range.start(), range.end())?,
            }
        }
        match self.left_out {
            0 => Ok(()),
            count => write!(f, " and {count} more, which --unacknowledged FILE lists"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(lines: impl IntoIterator<Item = u64>, expected: &str) {
        let mut found = Lines::default();
        lines.into_iter().for_each(|line| found.add(line));
        assert_eq!(found.to_string(), expected);
    }

    #[test]
    fn lines_in_a_row_are_named_as_a_range() {
        check([7], "line 7");
        check((1204..=1318).chain([1320]), "lines 1204-1318, 1320");
        check([1, 2, 4, 5], "lines 1-2, 4-5");
    }

    #[test]
    fn the_terminal_gets_a_bounded_number_of_ranges() {
        let expected = (0..20).map(|range| (range * 2).to_string()).collect::<Vec<_>>().join(", ");
        let rest = " and 3 more, which --unacknowledged FILE lists";
        check((0..20).map(|range| range * 2).chain([50, 51, 53]), &format!("lines {expected}{rest}"));
    }

    #[test]
    fn the_published_file_is_not_overwritten() {
        let directory = tempfile::tempdir().unwrap();
        let (input, link) = (directory.path().join("orders"), directory.path().join("link"));
        std::fs::write(&input, "an order").unwrap();
        std::os::unix::fs::symlink(&input, &link).unwrap();
        for path in [&input, &link] {
            assert!(Unacknowledged::begin(Some(path.clone()), Some(&input)).is_err());
        }
        assert_eq!(std::fs::read_to_string(&input).unwrap(), "an order");
    }

    #[test]
    fn the_file_has_every_line_and_what_is_known_of_it() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("rest");
        let mut lines = Unacknowledged::begin(Some(path.clone()), None).unwrap();
        lines.add(3, true);
        lines.add(5, false);
        lines.tell(None);
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "3\tmay be stored\n5\tnot stored\n");
        let unwritable = Unacknowledged::begin(Some(directory.path().to_owned()), None);
        assert!(matches!(unwritable, Err(Failure::WriteFile { .. })));
    }
}
