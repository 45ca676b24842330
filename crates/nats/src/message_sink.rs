//! The interface through which the messages of NATS clients get into streams.

use std::pin::Pin;

use bytes::Bytes;

use crate::sender::Sender;

/// One message from a NATS client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Published<'a> {
    /// The subject it was published on, without wildcards.
    pub subject: &'a str,
    /// The reply subject, if the sender expects an answer.
    pub reply: Option<&'a str>,
    /// The header block with its original bytes, from `NATS/1.0` to the empty line; `None` = there are no headers.
    pub headers: Option<Bytes>,
    /// The payload.
    pub payload: Bytes,
}

/// The sender lacks this permission, so its message was not accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Forbidden {
    /// To publish on the subject.
    Publish,
    /// To have an acknowledgement sent to this subject.
    Answer(String),
}

/// The caller must await this before it hands over the next message. It stands for missing room in a partition, or
/// for a partition that is being resumed.
pub type Waiting = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Takes the messages of one connection. They are stored in the order in which they were taken.
pub trait MessageSink: Send {
    /// Whether a partition stores messages on `subject`. Then requests on this subject count as having a responder.
    fn reaches(&mut self, subject: &str) -> bool;

    /// Whether a message on `subject` is a call of the server itself. Then only [`Self::take`] gets it.
    fn is_call(&self, _subject: &str) -> bool {
        false
    }

    /// Takes a message, and has the gate decide on it. If this returns a future, the caller must await it before it
    /// calls any other method.
    ///
    /// # Errors
    /// When the sender lacks a permission that the message needs.
    fn take(&mut self, sender: &mut Sender, message: Published<'_>) -> Result<Option<Waiting>, Forbidden>;

    /// Hands over the messages that were taken. Call this when no more messages are at hand, before waiting for
    /// more.
    #[must_use = "the publisher may have to wait"]
    fn hand_over(&mut self) -> Option<Waiting>;
}
