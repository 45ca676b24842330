//! Messages on the NATS servers that are for this server itself and not for streams: questions of other servers,
//! and their answers.
//!
//! This module has the subscriptions for them and limits how many may wait.

use bytes::Bytes;
use liftbridge_types::Header;
use tokio::sync::mpsc;

use super::command_buffer::{Answered, CommandBuffer};
use crate::headers;
use crate::message_sink::Published;

/// The most letters that wait in one mailbox. Further ones are dropped.
const LETTERS_MAX: usize = 1024;
/// The largest letter. A question holds a name, and an answer holds an address.
const LETTER_BYTES_MAX: usize = 8 * 1024;
/// The number of the first mailbox's subscription. The numbers for partitions count from 1 and never get this high.
const FIRST_NUMBER: u64 = 1 << 62;

/// A message for this server itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ControlMessage {
    pub(super) subject: String,
    pub(super) reply: Option<String>,
    pub(super) headers: Vec<Header>,
    pub(super) payload: Bytes,
}

/// The subscriptions for messages to this server itself.
#[derive(Debug, Default)]
pub(super) struct Mailboxes(Vec<Mailbox>);

#[derive(Debug)]
struct Mailbox {
    subject: String,
    letters: mpsc::Sender<ControlMessage>,
}

impl Mailboxes {
    /// Opens a mailbox for this subject. Returns the receiver of its letters.
    pub(super) fn open(&mut self, subject: String) -> mpsc::Receiver<ControlMessage> {
        let (letters, received) = mpsc::channel(LETTERS_MAX);
        self.0.push(Mailbox { subject, letters });
        received
    }

    /// Makes all subscriptions at a server.
    pub(super) fn tell_all(&self, commands: &mut CommandBuffer) {
        for (mailbox, number) in self.0.iter().zip(FIRST_NUMBER..) {
            commands.subscribe(&format!("SUB {} {number}\r\n", mailbox.subject), number);
        }
    }

    /// Takes the server's answer to a subscription, if it belongs to a mailbox.
    pub(super) fn on_answer(&self, answered: &Answered) {
        if let (Some(mailbox), Some(reason)) = (self.numbered(answered.subscription), &answered.refusal) {
            tracing::warn!(subject = mailbox.subject, reason, "other servers cannot speak to this one over NATS");
        }
    }

    /// Puts a message into the mailbox with this number. A message that is too large, or for which there is no
    /// room, is dropped.
    pub(super) fn take(&self, number: u64, published: &Published<'_>) {
        let Published { subject, reply, headers, payload } = published;
        let Some(mailbox) = self.numbered(number) else { return };
        let bytes = subject.len() + reply.map_or(0, str::len) + headers.as_ref().map_or(0, Bytes::len) + payload.len();
        if bytes > LETTER_BYTES_MAX {
            return;
        }
        // Copied, because a slice would keep the whole read buffer in memory.
        let headers = headers.as_deref().map(Bytes::copy_from_slice).as_ref().map(headers::parse).unwrap_or_default();
        let (subject, reply) = ((*subject).to_owned(), reply.map(str::to_owned));
        // If the mailbox is full, the letter is dropped. NATS gives no guarantee of delivery anyway.
        let _ = mailbox.letters.try_send(ControlMessage {
            subject,
            reply,
            headers,
            payload: Bytes::copy_from_slice(payload),
        });
    }

    fn numbered(&self, number: u64) -> Option<&Mailbox> {
        self.0.get(usize::try_from(number.checked_sub(FIRST_NUMBER)?).ok()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_letter_comes_to_its_mailbox_whatever_its_headers_are_and_a_large_one_does_not() {
        let mut mailboxes = Mailboxes::default();
        let mut received = ["a", "b"].map(|subject| mailboxes.open(subject.to_owned()));
        let published = |subject, headers: &'static [u8], payload| {
            let (headers, payload) = (Some(Bytes::from_static(headers)), Bytes::from(payload));
            Published { subject, reply: Some("r"), headers, payload }
        };
        mailboxes.take(FIRST_NUMBER + 1, &published("b", b"garbage\r\n\xff\r\n", b"hi".to_vec()));
        mailboxes.take(FIRST_NUMBER, &published("a", b"NATS/1.0\r\n\r\n", vec![0; LETTER_BYTES_MAX]));
        mailboxes.take(FIRST_NUMBER + 2, &published("c", b"", Vec::new()));
        mailboxes.take(1, &published("d", b"", Vec::new()));
        let (subject, reply) = ("b".to_owned(), Some("r".to_owned()));
        assert_eq!(
            received[1].try_recv(),
            Ok(ControlMessage { subject, reply, headers: Vec::new(), payload: "hi".into() })
        );
        assert!(received.iter_mut().all(|letters| letters.try_recv().is_err()));
    }
}
