//! A client of the endpoint with its rights. It needs both the endpoint's own permission and that of the gate.

use std::sync::Arc;

use liftbridge_auth::{Action, Authorized};
use liftbridge_broker::SubjectMessage;
use liftbridge_gate::{Caller, Delay, Need, Pass};
use liftbridge_pool::SchedulerHandle;

use crate::endpoint::Permissions;
use crate::message_sink::Forbidden;

/// The publisher of a connection's messages.
#[derive(Debug)]
pub struct Sender {
    pass: Pass,
    pub(crate) permissions: Arc<Permissions>,
    /// What a quota makes the client wait before its next message.
    pub(crate) delay: Option<Delay>,
    /// Its share of the processors, for the tasks that it starts.
    pub(crate) turns: Option<SchedulerHandle>,
}

impl Sender {
    /// A client that has logged in at the gate, with its permissions at the endpoint.
    pub fn new(caller: &Caller, permissions: Arc<Permissions>) -> Self {
        let mut pass = caller.pass();
        Self { delay: pass.first_delay(), pass, permissions, turns: None }
    }

    pub(crate) fn caller(&self) -> &Caller {
        self.pass.caller()
    }

    /// Lets go of the rules that the last message has passed, so that an idle client does not keep them in memory.
    pub(crate) fn forget_rules(&mut self) {
        self.pass = self.caller().pass();
    }

    /// Lets a message pass to streams, and counts it for quotas.
    #[inline]
    pub(crate) fn admit_to_streams<'a>(
        &mut self,
        message: SubjectMessage<'a>,
    ) -> Result<Authorized<SubjectMessage<'a>>, Forbidden> {
        let bytes = message.payload_bytes();
        let message = self.pass.admit(message).map_err(|_| Forbidden::Publish)?;
        self.delay = self.pass.spend(bytes);
        Ok(message)
    }

    /// Lets a message pass that no stream stores. Quotas do not count it.
    #[inline]
    pub(crate) fn admit_unstored(&mut self, subject: &str) -> Result<(), Forbidden> {
        self.pass.admit(Need::on(Action::PublishToSubject, subject)).map(drop).map_err(|_| Forbidden::Publish)
    }

    /// Checks that the server may send the answer for a message on `subject` to `inbox`. The gate's rules count like
    /// those of [`Permissions::allow_answers_on`].
    pub(crate) fn check_answer(&mut self, subject: &str, inbox: &str) -> Result<(), Forbidden> {
        // A client that may not publish here must not learn from the error that a stream is on the subject.
        self.check_inbox(inbox).or_else(|forbidden| self.admit_unstored(subject).and(Err(forbidden)))
    }

    /// The same for the answer to a call of JetStream's API, which needs no right on its subject.
    pub(crate) fn check_inbox(&self, inbox: &str) -> Result<(), Forbidden> {
        if self.permissions.allow_answers_on(inbox) && self.caller().admit_inbox(inbox).is_ok() {
            return Ok(());
        }
        Err(Forbidden::Answer(inbox.to_owned()))
    }
}
