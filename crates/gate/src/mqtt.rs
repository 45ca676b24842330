//! The rights of MQTT's clients. They are about the subject of a topic, whichever stream has it.

use liftbridge_auth::{Action, Authorized};
use liftbridge_broker::{KickMqttSession, Publish};

use crate::caller::Caller;
use crate::needs::{Change, Need, NeedsRights, shortened};
use crate::pass::Pass;
use crate::refusal::Refusal;

impl Caller {
    /// Lets a client have a session.
    ///
    /// # Errors
    /// When it has no login, and the rules give such a client nothing.
    pub fn admit_mqtt_session(&self) -> Result<Authorized<()>, Refusal> {
        if self.is_welcome() {
            return Ok(Authorized::by_gate((), self.owner()));
        }
        // This records the denial.
        self.ask(Need::on_cluster(Action::FetchMetadata))
    }
}

impl Pass {
    /// Lets a message pass whose topic has this subject.
    ///
    /// # Errors
    /// See [`Self::admit`].
    pub fn admit_to_topic(&mut self, subject: &str, request: Publish) -> Result<Authorized<Publish>, Refusal> {
        self.admit(Need::on(Action::PublishToSubject, subject))?;
        Ok(Authorized::by_gate(request, self.caller().owner()))
    }
}

impl NeedsRights for KickMqttSession {
    fn need(&self) -> Need<'_> {
        Need::on_cluster(Action::MaintainCluster)
    }

    fn call(&self) -> &'static str {
        "KickMqttSession"
    }
}

impl Change for KickMqttSession {
    fn details(&self) -> String {
        format!("user={} client_id={}", self.user.as_deref().map_or("", shortened), shortened(&self.client_id))
    }
}
