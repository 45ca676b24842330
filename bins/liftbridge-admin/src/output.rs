//! Writes results to standard output, as tables or JSON, with a buffer.

use std::io::{self, BufWriter, Stdout, Write};

use clap::ValueEnum;
use comfy_table::Table;
use comfy_table::presets::NOTHING;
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
        Self { format, stdout: BufWriter::with_capacity(64 * 1024, Target::Stdout(io::stdout())) }
    }

    /// An output that keeps JSON for [`Output::into_bytes`].
    pub(crate) fn in_memory() -> Self {
        Self { format: Format::Json, stdout: BufWriter::new(Target::Memory(Vec::new())) }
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
        serde_json::to_writer(&mut self.stdout, object).map_err(io::Error::from)?;
        Ok(self.stdout.write_all(b"\n")?)
    }

    pub(crate) fn line(&mut self, line: &str) -> Result<(), Failure> {
        self.bytes_line(line.as_bytes())
    }

    pub(crate) fn bytes_line(&mut self, line: &[u8]) -> Result<(), Failure> {
        self.bytes(line)?;
        self.bytes(b"\n")
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> Result<(), Failure> {
        Ok(self.stdout.write_all(bytes)?)
    }

    pub(crate) fn flush(&mut self) -> Result<(), Failure> {
        Ok(self.stdout.flush()?)
    }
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
    let mut printable = String::with_capacity(text.len());
    for character in text.chars() {
        match is_command(character) {
            true => printable.extend(character.escape_default()),
            false => printable.push(character),
        }
    }
    printable
}

/// Whether a terminal obeys the character instead of showing it. This includes characters that change the direction
/// of text.
fn is_command(character: char) -> bool {
    let turns_text =
        matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    character.is_control() || turns_text || matches!(character, '\u{2028}' | '\u{2029}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_do_not_command_the_terminal() {
        let shown = table(&["GROUP"], [vec!["a\u{1b}[2J\nb é".to_owned()]]);
        assert_eq!(shown.lines().last().unwrap().trim(), "a\\u{1b}[2J\\nb é");
        assert_eq!(printable("\u{202e}gpj.exe \"\\\u{9b}1m"), "\\u{202e}gpj.exe \"\\\\u{9b}1m");
    }
}
