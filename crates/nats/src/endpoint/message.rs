//! A message between clients, and how it is written to a subscriber.

use crate::words::CRLF;

/// Room for two numbers, and for the blanks and line ends around them.
const FRAMING_BYTES: usize = 64;

/// A message. All parts borrow from what the publisher sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message<'a> {
    /// Its subject.
    pub subject: &'a str,
    /// Where answers go.
    pub reply: Option<&'a str>,
    /// The header block from `NATS/1.0` to the empty line.
    pub headers: Option<&'a [u8]>,
    /// Its payload.
    pub payload: &'a [u8],
}

impl<'a> Message<'a> {
    /// What a requester gets when its request has no responder.
    pub fn no_responders(inbox: &'a str) -> Self {
        Self { subject: inbox, reply: None, headers: Some(b"NATS/1.0 503\r\n\r\n"), payload: b"" }
    }
}

impl Message<'_> {
    /// The size of headers and payload, which limits and metrics count.
    pub(crate) fn bytes(&self) -> usize {
        self.headers.map_or(0, <[u8]>::len) + self.payload.len()
    }

    /// The most bytes that [`Message::write`] adds.
    pub(crate) fn written_bytes_max(&self, sid: &str) -> usize {
        self.subject.len() + sid.len() + self.reply.map_or(0, str::len) + self.bytes() + FRAMING_BYTES
    }

    /// Writes the message for the subscription that its client calls `sid`. Headers are left out for a client that
    /// does not understand them.
    pub(crate) fn write(&self, sid: &str, takes_headers: bool, into: &mut Vec<u8>) {
        // Some client libraries close the connection when they get an empty header block.
        let headers = self.headers.filter(|headers| takes_headers && !headers.is_empty());
        into.extend_from_slice(if headers.is_some() { b"HMSG " } else { b"MSG " });
        for word in [Some(self.subject), Some(sid), self.reply].into_iter().flatten() {
            into.extend_from_slice(word.as_bytes());
            into.push(b' ');
        }
        if let Some(headers) = headers {
            write_number(headers.len(), into);
            into.push(b' ');
        }
        let headers = headers.unwrap_or_default();
        write_number(headers.len() + self.payload.len(), into);
        into.extend_from_slice(CRLF);
        into.extend_from_slice(headers);
        into.extend_from_slice(self.payload);
        into.extend_from_slice(CRLF);
    }
}

fn write_number(number: usize, into: &mut Vec<u8>) {
    into.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(message: Message<'_>, takes_headers: bool, expected: &str) {
        let mut written = Vec::new();
        message.write("7", takes_headers, &mut written);
        assert_eq!(String::from_utf8(written.clone()).unwrap(), expected);
        assert!(written.len() <= message.written_bytes_max("7"));
    }

    #[test]
    fn a_message_is_written_as_its_subscriber_understands_it() {
        let plain = Message { subject: "a.b", reply: None, headers: None, payload: b"hello, world" };
        check(plain, true, "MSG a.b 7 12\r\nhello, world\r\n");
        check(Message { reply: Some("c"), payload: b"", ..plain }, false, "MSG a.b 7 c 0\r\n\r\n");
        let with_headers = Message { headers: Some(b"NATS/1.0\r\n\r\n"), ..plain };
        check(with_headers, true, "HMSG a.b 7 12 24\r\nNATS/1.0\r\n\r\nhello, world\r\n");
        check(with_headers, false, "MSG a.b 7 12\r\nhello, world\r\n");
        check(Message { headers: Some(b""), ..plain }, true, "MSG a.b 7 12\r\nhello, world\r\n");
    }
}
