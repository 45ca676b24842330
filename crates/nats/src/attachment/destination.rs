//! The subjects of a message for the NATS servers, checked before it is sent.
//!
//! The check is necessary because clients choose the subjects that acknowledgements go to. An illegal subject makes
//! the client library panic. It can also make the NATS server close the connection, and then other waiting messages
//! are lost as well.

use async_nats::Subject;
use async_nats::message::OutboundMessage;
use bytes::Bytes;

use crate::own_messages::Marks;
use crate::words::LINE_BYTES_MAX;

/// The bytes of a protocol line without its subjects: the operation, two lengths and the blanks.
const LINE_OVERHEAD_BYTES: usize = 64;

/// A subject that every NATS server accepts, and perhaps a reply subject.
#[derive(Clone, Copy, Debug)]
pub(super) struct Destination<'a> {
    subject: &'a str,
    reply: Option<&'a str>,
}

impl<'a> Destination<'a> {
    /// Checks these subjects. Returns `None` if one of them is illegal, or if a line with both is longer than
    /// servers accept.
    pub(super) fn new(subject: &'a str, reply: Option<&'a str>) -> Option<Self> {
        let destination = Self { subject, reply };
        let fits = destination.bytes().saturating_add(LINE_OVERHEAD_BYTES) <= LINE_BYTES_MAX;
        (fits && is_subject(subject) && reply.is_none_or(is_subject)).then_some(destination)
    }

    /// The length of both subjects.
    pub(super) fn bytes(&self) -> usize {
        self.subject.len().saturating_add(self.reply.map_or(0, str::len))
    }

    /// A message to this destination, with the next mark.
    pub(super) fn message(&self, marks: &Marks, payload: Bytes) -> OutboundMessage {
        let headers = Some(marks.next_headers(self.subject));
        OutboundMessage { subject: Subject::from(self.subject), reply: self.reply.map(Subject::from), payload, headers }
    }
}

/// Whether a text is a legal subject for every client and server on the way. Some clients end a subject at any
/// white space.
fn is_subject(text: &str) -> bool {
    !text.split('.').any(str::is_empty) && !text.contains(|c: char| c.is_whitespace() || c.is_control())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::own_messages::CLUSTER_HEADER;

    #[test]
    fn a_subject_that_is_invalid_or_too_long_for_a_line_is_not_published_to() {
        let longest = "a".repeat(LINE_BYTES_MAX - LINE_OVERHEAD_BYTES);
        for subject in ["a", "a.*", "a.>", "_INBOX.x.1", "caf\u{e9}", &longest] {
            assert!(Destination::new(subject, None).is_some(), "{subject}");
        }
        let odd = ["", ".", "a..b", "a b", "a\rb", "a\nb", "a\0", "a\u{a0}b", "a\r\nPUB b 0\r\n", &"a".repeat(5000)];
        for subject in odd {
            assert!(Destination::new(subject, None).is_none(), "{subject:?}");
            assert!(Destination::new("a", Some(subject)).is_none(), "{subject:?}");
        }
        assert!(Destination::new(&longest, Some("b")).is_none(), "both are on one line");
    }

    fn text() -> impl Strategy<Value = String> {
        let bytes = prop::collection::vec(any::<u8>(), 0..20);
        let bytes = bytes.prop_map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
        prop_oneof![any::<String>(), bytes, "[a.\r\n\t :]{1,8}", "[a-z]{4000,4100}"]
    }

    proptest! {
        #[test]
        fn any_bytes_are_a_destination_that_stays_one_line_or_none(
            subject in text(), reply in prop::option::of(text()), cluster_id in text(),
        ) {
            let marks = Marks::new(cluster_id.as_str().into(), "source".to_owned());
            // The client library must not panic, whatever the subjects are.
            let _ = marks.next_headers(&subject);
            if let Some(destination) = Destination::new(&subject, reply.as_deref()) {
                let message = destination.message(&marks, Bytes::new());
                prop_assert!(message.subject.is_valid() && message.reply.is_none_or(|reply| reply.is_valid()));
                let is_marked = message.headers.is_some_and(|headers| headers.get(CLUSTER_HEADER).is_some());
                prop_assert_eq!(is_marked, !cluster_id.contains(['\r', '\n']));
            }
        }
    }
}
