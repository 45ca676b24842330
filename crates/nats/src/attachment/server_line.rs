//! Parses what a NATS server sends, line by line.
//!
//! The contents of messages are not checked here. A subject, header or payload that the server has accepted never
//! makes a line malformed. So no publisher can break a connection that others depend on.

use std::borrow::Cow;

use bytes::{Buf as _, Bytes};
use memchr::memchr;
use thiserror::Error;

use crate::words::{CRLF, Words, is_blank, number};

/// The longest line. The longest ones are INFO lines of servers that name all servers of a large cluster.
const LINE_BYTES_MAX: usize = 1024 * 1024;
/// The largest message that is read, because no stream takes a larger one. NATS servers can be configured to accept
/// larger ones.
const MESSAGE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The largest message that any NATS server can be configured to accept: it counts the bytes in a signed 32-bit
/// number.
const SERVER_MESSAGE_BYTES_MAX: u64 = 0x7fff_ffff;

/// A line from a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServerLine<'a> {
    /// The line before a message.
    Message(MessageLine<'a>),
    /// The server's description of itself, as JSON.
    Info(&'a str),
    /// The server asks whether the client is there.
    Ping,
    /// The answer to a ping. The server has done everything that came before that ping.
    Pong,
    /// An error, with its text.
    Refusal(&'a str),
    /// A line that needs no reaction, such as `+OK`.
    Other,
}

/// The description of a message, which comes before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MessageLine<'a> {
    pub(super) subject: &'a str,
    /// The number of the subscription that the message is for.
    pub(super) subscription: u64,
    pub(super) reply: Option<&'a str>,
    /// How many of `length` bytes are headers; `None` = there are no headers.
    pub(super) headers_length: Option<usize>,
    /// Bytes of headers and payload.
    pub(super) length: usize,
}

/// The bytes do not follow the protocol of a NATS server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the remote end does not speak the NATS protocol")]
pub(super) struct Malformed;

/// The text of the first line and its length in bytes; `None` = its end has not arrived. Invalid UTF-8 in the text
/// is replaced.
pub(super) fn first_line(input: &[u8]) -> Result<Option<(Cow<'_, str>, usize)>, Malformed> {
    match memchr(b'\n', input) {
        Some(end) => {
            let line = &input[..end];
            Ok(Some((String::from_utf8_lossy(line.strip_suffix(b"\r").unwrap_or(line)), end + 1)))
        }
        None if input.len() > LINE_BYTES_MAX => Err(Malformed),
        None => Ok(None),
    }
}

impl<'a> ServerLine<'a> {
    /// Parses a line.
    pub(super) fn read(line: &'a str) -> Result<Self, Malformed> {
        let end = line.bytes().position(is_blank).unwrap_or(line.len());
        let (name, arguments) = line.split_at(end);
        let is = |other: &str| name.eq_ignore_ascii_case(other);
        if is("MSG") || is("HMSG") {
            return MessageLine::read(arguments, is("HMSG")).map(Self::Message);
        }
        Ok(match name {
            _ if is("PING") => Self::Ping,
            _ if is("PONG") => Self::Pong,
            _ if is("INFO") => Self::Info(arguments.trim()),
            _ if is("-ERR") => Self::Refusal(arguments.trim().trim_matches('\'')),
            _ if is("+OK") => Self::Other,
            _ => return Err(Malformed),
        })
    }
}

impl<'a> MessageLine<'a> {
    fn read(arguments: &'a str, has_headers: bool) -> Result<Self, Malformed> {
        let words = Words::<5>::of(arguments).ok_or(Malformed)?;
        let (subject, subscription, reply, headers_length, length) = match (has_headers, words.as_slice()) {
            (false, [subject, id, length]) => (*subject, *id, None, None, *length),
            (false, [subject, id, reply, length]) => (*subject, *id, Some(*reply), None, *length),
            (true, [subject, id, headers, length]) => (*subject, *id, None, Some(*headers), *length),
            (true, [subject, id, reply, headers, length]) => (*subject, *id, Some(*reply), Some(*headers), *length),
            _ => return Err(Malformed),
        };
        let bytes = |word| number(word).filter(|bytes| *bytes <= SERVER_MESSAGE_BYTES_MAX).ok_or(Malformed);
        let bytes = |word| bytes(word).and_then(|bytes| usize::try_from(bytes).map_err(|_| Malformed));
        let (length, headers_length) = (bytes(length)?, headers_length.map(bytes).transpose()?);
        if headers_length.is_some_and(|headers| headers > length) {
            return Err(Malformed);
        }
        let subscription = number(subscription).ok_or(Malformed)?;
        Ok(Self { subject, subscription, reply, headers_length, length })
    }

    /// Whether the message must be skipped.
    pub(super) fn is_too_large(&self) -> bool {
        self.length > MESSAGE_BYTES_MAX
    }
}

/// A message that is being skipped. Its bytes are dropped as they arrive, so a message of any size takes no memory.
#[derive(Debug, Default)]
pub(super) struct Skipped {
    bytes_missing: usize,
}

impl Skipped {
    /// Begins to skip the message that this line describes.
    pub(super) fn begin(&mut self, message: &MessageLine<'_>) {
        self.bytes_missing = message.length.saturating_add(CRLF.len());
    }

    /// Removes the bytes of the skipped message from the front of `read`.
    pub(super) fn take_from(&mut self, read: &mut Bytes) {
        let length = self.bytes_missing.min(read.len());
        read.advance(length);
        self.bytes_missing -= length;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[track_caller]
    fn check(input: &[u8], expected: Result<ServerLine<'_>, Malformed>) {
        let (line, length) = first_line(input).unwrap().expect("it has an end");
        assert_eq!((ServerLine::read(&line), length), (expected, input.len()));
    }

    #[test]
    fn a_server_says_one_of_these() {
        let plain = MessageLine { subject: "a.b", subscription: 7, reply: None, headers_length: None, length: 12 };
        check(b"MSG a.b 7 12\r\n", Ok(ServerLine::Message(plain)));
        check(b"MSG a.b 7 c 12\r\n", Ok(ServerLine::Message(MessageLine { reply: Some("c"), ..plain })));
        let with_headers = MessageLine { headers_length: Some(12), ..plain };
        check(b"HMSG a.b 7 12 12\r\n", Ok(ServerLine::Message(with_headers)));
        check(b"hmsg a.b 7 c 12 12\n", Ok(ServerLine::Message(MessageLine { reply: Some("c"), ..with_headers })));
        check(b"PING\r\n", Ok(ServerLine::Ping));
        check(b"PONG \r\n", Ok(ServerLine::Pong));
        check(b"INFO {\"a\": 1} \r\n", Ok(ServerLine::Info("{\"a\": 1}")));
        check(b"-ERR 'Authorization Violation'\r\n", Ok(ServerLine::Refusal("Authorization Violation")));
        check(b"+OK\r\n", Ok(ServerLine::Other));
    }

    #[test]
    fn a_subject_that_is_no_text_is_one_all_the_same() {
        let (line, _) = first_line(b"MSG a.\xff 7 0\r\n").unwrap().unwrap();
        let Ok(ServerLine::Message(message)) = ServerLine::read(&line) else { panic!("it is a message") };
        assert_eq!(message.subject, "a.\u{fffd}");
    }

    #[test]
    fn a_message_that_is_too_large_is_skipped_in_any_pieces() {
        let line = format!("MSG a 1 {}", MESSAGE_BYTES_MAX + 1);
        let Ok(ServerLine::Message(message)) = ServerLine::read(&line) else { panic!("it is a message") };
        assert!(message.is_too_large());
        let small = MessageLine { length: 3, ..message };
        assert!(!small.is_too_large());
        for size in 1..8 {
            let mut skipped = Skipped::default();
            skipped.begin(&small);
            let mut left = Vec::new();
            for piece in b"abc\r\nPING\r\n".chunks(size) {
                let mut read = Bytes::from_static(piece);
                skipped.take_from(&mut read);
                left.extend(read);
            }
            assert_eq!(left, b"PING\r\n", "in pieces of {size}");
        }
    }

    #[test]
    fn a_line_that_no_server_sends_is_malformed() {
        for input in ["HTTP/1.1 400 Bad Request\r\n", "MSG a 1\r\n", "MSG a 1 -1\r\n", "HMSG a 1 13 12\r\n", "\r\n"] {
            check(input.as_bytes(), Err(Malformed));
        }
        check(b"MSG a 1 99999999999999999999\r\n", Err(Malformed));
        assert_eq!(first_line(&[b'x'; LINE_BYTES_MAX]), Ok(None));
        assert_eq!(first_line(&[b'x'; LINE_BYTES_MAX + 1]), Err(Malformed));
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_line_or_none(input in "(MSG|HMSG|INFO|-ERR| )[ a-c0-9]{0,20}[\n]") {
            if let Ok(Some((line, length))) = first_line(input.as_bytes()) {
                prop_assert!(length <= input.len());
                let _ = ServerLine::read(&line);
            }
        }
    }
}
