//! Reads lines of any bytes, up to a maximum length.

use std::io::{BufRead, Read};

use liftbridge_types::Message;

use super::saved_text::SavedText;
use super::{FileError, FileMessage};
use crate::text_decoder::Charset;

/// The longest line or CSV record, in bytes. No server accepts a larger message.
pub const LINE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A message for each line of a text, without the line end.
pub struct Lines {
    text: SavedText,
    number: u64,
}

impl Lines {
    /// Begins to read `input`, and refuses files that people often take for text, such as workbooks and archives.
    /// `is_file` says that reading never has to wait for data.
    pub fn open(
        input: impl BufRead + Send + 'static,
        charset: Option<Charset>,
        is_file: bool,
    ) -> Result<Self, FileError> {
        let text = SavedText::open(input, charset, is_file)?;
        text.why_no_text.map_or(Ok(Self { text, number: 0 }), |reason| Err(FileError::in_line(1, reason)))
    }
}

impl Iterator for Lines {
    type Item = Result<FileMessage, FileError>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut line = Vec::new();
        // The maximum length, one byte more and the line end. So a line that is too long can be told from one that
        // just fits.
        let limit = u64::try_from(LINE_BYTES_MAX).map_or(u64::MAX, |bytes| bytes + 2);
        match self.text.reader.by_ref().take(limit).read_until(self.text.line_end, &mut line) {
            Err(source) => return Some(Err(source.into())),
            Ok(0) => return None,
            Ok(_) => self.number += 1,
        }
        if line.last() == Some(&self.text.line_end) {
            line.pop();
            if self.text.line_end == b'\n' && line.last() == Some(&b'\r') {
                line.pop();
            }
        }
        if line.len() > LINE_BYTES_MAX {
            return Some(Err(FileError::in_line(self.number, format!("longer than {LINE_BYTES_MAX} bytes"))));
        }
        let message = Message { key: None, value: line.into(), headers: Vec::new() };
        Some(Ok(FileMessage { message, line: Some(self.number), stored_at: None }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &[u8]) -> impl Iterator<Item = Result<bytes::Bytes, FileError>> + use<> {
        Lines::open(std::io::Cursor::new(text.to_vec()), None, true).unwrap().map(|line| Ok(line?.message.value))
    }

    #[track_caller]
    fn check_lines(text: &[u8], expected: &[&[u8]]) {
        let found: Vec<_> = lines(text).map(Result::unwrap).collect();
        assert_eq!(found, expected);
    }

    #[test]
    fn lines_are_any_bytes_without_their_ends() {
        check_lines(b"", &[]);
        check_lines(b"a\nb", &[b"a", b"b"]);
        check_lines(b"a\r\n\n\xff\n", &[b"a", b"", b"\xff"]);
    }

    #[test]
    fn a_line_of_the_largest_size_is_taken_and_a_longer_one_is_not() {
        let mut text = vec![b'x'; LINE_BYTES_MAX];
        text.push(b'\n');
        assert_eq!(lines(&text).next().unwrap().unwrap().len(), LINE_BYTES_MAX);
        text.insert(0, b'x');
        assert!(lines(&text).next().unwrap().is_err());
    }
}
