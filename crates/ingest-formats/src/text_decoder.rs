//! Turns text of any character set into UTF-8, piece by piece. Invalid bytes are never replaced: they stay invalid, so
//! their row is refused.

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// How many bytes at the start show whether a body is text, and its character set.
pub(crate) const SIGNATURE_BYTES: usize = 4;
/// A byte that never occurs in UTF-8.
const INVALID: u8 = 0xff;
const UTF_32_MARK: &[u8] = b"\xff\xfe\0\0";

/// A character set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Charset(pub(crate) &'static Encoding);

impl Charset {
    /// The character set with this label, such as `windows-1252`. Labels are those that browsers know.
    pub fn named(label: &str) -> Option<Self> {
        Encoding::for_label_no_replacement(label.as_bytes()).map(Self)
    }
}

pub(crate) enum TextDecoder {
    /// The first bytes are still missing.
    Starting {
        named: Option<Charset>,
        start: Vec<u8>,
    },
    Utf8,
    Other(Box<Decoder>),
}

impl TextDecoder {
    /// A byte order mark has precedence over the `named` character set.
    pub(crate) fn new(named: Option<Charset>) -> Self {
        Self::Starting { named, start: Vec::new() }
    }

    /// Adds the next piece to `text`.
    pub(crate) fn decode(&mut self, piece: &[u8], is_last: bool, text: &mut Vec<u8>) {
        match self {
            Self::Utf8 => text.extend_from_slice(piece),
            Self::Other(decoder) => convert(decoder, piece, is_last, text),
            Self::Starting { named, start } => {
                let (first, rest) = piece.split_at(piece.len().min(SIGNATURE_BYTES - start.len()));
                start.extend_from_slice(first);
                if start.len() < SIGNATURE_BYTES && !is_last {
                    return;
                }
                let start = std::mem::take(start);
                let (encoding, mark_bytes) = choose(&start, *named);
                *self = match encoding == UTF_8 {
                    true => Self::Utf8,
                    false => Self::Other(Box::new(encoding.new_decoder_without_bom_handling())),
                };
                self.decode(&start[mark_bytes..], false, text);
                self.decode(rest, is_last, text);
            }
        }
    }
}

/// The character set of a text that begins with `start`, and the length of its byte order mark.
fn choose(start: &[u8], named: Option<Charset>) -> (&'static Encoding, usize) {
    if why_no_text(start).is_some() {
        // The bytes stay as they are, so that the parser recognizes them.
        return (UTF_8, 0);
    }
    let unmarked = || match *start {
        [1..0x80, 0, 1..0x80, 0] => UTF_16LE,
        [0, 1..0x80, 0, 1..0x80] => UTF_16BE,
        _ => UTF_8,
    };
    Encoding::for_bom(start).unwrap_or_else(|| (named.map_or_else(unmarked, |named| named.0), 0))
}

fn convert(decoder: &mut Decoder, mut piece: &[u8], is_last: bool, text: &mut Vec<u8>) {
    let mut room = [0; 4096];
    loop {
        let (result, read, written) = decoder.decode_to_utf8_without_replacement(piece, &mut room, is_last);
        text.extend_from_slice(&room[..written]);
        piece = &piece[read..];
        match result {
            DecoderResult::InputEmpty => return,
            DecoderResult::OutputFull => {}
            DecoderResult::Malformed(..) => text.push(INVALID),
        }
    }
}

/// Why a body that begins like this is not text.
pub(crate) fn why_no_text(start: &[u8]) -> Option<&'static str> {
    match start {
        [0x1f, 0x8b, ..] => Some("the body is compressed: send `Content-Encoding: gzip`"),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => Some("the body is compressed: send `Content-Encoding: zstd`"),
        _ => why_file_is_no_text(start),
    }
}

/// Why a file that begins like this is not text. It recognizes the files that people often take for text.
pub(crate) fn why_file_is_no_text(start: &[u8]) -> Option<&'static str> {
    const KINDS: [(&[u8], &str); 5] = [
        (b"\x1f\x8b", "this is compressed: unpack it first, as with gunzip"),
        (b"\x28\xb5\x2f\xfd", "this is compressed: unpack it first, as with unzstd"),
        (b"PK\x03\x04", "this is a workbook or an archive: save the sheet as CSV, or unpack the file first"),
        (b"\xd0\xcf\x11\xe0", "this is a workbook: save the sheet as CSV first"),
        (UTF_32_MARK, "this is UTF-32: save it as UTF-8 first"),
    ];
    KINDS.into_iter().find(|(beginning, _)| start.starts_with(beginning)).map(|(_, reason)| reason)
}
