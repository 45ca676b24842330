//! The error lines for missing permissions on a subject. The texts are those of nats-server. Client libraries
//! recognise their beginning and go on, while some end the connection after any other error.

use std::fmt::Write as _;

/// An operation for which the client lacks the permission. Subjects are the bytes that the client has sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Violation<'a> {
    Publish {
        subject: &'a [u8],
    },
    Subscribe {
        subject: &'a [u8],
        queue: Option<&'a str>,
    },
    /// To have an answer sent to this subject.
    Answer {
        subject: &'a [u8],
    },
}

impl Violation<'_> {
    /// The line that the client is sent.
    pub(crate) fn line(self) -> String {
        let what = match self {
            Self::Publish { subject } => format!("Publish to {}", quoted(subject)),
            Self::Subscribe { subject, queue: None } => format!("Subscription to {}", quoted(subject)),
            Self::Subscribe { subject, queue: Some(queue) } => {
                format!("Subscription to {} using queue {}", quoted(subject), quoted(queue.as_bytes()))
            }
            Self::Answer { subject } => format!("Publish with Reply of {}", quoted(subject)),
        };
        format!("-ERR 'Permissions Violation for {what}'\r\n")
    }
}

/// Quotes the subject and escapes its control characters, so that it stays on one line.
fn quoted(subject: &[u8]) -> String {
    let mut text = String::from("\"");
    for chunk in subject.utf8_chunks() {
        for character in chunk.valid().chars() {
            match character {
                '"' | '\\' => text.extend(['\\', character]),
                _ if character.is_control() => text.extend(character.escape_default()),
                _ => text.push(character),
            }
        }
        for byte in chunk.invalid() {
            // Writing to a string cannot fail.
            let _ = write!(text, "\\x{byte:02x}");
        }
    }
    text.push('"');
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subject_is_quoted_as_nats_server_does_it() {
        for (subject, expected) in [
            (&b"a.b"[..], r#""a.b""#),
            ("caf\u{e9}".as_bytes(), "\"caf\u{e9}\""),
            (b"caf\xe9", r#""caf\xe9""#),
            (b"a\"\\", r#""a\"\\""#),
        ] {
            let expected = format!("-ERR 'Permissions Violation for Publish to {expected}'\r\n");
            assert_eq!(Violation::Publish { subject }.line(), expected);
        }
        assert_eq!(quoted("a\u{85}\r\n".as_bytes()).lines().count(), 1);
    }
}
