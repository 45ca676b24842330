//! Stores the headers of a JetStream message so that its consumers get them unchanged: in their order, and with every
//! repetition.
//!
//! Readers of the other protocols take the headers `subject` and `reply` for the server's own. So a publisher's header
//! of such a name is stored as `Escaped-subject`, one named `Escaped-subject` as `Escaped-Escaped-subject`, and so on.

use bytes::Bytes;
use liftbridge_types::{Header, REPLY_HEADER, SUBJECT_HEADER};

const ESCAPE: &[u8] = b"Escaped-";
const FIRST_LINE: &[u8] = b"NATS/1.0\r\n";
const LINE_END: &[u8] = b"\r\n";

/// The headers in a block. Its first line, and lines that are no headers, are left out.
pub(crate) fn parse_unchanged(block: &Bytes) -> Vec<Header> {
    let header_of = |line: &[u8]| {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let (name, rest) = line.split_at(line.iter().position(|byte| *byte == b':')?);
        let value = rest.strip_prefix(b": ").or_else(|| rest.strip_prefix(b":"))?;
        str::from_utf8(name).ok().filter(|name| !name.is_empty())?;
        let name = if is_reserved(name) { [ESCAPE, name].concat().into() } else { block.slice_ref(name) };
        Some(Header { name, value: block.slice_ref(value) })
    };
    block.split(|byte| *byte == b'\n').skip(1).filter_map(header_of).collect()
}

/// Writes the block with the stored headers of a message, and then those that the server adds. Nothing without any.
pub fn write_header_block(stored: &[Header], added: &[(&str, &str)], into: &mut Vec<u8>) {
    if stored.is_empty() && added.is_empty() {
        return;
    }
    into.extend_from_slice(FIRST_LINE);
    let stored = stored.iter().map(|header| (unescaped(&header.name), &header.value[..]));
    for (name, value) in stored.chain(added.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes()))) {
        // Publishers of other protocols may have sent any bytes. Those must not begin a line of their own.
        let is_break = |byte: &u8| matches!(byte, b'\r' | b'\n');
        into.extend(name.iter().map(|byte| if is_break(byte) || *byte == b':' { b'_' } else { *byte }));
        into.extend_from_slice(b": ");
        into.extend(value.iter().map(|byte| if is_break(byte) { b' ' } else { *byte }));
        into.extend_from_slice(LINE_END);
    }
    into.extend_from_slice(LINE_END);
}

/// A block from [`write_header_block`] with further headers of the server.
pub fn extend_header_block(block: &[u8], added: &[(&str, &str)]) -> Vec<u8> {
    let mut extended = Vec::new();
    write_header_block(&[], added, &mut extended);
    let lines = block.strip_prefix(FIRST_LINE).and_then(|rest| rest.strip_suffix(LINE_END));
    match lines.zip(extended.strip_prefix(FIRST_LINE)) {
        Some((lines, added_lines)) => [FIRST_LINE, lines, added_lines].concat(),
        None if extended.is_empty() => block.to_vec(),
        None => extended,
    }
}

fn is_reserved(mut name: &[u8]) -> bool {
    while let Some(rest) = name.strip_prefix(ESCAPE) {
        name = rest;
    }
    name == SUBJECT_HEADER || name == REPLY_HEADER
}

fn unescaped(name: &[u8]) -> &[u8] {
    name.strip_prefix(ESCAPE).filter(|rest| is_reserved(rest)).unwrap_or(name)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(headers: &[Header]) -> String {
        let mut block = Vec::new();
        write_header_block(headers, &[], &mut block);
        String::from_utf8(block).unwrap()
    }

    #[test]
    fn a_block_comes_back_unchanged() {
        let block = "NATS/1.0\r\nb: 1\r\na:  x: y \r\nb: 2\r\nsubject: s\r\nEscaped-reply: r\r\nEscaped-a: \r\n\r\n";
        let headers = parse_unchanged(&Bytes::from(block));
        assert!(headers.iter().all(|header| header.name != SUBJECT_HEADER));
        assert_eq!(written(&headers), block);
    }

    #[test]
    fn a_header_from_another_protocol_cannot_add_a_line() {
        let header = Header { name: "a:\n".into(), value: "1\r\nNats-Sequence: 7".into() };
        assert_eq!(written(&[header]), "NATS/1.0\r\na__: 1  Nats-Sequence: 7\r\n\r\n");
    }
}
