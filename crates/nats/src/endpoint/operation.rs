//! Parses the operations that a NATS client sends.
//!
//! This module knows the grammar of the client protocol and its limits. It never copies the contents of messages
//! and keeps nothing between two calls.

use liftbridge_auth::TOKEN_ROOM_BYTES;
use memchr::memchr;
use thiserror::Error;

use crate::endpoint::message::Message;
use crate::words::{self, CRLF, is_blank};

/// The longest name of an operation and the blank after it.
const NAME_BYTES_MAX: usize = 8;

/// One operation of a client. Its fields borrow from the received bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation<'a> {
    /// The client's options and credentials as JSON. Names in it may have any encoding.
    Connect { options: &'a [u8] },
    /// A message, with or without headers.
    Publish(Message<'a>),
    /// Subscribes to `subject` under the name `sid`. If there is a queue group, one of its members gets each
    /// message.
    Subscribe { subject: &'a str, queue: Option<&'a str>, sid: &'a str },
    /// Ends a subscription, at once or after `after` deliveries in all.
    Unsubscribe { sid: &'a str, after: Option<u64> },
    /// A PUB, HPUB or SUB with a word that is not UTF-8. `publishes` is `false` for SUB.
    Unreadable { word: &'a [u8], publishes: bool },
    /// Asks whether the server is there.
    Ping,
    /// The answer to a PING of the server.
    Pong,
    /// An operation that only servers send. It is skipped, as in other NATS servers.
    Meaningless,
}

/// The limits for one operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OperationBounds {
    /// The most bytes of a line after the operation's name. A CONNECT has room for a token besides.
    pub(crate) line_bytes_max: usize,
    /// The most bytes of a message, headers included.
    pub(crate) payload_bytes_max: usize,
}

impl OperationBounds {
    /// The most bytes of the line that `input` begins with.
    #[inline]
    fn whole_line_bytes_max(&self, input: &[u8]) -> usize {
        // No other operation begins with this letter.
        let token_bytes = if matches!(input.first(), Some(b'C' | b'c')) { TOKEN_ROOM_BYTES } else { 0 };
        self.line_bytes_max.saturating_add(NAME_BYTES_MAX + token_bytes)
    }
}

/// The bytes are not a valid operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum Malformed {
    #[error("the operation is unknown, or its message does not end where it should")]
    Unknown,
    #[error("the operation's arguments are invalid")]
    Arguments,
    #[error("the line is too long")]
    LineTooLong,
    #[error("the message is too large")]
    PayloadTooLarge,
}

/// The result of parsing the next bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Next<'a> {
    /// An operation, and its length in bytes.
    Operation(Operation<'a>, usize),
    /// The beginning of an operation, which lacks at least this many bytes.
    Missing(usize),
}

/// Parses the operation at the beginning of `input`.
///
/// The result does not depend on how the bytes arrive. In one piece or in many, they give the same operations and
/// end with the same error.
pub(crate) fn next<'a>(input: &'a [u8], bounds: &OperationBounds) -> Result<Next<'a>, Malformed> {
    let line_bytes_max = bounds.whole_line_bytes_max(input);
    let seen = input.get(..line_bytes_max).unwrap_or(input);
    let Some(line_end) = memchr(b'\n', seen) else {
        // Refuse bytes that cannot begin an operation at once. A client that speaks TLS or HTTP may never end its
        // line.
        if !seen.first().is_none_or(|first| b"CHIPSUchipsu+-".contains(first)) {
            return Err(Malformed::Unknown);
        }
        return match seen.len() < line_bytes_max {
            true => Ok(Next::Missing(1)),
            false => name(seen).and(Err(Malformed::LineTooLong)),
        };
    };
    let line = &seen[..line_end];
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    let (name, arguments) = name(line)?;
    let length = line_end + 1;
    let operation = match name {
        Name::Worded(name) => {
            return match std::str::from_utf8(arguments) {
                Ok(text) => worded(name, text, input, length, bounds),
                Err(_) => unreadable(name, arguments, input, length, bounds),
            };
        }
        Name::Connect => Operation::Connect { options: arguments.trim_ascii() },
        Name::Ping => Operation::Ping,
        Name::Pong => Operation::Pong,
        Name::Meaningless => Operation::Meaningless,
    };
    Ok(Next::Operation(operation, length))
}

#[derive(Clone, Copy)]
enum Name {
    /// Words follow the name.
    Worded(Worded),
    Connect,
    Ping,
    Pong,
    Meaningless,
}

#[derive(Clone, Copy)]
enum Worded {
    Publish,
    PublishWithHeaders,
    Subscribe,
    Unsubscribe,
}

/// The operation's name at the beginning of a line, and the rest of the line.
fn name(line: &[u8]) -> Result<(Name, &[u8]), Malformed> {
    let end = line.iter().position(|byte| is_blank(*byte)).unwrap_or(line.len());
    let (name, arguments) = line.split_at(end);
    let is = |other: &[u8]| name.eq_ignore_ascii_case(other);
    let name = match name.len() {
        3 if is(b"PUB") => Name::Worded(Worded::Publish),
        3 if is(b"SUB") => Name::Worded(Worded::Subscribe),
        3 if is(b"+OK") => Name::Meaningless,
        4 if is(b"HPUB") => Name::Worded(Worded::PublishWithHeaders),
        4 if is(b"PING") => Name::Ping,
        4 if is(b"PONG") => Name::Pong,
        4 if is(b"INFO") || is(b"-ERR") => Name::Meaningless,
        5 if is(b"UNSUB") => Name::Worded(Worded::Unsubscribe),
        7 if is(b"CONNECT") => Name::Connect,
        _ => return Err(Malformed::Unknown),
    };
    Ok((name, arguments))
}

