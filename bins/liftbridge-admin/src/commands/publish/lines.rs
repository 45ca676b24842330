//! Reads lines of any bytes, up to a maximum length.

use std::io::{BufRead, Read};
use std::path::PathBuf;

use crate::commands::publish::saved_text::SavedText;
use crate::failure::Failure;

/// The longest line or CSV record, in bytes. No server accepts a larger message.
pub(super) const LINE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// The lines of a text without their line ends.
pub(super) struct Lines {
    text: SavedText,
    place: PathBuf,
    number: u64,
}

impl Lines {
    /// Reads `text`. Errors name it as `place`.
    pub(super) fn new(text: SavedText, place: PathBuf) -> Self {
        Self { text, place, number: 0 }
    }

    /// Refuses files that users often mistake for text, such as workbooks and archives.
    pub(super) fn check_text(&self) -> Result<(), Failure> {
        self.text.why_no_text.map_or(Ok(()), |reason| Err(self.bad_input(1, reason.to_owned())))
    }

    /// An error in the line `number`.
    fn bad_input(&self, number: u64, reason: String) -> Failure {
        Failure::BadInput { place: format!("{}, line {number}", self.place.display()), reason }
    }
}

impl Iterator for Lines {
    type Item = Result<Vec<u8>, Failure>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut line = Vec::new();
        // The maximum length, one byte more and the line end. So a line that is too long can be told from one that
        // just fits.
        let limit = u64::try_from(LINE_BYTES_MAX).map_or(u64::MAX, |bytes| bytes + 2);
        match self.text.reader.by_ref().take(limit).read_until(self.text.line_end, &mut line) {
            Err(source) => return Some(Err(Failure::ReadFile { path: self.place.clone(), source })),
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
            return Some(Err(self.bad_input(self.number, format!("longer than {LINE_BYTES_MAX} bytes"))));
        }
        Some(Ok(line))
    }
}
