//! The NATS subjects on which servers of a cluster ask each other.

use liftbridge_types::BrokerId;

/// The subjects for the cluster with one namespace.
#[derive(Clone, Debug)]
pub(crate) struct Questions {
    /// The prefix of all subjects.
    prefix: String,
}

impl Questions {
    pub(crate) fn new(namespace: &str) -> Self {
        Self { prefix: format!("{namespace}.nats.") }
    }

    /// Asks for the address of a member of the cluster. The answer is the address at which other servers reach that
    /// member.
    pub(crate) fn members(&self) -> String {
        format!("{}members", self.prefix)
    }

    /// Asks `server` whether NATS messages reach the partitions that it leads of a stream. The payload is the
    /// stream's name. The answer is empty and means yes.
    pub(crate) fn reached(&self, server: &BrokerId) -> String {
        format!("{}reached.{server}", self.prefix)
    }

    /// Asks the endpoint that the asking server is attached to whether it knows a stream. Payload and answer are
    /// the same as for [`Questions::reached`].
    pub(crate) fn known(&self) -> String {
        format!("{}known", self.prefix)
    }

    /// The part of `subject` after the prefix; `None` = the subject is not for a question.
    pub(crate) fn asked_on<'a>(&self, subject: &'a str) -> Option<&'a str> {
        subject.strip_prefix(&self.prefix)
    }
}
