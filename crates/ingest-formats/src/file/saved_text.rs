//! Reads text files from any program: with or without a byte order mark, in UTF-8, UTF-16 or an older encoding, with
//! any kind of line end. Unlike `text_decoder`, it replaces the bytes that are invalid in UTF-16 or an older encoding.

use std::io::{self, BufRead, BufReader, Cursor, Read};

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use encoding_rs_io::DecodeReaderBytesBuilder;

use crate::text_decoder::{Charset, why_file_is_no_text};

/// The bytes that are examined before the first line is read.
const SAMPLE_BYTES: usize = 64 * 1024;

/// A text in UTF-8 without a byte order mark. If the encoding is unknown, the unchanged bytes.
pub(super) struct SavedText {
    /// The whole text, including the examined bytes.
    pub(super) reader: Box<dyn BufRead + Send>,
    /// The byte that ends a line. It is a line feed, or a carriage return if the text has no line feeds.
    pub(super) line_end: u8,
    /// The reason why the input is not text, as far as its first bytes show.
    pub(super) why_no_text: Option<&'static str>,
}

impl SavedText {
    /// Examines the first bytes of `input`. From a file, these are at least [`SAMPLE_BYTES`] or the whole file. From a
    /// pipe or terminal, they are the bytes that have arrived when the first line is complete.
    pub(super) fn open(
        mut input: impl BufRead + Send + 'static,
        encoding: Option<Charset>,
        is_file: bool,
    ) -> io::Result<Self> {
        let sample = read_sample(&mut input, is_file)?;
        let why_no_text = why_file_is_no_text(&sample);
        let (marked, mark_bytes) =
            Encoding::for_bom(&sample).map_or((None, 0), |(marked, bytes)| (Some(marked), bytes));
        let encoding = marked.or(encoding.map(|named| named.0)).or_else(|| unmarked_utf16(&sample)).unwrap_or(UTF_8);
        let mut bytes = Cursor::new(sample);
        bytes.set_position(mark_bytes as u64);
        if encoding == UTF_8 {
            let rest = bytes.get_ref().get(mark_bytes..).unwrap_or_default();
            let (line_end, _) = line_ends(rest);
            return Ok(Self { reader: Box::new(bytes.chain(input)), line_end, why_no_text });
        }
        let decoder =
            DecodeReaderBytesBuilder::new().encoding(Some(encoding)).bom_sniffing(false).build(bytes.chain(input));
        let mut text = BufReader::new(decoder);
        let sample = read_sample(&mut text, is_file)?;
        let (line_end, _) = line_ends(&sample);
        Ok(Self { reader: Box::new(Cursor::new(sample).chain(text)), line_end, why_no_text })
    }
}

fn read_sample(input: &mut impl BufRead, is_file: bool) -> io::Result<Vec<u8>> {
    let mut sample = Vec::new();
    loop {
        let chunk = match input.fill_buf() {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            chunk => chunk?,
        };
        let bytes = chunk.len();
        sample.extend_from_slice(chunk);
        input.consume(bytes);
        if bytes == 0 || sample.len() >= SAMPLE_BYTES || (!is_file && line_ends(&sample).1 > 0) {
            return Ok(sample);
        }
    }
}

/// The byte that ends lines, and the number of complete lines in `text`.
fn line_ends(text: &[u8]) -> (u8, u64) {
    let count = |end: u8| memchr::memchr_iter(end, text).count() as u64;
    match count(b'\n') {
        // A carriage return at the very end may belong to a line feed that has not arrived yet.
        0 if text.split_last().is_some_and(|(_, before)| before.contains(&b'\r')) => (b'\r', count(b'\r')),
        line_feeds => (b'\n', line_feeds),
    }
}

/// Recognizes UTF-16 without a byte order mark: two ASCII characters, each with a zero byte on the same side.
fn unmarked_utf16(sample: &[u8]) -> Option<&'static Encoding> {
    let is_text = |byte: u8| byte.is_ascii_graphic() || byte == b' ';
    match *sample.first_chunk::<4>()? {
        [a, 0, b, 0] if is_text(a) && is_text(b) => Some(UTF_16LE),
        [0, a, 0, b] if is_text(a) && is_text(b) => Some(UTF_16BE),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(input: &[u8], encoding: Option<&str>, expected: &str, line_end: u8, lines_ready: u64) {
        let encoding = encoding.map(|label| Charset::named(label).unwrap());
        let mut saved = SavedText::open(Cursor::new(input.to_vec()), encoding, true).unwrap();
        let mut text = Vec::new();
        saved.reader.read_to_end(&mut text).unwrap();
        assert_eq!(String::from_utf8_lossy(&text), expected);
        assert_eq!((saved.line_end, line_ends(&text).1), (line_end, lines_ready));
    }

    fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    #[test]
    fn marks_and_wide_characters_become_plain_text() {
        check(b"\xef\xbb\xbfa\nb\n", None, "a\nb\n", b'\n', 2);
        check(&utf16("\u{feff}Zürich\r\nb", u16::to_le_bytes), None, "Zürich\r\nb", b'\n', 1);
        check(&utf16("\u{feff}Zürich", u16::to_be_bytes), None, "Zürich", b'\n', 0);
        check(&utf16("id,name\n", u16::to_le_bytes), None, "id,name\n", b'\n', 1);
        check(&utf16("id,name\n", u16::to_be_bytes), None, "id,name\n", b'\n', 1);
    }

    #[test]
    fn an_older_encoding_is_read_as_its_user_names_it() {
        check(b"M\xfcller\n", Some("latin1"), "Müller\n", b'\n', 1);
        check(b"10 \x80\n", Some("windows-1252"), "10 €\n", b'\n', 1);
        assert!(Charset::named("ebcdic").is_none());
    }

    #[test]
    fn a_carriage_return_ends_lines_only_where_there_is_no_line_feed() {
        check(b"a\rb\rc", None, "a\rb\rc", b'\r', 2);
        check(b"a\rb\n", None, "a\rb\n", b'\n', 1);
        check(b"a\r", None, "a\r", b'\n', 0);
        check(b"", None, "", b'\n', 0);
    }

    #[test]
    fn a_pipe_is_not_waited_for_once_a_line_has_come() {
        struct Pipe(Vec<&'static [u8]>);
        impl Read for Pipe {
            fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
                assert!(!self.0.is_empty(), "read though a line was there");
                let chunk = self.0.remove(0);
                buffer[..chunk.len()].copy_from_slice(chunk);
                Ok(chunk.len())
            }
        }
        let pipe = BufReader::new(Pipe(vec![b"\xef", b"\xbb\xbfa", b"\n"]));
        assert_eq!(SavedText::open(pipe, None, false).unwrap().line_end, b'\n');
    }
}
