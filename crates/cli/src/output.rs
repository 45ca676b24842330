//! Writes results to standard output, as tables or JSON, with a buffer, and notes to standard error.
//!
//! All output passes here, and no character in it can control a terminal. Only the data of messages stays as it is,
//! when it goes to a file or a pipe.

use std::borrow::Cow;
use std::io::{self, BufWriter, IsTerminal as _, Stdout, Write};

use clap::ValueEnum;
use comfy_table::Table;
use comfy_table::presets::NOTHING;
use liftbridge_types::escape_unprintable;
use serde::Serialize;

use crate::failure::Failure;

/// How results are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Tables and sentences.
    Table,
    /// JSON; one object per line where there are many.
    Json,
}

/// The place where commands write their results.
#[derive(Debug)]
pub(crate) struct Output {
    format: Format,
    stdout: BufWriter<Target>,
    is_terminal: bool,
}

#[derive(Debug)]
enum Target {
    Stdout(Stdout),
    Memory(Vec<u8>),
}

impl Write for Target {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Stdout(stdout) => stdout.write(bytes),
            Self::Memory(memory) => memory.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        if let Self::Stdout(stdout) = self { stdout.flush() } else { Ok(()) }
    }
}

impl Output {
    pub(crate) fn new(format: Format) -> Self {
        let is_terminal = io::stdout().is_terminal();
        Self { format, stdout: BufWriter::with_capacity(64 * 1024, Target::Stdout(io::stdout())), is_terminal }
    }

    /// An output that keeps JSON for [`Output::into_bytes`].
    pub(crate) fn in_memory() -> Self {
        Self { format: Format::Json, stdout: BufWriter::new(Target::Memory(Vec::new())), is_terminal: false }
    }

    pub(crate) fn into_bytes(self) -> Vec<u8> {
        if let Ok(Target::Memory(bytes)) = self.stdout.into_inner() { bytes } else { Vec::new() }
    }

    pub(crate) fn format(&self) -> Format {
        self.format
    }

    /// Writes one result, either as JSON or as the text that `text` returns.
    pub(crate) fn result(&mut self, result: &impl Serialize, text: impl FnOnce() -> String) -> Result<(), Failure> {
        match self.format {
            Format::Json => self.json(result)?,
            Format::Table => self.line(text().trim_end())?,
        }
        self.flush()
    }

    /// Writes one JSON object on a line of its own.
    pub(crate) fn json(&mut self, object: &impl Serialize) -> Result<(), Failure> {
        let mut json = serde_json::Serializer::with_formatter(&mut self.stdout, PrintableJson);
        object.serialize(&mut json).map_err(io::Error::from)?;
        Ok(self.stdout.write_all(b"\n")?)
    }

    /// Writes text for people, and a line feed.
    pub(crate) fn line(&mut self, line: &str) -> Result<(), Failure> {
        self.stdout.write_all(printable_lines(line).as_bytes())?;
        Ok(self.stdout.write_all(b"\n")?)
    }

    pub(crate) fn bytes_line(&mut self, line: &[u8]) -> Result<(), Failure> {
        self.bytes(line)?;
        self.bytes(b"\n")
    }

    /// Writes data for programs. A terminal gets it as text for people.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        if self.is_terminal {
            return Ok(self.stdout.write_all(printable_lines(&String::from_utf8_lossy(bytes)).as_bytes())?);
        }
        Ok(self.stdout.write_all(bytes)?)
    }

    pub(crate) fn flush(&mut self) -> Result<(), Failure> {
        Ok(self.stdout.flush()?)
    }
}

/// Writes `\u202e` and the like, which mean the same to a JSON parser. The library escapes only what JSON requires.
struct PrintableJson;

impl serde_json::ser::Formatter for PrintableJson {
    fn write_string_fragment<W: Write + ?Sized>(&mut self, writer: &mut W, fragment: &str) -> io::Result<()> {
        let escape = |character, text: &mut String| text.push_str(&format!("\\u{:04x}", u32::from(character)));
        writer.write_all(escape_unprintable(fragment, escape).as_bytes())
    }

    /// In valid JSON, tabs and line ends stand only between tokens, and other such characters only in strings.
    fn write_raw_fragment<W: Write + ?Sized>(&mut self, writer: &mut W, fragment: &str) -> io::Result<()> {
        self.write_string_fragment(writer, &fragment.replace(['\t', '\r', '\n'], " "))
    }
}

/// Writes a line to standard error. It takes the arguments of `format!`.
macro_rules! note {
    ($($arguments:tt)*) => {
        $crate::output::to_stderr(&(format!($($arguments)*) + "\n"))
    };
}
pub(crate) use note;

/// Writes text to standard error. The command goes on if that is closed.
pub(crate) fn to_stderr(text: &str) {
    let _ = io::stderr().write_all(printable_lines(text).as_bytes());
}

/// A table without lines between the cells. People can read it, and `awk` can split it.
pub(crate) fn table(header: &[&str], rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_style(NOTHING);
    table.set_header(header.to_vec());
    table.add_rows(rows.into_iter().map(|row| row.iter().map(|cell| printable(cell)).collect::<Vec<_>>()));
    table.trim_fmt()
}

/// The text with all characters escaped that would control a terminal. Clients may choose any names, so these can
/// contain such characters.
pub(crate) fn printable(text: &str) -> String {
    escape_unprintable(text, |character, text| text.extend(character.escape_default())).into_owned()
}

/// The same for a text that has lines and tabs of its own.
fn printable_lines(text: &str) -> Cow<'_, str> {
    escape_unprintable(text, |character, text| match character {
        '\n' | '\t' => text.push(character),
        _ => text.extend(character.escape_default()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_data_for_a_file_or_a_pipe_keeps_its_control_characters() {
        let name = "a\u{1b}[2J\u{9b}\u{202e}\r\n";
        let written = |is_terminal, write: &dyn Fn(&mut Output) -> Result<(), Failure>| {
            let mut output = Output { is_terminal, ..Output::in_memory() };
            write(&mut output).unwrap();
            String::from_utf8(output.into_bytes()).unwrap()
        };
        let shown = "a\\u{1b}[2J\\u{9b}\\u{202e}\\r\n\n";
        assert_eq!(written(false, &|output| output.line(name)), shown);
        assert_eq!(written(true, &|output| output.bytes_line(name.as_bytes())), shown);
        assert_eq!(written(false, &|output| output.bytes(name.as_bytes())), name);
        let json = written(false, &|output| output.json(&name));
        assert_eq!(json, "\"a\\u001b[2J\\u009b\\u202e\\r\\n\"\n");
        assert_eq!(serde_json::from_str::<String>(&json).unwrap(), name);
    }

    #[test]
    fn names_do_not_command_the_terminal() {
        let shown = table(&["GROUP"], [vec!["a\u{1b}[2J\nb é".to_owned()]]);
        assert_eq!(shown.lines().last().unwrap().trim(), "a\\u{1b}[2J\\nb é");
        assert_eq!(printable("\u{202e}gpj.exe \"\\\u{9b}1m"), "\\u{202e}gpj.exe \"\\\\u{9b}1m");
    }
}
