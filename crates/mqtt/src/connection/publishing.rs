//! The messages of a client, from PUBLISH to their acks.

use liftbridge_auth::{Action, Authorized};
use liftbridge_broker::Publish;
use liftbridge_gate::Need;
use liftbridge_mqtt_state::{Append, Arrival, InvalidTopic, PacketId, Qos, TopicMessage, subject_of};
use tokio::time::timeout_at;

use super::Connection;
use super::pending::{ALIAS_MAX, Pending, RECEIVE_MAX, Stored, not_committed};
use super::saving::SaveCause;
use crate::config::IfRefused;
use crate::packet::{Ack, Version};
use crate::refusal::{Reason, Refusal};

impl Connection {
    pub(super) async fn on_publish(
        &mut self,
        id: PacketId,
        alias: Option<u16>,
        mut message: TopicMessage,
    ) -> Result<(), Refusal> {
        self.session.check_may_publish(&self.key).await?;
        self.context.metrics.received.increment(1);
        if let Some(alias) = alias {
            self.use_alias(alias, &mut message.topic)?;
        }
        let mut pending =
            Pending { id, qos: message.qos, subject: String::new(), payload: message.payload.clone(), outcome: None };
        let admitted = match subject_of(&message.topic) {
            Ok(subject) => {
                pending.subject = subject;
                self.admit(&pending, message).await
            }
            Err(error @ InvalidTopic::TooLong) => Err(error.into()),
            Err(error) => return Err(error.into()),
        };
        match admitted {
            Ok(Some(request)) => self.publishes.publish(request, pending),
            Err(refusal) if refusal.is_transient() || refusal.reason == Reason::ReceiveMaximum => return Err(refusal),
            other => self.publishes.push(Pending { outcome: Some(other.map(|_| Stored::Before)), ..pending }),
        }
        Ok(())
    }

    pub(super) fn on_pubrel(&mut self, id: PacketId) {
        let is_known = self.state.receipts.release(id);
        if is_known {
            self.save_before_output(SaveCause::Request);
        }
        let refusal = (!is_known).then(|| Reason::UnknownPacketId.because("the message is released already"));
        self.output.packets.ack(Ack::Completed, id, refusal.as_ref());
    }

    /// Answers the messages whose outcomes are known. After an error, it answers no later one.
    pub(super) fn answer_publishes(&mut self) -> Result<(), Refusal> {
        while let Some(&Pending { id, qos, ref subject, ref payload, outcome: Some(ref outcome) }) =
            self.publishes.first()
        {
            let cannot_tell = self.output.packets.version == Version::V3 && qos != Qos::AtMostOnce;
            let must_close = cannot_tell && self.context.config.if_refused == IfRefused::Close;
            match outcome {
                Ok(Stored::Now) => self.context.broker.mqtt().announce(subject, payload.clone()),
                Ok(Stored::Before) => {}
                Err(refusal) if refusal.is_transient() || must_close => return Err(refusal.clone()),
                Err(refusal) => self.context.metrics.on_refused(&self.key.client_id, refusal),
            }
            match qos {
                Qos::AtMostOnce => {}
                Qos::AtLeastOnce => self.output.packets.ack(Ack::Acknowledged, id, outcome.as_ref().err()),
                Qos::ExactlyOnce => {
                    self.output.packets.ack(Ack::Received, id, outcome.as_ref().err());
                    match outcome {
                        Ok(_) => self.state.receipts.on_stored(id),
                        Err(_) => _ = self.state.receipts.release(id),
                    }
                    self.save_before_output(SaveCause::Request);
                }
            }
            self.publishes.remove_first();
        }
        Ok(())
    }

    /// Waits until all messages so far are answered.
    pub(super) async fn until_published(&mut self) -> Result<(), Refusal> {
        loop {
            self.publishes.hand_over();
            self.answer_publishes()?;
            let Some(deadline) = self.publishes.deadline() else { return Ok(()) };
            timeout_at(deadline, self.publishes.progress()).await.map_err(|_| not_committed())?;
        }
    }

    fn use_alias(&mut self, alias: u16, topic: &mut String) -> Result<(), Refusal> {
        if !(1..=ALIAS_MAX).contains(&alias) {
            return Err(Reason::InvalidAlias.because(format_args!("a topic alias is a number from 1 to {ALIAS_MAX}")));
        }
        if topic.is_empty() {
            let unknown = || Reason::ProtocolError.because("the topic alias is not set on this connection");
            topic.clone_from(self.publishes.aliases.get(&alias).ok_or_else(unknown)?);
        } else {
            subject_of(topic)?;
            self.publishes.aliases.insert(alias, topic.clone());
        }
        Ok(())
    }

    /// Does all that comes before the append. `None` if the message is a duplicate.
    async fn admit(
        &mut self,
        pending: &Pending,
        message: TopicMessage,
    ) -> Result<Option<Authorized<Publish>>, Refusal> {
        let mut append = None;
        if message.qos == Qos::ExactlyOnce {
            // A denied message must cost no save. One that was stored before the rules changed still gets its answer.
            if !self.state.receipts.contains(pending.id) {
                self.caller.confirm(&Need::on(Action::PublishToSubject, &pending.subject))?;
            }
            let Arrival::Store(noted) = Box::pin(self.note_receipt(pending.id, &message)).await? else {
                self.publishes.spend_quota(message.payload.len());
                return Ok(None);
            };
            append = Some(noted);
        }
        let stored = message.to_stored(&self.key, append.as_ref().map(|it| it.message_id.as_str()));
        self.publishes.spend_quota(stored.payload_bytes());
        let partition = append.and_then(|append| append.partition);
        let request = self.context.broker.mqtt().route(&self.context.streams, &message.topic, partition, stored);
        let request = self.publishes.pass.admit_to_topic(&pending.subject, request)?;
        if message.retain {
            let routed = self.context.routed(&self.caller, &self.key, message);
            Box::pin(self.context.broker.mqtt().retain(&request, self.session.connection(), routed)).await?;
        }
        Ok(Some(request))
    }

    async fn note_receipt(&mut self, id: PacketId, message: &TopicMessage) -> Result<Arrival, Refusal> {
        let is_persistent = self.expiry_seconds > 0;
        // If one message failed and the next was stored, their repetitions would not restore their order.
        if is_persistent || self.state.receipts.contains(id) {
            self.until_published().await?;
        }
        let receipts = &mut self.state.receipts;
        let is_full = is_persistent && receipts.count() >= RECEIVE_MAX.into();
        if !receipts.contains(id) && (is_full || !self.publishes.receipts_claim.try_resize(receipts.memory_bytes())) {
            return Err(Reason::ReceiveMaximum.because("too many messages with QoS 2 wait for their PUBREL"));
        }
        let append = Append {
            message_id: format!("{}-{:x}", self.session.connection(), self.publishes.count()),
            partition: self.context.broker.mqtt().partition_of(&self.context.streams, &message.topic),
        };
        let arrival = receipts.on_publish(id, message, append);
        if is_persistent && arrival != Arrival::Duplicate {
            self.save(SaveCause::Request).await?;
        }
        Ok(arrival)
    }
}