fn worded<'a>(
    name: Worded,
    text: &'a str,
    input: &'a [u8],
    line_length: usize,
    bounds: &OperationBounds,
) -> Result<Next<'a>, Malformed> {
    // nats-server also has different errors for missing words and for wrong words.
    if text.is_empty() {
        return Err(Malformed::Unknown);
    }
    let words = Words::of(text).ok_or(Malformed::Arguments)?;
    let operation = match name {
        Worded::Publish => return publication(input, line_length, words, false, bounds),
        Worded::PublishWithHeaders => return publication(input, line_length, words, true, bounds),
        Worded::Subscribe => subscription(words)?,
        Worded::Unsubscribe => unsubscription(words)?,
    };
    Ok(Next::Operation(operation, line_length))
}

/// Like [`worded`], for a line with a word that is not UTF-8. In nats-server subjects are bytes. Here they are
/// texts, like the subjects of streams.
fn unreadable<'a>(
    name: Worded,
    arguments: &'a [u8],
    input: &'a [u8],
    line_length: usize,
    bounds: &OperationBounds,
) -> Result<Next<'a>, Malformed> {
    // The other words give the length.
    let length = match worded(name, &String::from_utf8_lossy(arguments), input, line_length, bounds)? {
        Next::Missing(missing) => return Ok(Next::Missing(missing)),
        Next::Operation(_, length) => length,
    };
    let mut words = arguments.split(|byte| is_blank(*byte));
    let word = words.find(|word| std::str::from_utf8(word).is_err()).unwrap_or_default();
    let operation = match name {
        Worded::Publish | Worded::PublishWithHeaders => Operation::Unreadable { word, publishes: true },
        Worded::Subscribe => Operation::Unreadable { word, publishes: false },
        // No subscription has such a name, and none has an empty one. So this ends nothing.
        Worded::Unsubscribe => Operation::Unsubscribe { sid: "", after: None },
    };
    Ok(Next::Operation(operation, length))
}

fn publication<'a>(
    input: &'a [u8],
    line_length: usize,
    words: Words<'a>,
    has_headers: bool,
    bounds: &OperationBounds,
) -> Result<Next<'a>, Malformed> {
    let (subject, reply, headers_length, length) = match (has_headers, words.as_slice()) {
        (false, [subject, length]) => (*subject, None, None, *length),
        (false, [subject, reply, length]) => (*subject, Some(*reply), None, *length),
        (true, [subject, headers, length]) => (*subject, None, Some(*headers), *length),
        (true, [subject, reply, headers, length]) => (*subject, Some(*reply), Some(*headers), *length),
        _ => return Err(Malformed::Arguments),
    };
    let length = number(length)?;
    let headers_length = headers_length.map(number).transpose()?;
    if headers_length.is_some_and(|headers| headers > length) {
        return Err(Malformed::Arguments);
    }
    if length > bounds.payload_bytes_max as u64 {
        return Err(Malformed::PayloadTooLarge);
    }
    // Both numbers are within limits of type `usize`, so the conversion cannot fail.
    let [length, headers_length] = [length, headers_length.unwrap_or(0)].map(|n| usize::try_from(n).unwrap_or(0));
    let rest = input.get(line_length..).unwrap_or_default();
    let whole = length + CRLF.len();
    let Some(whole_message) = rest.get(..whole) else { return Ok(Next::Missing(whole - rest.len())) };
    let Some(bytes) = whole_message.strip_suffix(CRLF) else { return Err(Malformed::Unknown) };
    let (headers, payload) = bytes.split_at(headers_length);
    let message = Message { subject, reply, headers: has_headers.then_some(headers), payload };
    Ok(Next::Operation(Operation::Publish(message), line_length + whole))
}

fn subscription(words: Words<'_>) -> Result<Operation<'_>, Malformed> {
    match *words.as_slice() {
        [subject, sid] => Ok(Operation::Subscribe { subject, queue: None, sid }),
        [subject, queue, sid] => Ok(Operation::Subscribe { subject, queue: Some(queue), sid }),
        _ => Err(Malformed::Arguments),
    }
}

fn unsubscription(words: Words<'_>) -> Result<Operation<'_>, Malformed> {
    match *words.as_slice() {
        [sid] => Ok(Operation::Unsubscribe { sid, after: None }),
        // Zero and anything that is not a number mean the same as no number.
        [sid, after] => Ok(Operation::Unsubscribe { sid, after: words::number(after).filter(|after| *after > 0) }),
        _ => Err(Malformed::Arguments),
    }
}

/// The words of a line. No operation has more than four.
type Words<'a> = crate::words::Words<'a, 4>;

fn number(word: &str) -> Result<u64, Malformed> {
    words::number(word).ok_or(Malformed::Arguments)
}

#[cfg(test)]
mod tests;
