//! What each format does for the parser: it reads one row from the start of some bytes.

use liftbridge_types::Header;

use crate::bad_row::{Fault, Reach};
use crate::csv::TypeReport;

/// The bytes that are not read yet, or their beginning.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Input<'a> {
    pub(crate) bytes: &'a [u8],
    /// Whether the body ends after them.
    pub(crate) is_last: bool,
}

/// A row while it is being built. It is empty before each step.
#[derive(Debug, Default)]
pub(crate) struct Draft {
    /// The key, if the format has found it.
    pub(crate) key: Vec<u8>,
    pub(crate) has_key: bool,
    pub(crate) value: Vec<u8>,
    /// Whether the sender has given the value as text or bytes, in a format that usually makes JSON.
    pub(crate) is_bytes: bool,
    /// The time that the row has beside its value, in nanoseconds since 1970.
    pub(crate) timestamp: Option<i64>,
    pub(crate) headers: Vec<Header>,
    pub(crate) partition: Option<u32>,
}

impl Draft {
    pub(crate) fn clear(&mut self) {
        self.key.clear();
        self.value.clear();
        self.headers.clear();
        (self.has_key, self.is_bytes, self.timestamp, self.partition) = (false, false, None, None);
    }

    pub(crate) fn set_key(&mut self, key: &[u8]) {
        self.key.clear();
        self.key.extend_from_slice(key);
        self.has_key = true;
    }
}

/// What a format found at the start of its input. Positions count from there.
///
/// Invariant: except for `Short`, more input would not have changed the step.
#[derive(Debug)]
pub(crate) enum Step {
    /// The draft holds a row.
    Row { at: usize, used: usize },
    /// A row is bad.
    Bad { fault: Fault, at: usize, used: usize, reach: Reach },
    /// These bytes are no row, such as a header or an empty line.
    Passed(usize),
    /// The format needs more input. If there is none, it is done.
    Short,
}

impl Step {
    /// A row of `used` bytes that is good or bad.
    pub(crate) fn row(built: Result<(), Fault>, used: usize) -> Self {
        built.map_or_else(|fault| Self::Bad { fault, at: 0, used, reach: Reach::Row }, |()| Self::Row { at: 0, used })
    }

    /// A fault after which no further row can be found.
    pub(crate) fn fatal(fault: Fault, at: usize) -> Self {
        Self::Bad { fault, at, used: 0, reach: Reach::Rest }
    }
}

/// The rules of one format.
pub(crate) trait Syntax: Send + Sync {
    /// Reads from the start of `input`. After `Short`, the next call gets the same bytes and more.
    fn step(&mut self, input: Input<'_>, draft: &mut Draft) -> Step;

    /// How much input one step may need. A row can be larger than its message, for example with escapes.
    fn input_bytes_max(&self, message_bytes_max: usize) -> usize {
        message_bytes_max.saturating_mul(4).max(64 * 1024)
    }

    /// The step for input that is `Short` although it has [`Syntax::input_bytes_max`].
    fn too_long(&self, _input: &[u8], message_bytes_max: usize) -> Step {
        Step::fatal(too_long(message_bytes_max), 0)
    }

    /// From now on, the format does not wait for later rows to judge the first ones.
    fn hurry(&mut self) {}

    /// The types of the columns so far, for a format that has to guess them.
    fn type_report(&self) -> Option<TypeReport> {
        None
    }

    /// How often the header row came again.
    fn repeated_header_count(&self) -> u64 {
        0
    }

    /// How many cells of an export have kept what looks like a mark.
    fn kept_mark_count(&self) -> u64 {
        0
    }

    /// The decimal sign of CSV, if it is known.
    fn decimal_sign(&self) -> Option<u8> {
        None
    }

    /// The names of the columns, for a format that has a header row.
    fn columns(&self) -> Option<&[String]> {
        None
    }
}

/// The fault of a row whose end was not found.
pub(crate) fn too_long(message_bytes_max: usize) -> Fault {
    Fault::new(format!("the row is larger than a message may be, {message_bytes_max} bytes"))
}

/// The fault of text that is not UTF-8 at this byte of its row, counted from 0.
pub(crate) fn not_utf8(position: usize) -> Fault {
    let byte = position + 1;
    Fault::new(format!("not UTF-8 at byte {byte}: name the character set with `charset=` in `Content-Type`"))
}

/// The first line without its LF or CR LF, and its length with them. `None` if there is no complete line.
pub(crate) fn first_line(input: Input<'_>) -> Option<(&[u8], usize)> {
    match memchr::memchr(b'\n', input.bytes) {
        Some(end) => Some((without_return(&input.bytes[..end]), end + 1)),
        None => (input.is_last && !input.bytes.is_empty()).then(|| (without_return(input.bytes), input.bytes.len())),
    }
}

/// A line without the CR at its end.
pub(crate) fn without_return(line: &[u8]) -> &[u8] {
    line.strip_suffix(b"\r").unwrap_or(line)
}
