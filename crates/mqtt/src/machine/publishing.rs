//! The messages of a client, from PUBLISH to their acks. Many are on their way at once.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use liftbridge_mqtt_state::{AppendAttempt, Arrival, InvalidTopic, PacketId, Qos, TopicMessage, subject_of};

use super::system_topics::{bridge_status_denied, check_writable, foreign_feature, is_bridge_status};
use super::{Append, Effect, Event, Machine, SaveCause, Server, Unfinished};
use crate::config::IfRefused;
use crate::packet::{Ack, Version};
use crate::refusal::{Reason, Refusal};

/// The most messages without an outcome. The server then stops reading, although section 3.3.4 allows a DISCONNECT:
/// some clients ignore a Receive Maximum, and would send the same messages again each time.
pub(crate) const RECEIVE_MAX: u16 = 1024;
pub(crate) const ALIAS_MAX: u16 = 16;
/// The server also stops reading at this size of their payloads.
const UNANSWERED_BYTES_MAX: usize = 4 << 20;

/// How a message has succeeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stored {
    Now,
    /// It is a duplicate, or needs no storing.
    Before,
}

#[derive(Debug)]
struct Unanswered {
    packet_id: PacketId,
    qos: Qos,
    /// These two are for NATS subscribers.
    subject: String,
    payload: Bytes,
    memory_bytes: usize,
    outcome: Option<Result<Stored, Refusal>>,
}

#[derive(Debug, Default)]
pub(super) struct Publishes {
    aliases: BTreeMap<u16, String>,
    unanswered: VecDeque<Unanswered>,
    unanswered_bytes: usize,
    answered_count: usize,
}

impl Publishes {
    pub(super) fn has_room(&self) -> bool {
        self.unanswered.len() < RECEIVE_MAX.into() && self.unanswered_bytes < UNANSWERED_BYTES_MAX
    }

    fn next_number(&self) -> usize {
        self.answered_count + self.unanswered.len()
    }

    fn push(&mut self, packet_id: PacketId, subject: String, message: &TopicMessage) -> &mut Unanswered {
        let memory_bytes = message.memory_bytes();
        self.unanswered_bytes += memory_bytes;
        let payload = message.payload.clone();
        self.unanswered.push_back_mut(Unanswered {
            packet_id,
            qos: message.qos,
            subject,
            payload,
            memory_bytes,
            outcome: None,
        })
    }

    /// Section 3.3.2.3.4.
    fn use_alias(&mut self, alias: u16, topic: &mut String) -> Result<(), Refusal> {
        if !(1..=ALIAS_MAX).contains(&alias) {
            return Err(Reason::InvalidAlias.because(format_args!("a topic alias is a number from 1 to {ALIAS_MAX}")));
        }
        if topic.is_empty() {
            let unknown = || Reason::ProtocolError.because("the topic alias is not set on this connection");
            topic.clone_from(self.aliases.get(&alias).ok_or_else(unknown)?);
        } else {
            subject_of(topic)?;
            self.aliases.insert(alias, topic.clone());
        }
        Ok(())
    }
}

impl Machine {
    pub(crate) fn has_unanswered(&self) -> bool {
        !self.publishes.unanswered.is_empty()
    }

    /// Whether the next answer is due, and ends the connection.
    pub(crate) fn has_failed_message(&self) -> bool {
        self.publishes.unanswered.front().is_some_and(|message| message.outcome.is_some())
    }

    /// The memory of the messages without an answer.
    pub(crate) fn unanswered_bytes(&self) -> usize {
        self.publishes.unanswered_bytes
    }

    pub(crate) fn answered_count(&self) -> usize {
        self.publishes.answered_count
    }

    /// A persistent session takes QoS 2 one message at a time. If one failed and the next was stored, their repetitions
    /// would not restore their order [MQTT-4.6.0-5]. And a repeated id needs the outcome of its first use.
    pub(super) fn must_publish_wait(&self, id: PacketId, message: &TopicMessage) -> bool {
        message.qos == Qos::ExactlyOnce
            && self.has_unanswered()
            && (self.is_persistent() || self.state.unreleased.contains(id))
    }

    pub(super) fn on_publish(
        &mut self,
        id: PacketId,
        alias: Option<u16>,
        mut message: TopicMessage,
        server: &mut impl Server,
    ) -> Result<(), Refusal> {
        if let Some(alias) = alias {
            self.publishes.use_alias(alias, &mut message.topic)?;
        }
        let subject = match subject_of(&message.topic) {
            Ok(subject) => subject,
            Err(error @ InvalidTopic::TooLong) => return self.skip_append(id, &message, Err(error.into())),
            // [MQTT-3.3.2-2]
            Err(error) => return Err(error.into()),
        };
        if message.topic.starts_with('$') {
            if let Err(refusal) = check_writable(&message.topic) {
                return self.skip_append(id, &message, Err(refusal));
            }
            if is_bridge_status(&message.topic) && !server.may_publish(&subject) {
                self.count(Event::MessageRefused(bridge_status_denied()));
                return self.skip_append(id, &message, Ok(Stored::Before));
            }
            self.effects.extend(foreign_feature(&message.topic).map(|hint| Effect::Count(Event::ForeignFeature(hint))));
        }
        let append = Append { number: self.publishes.next_number(), subject, message, attempt: None };
        if append.message.qos == Qos::ExactlyOnce {
            return self.on_exactly_once(id, append, server);
        }
        self.append(id, append);
        Ok(())
    }

    /// Until PUBREL, the same packet id must not be delivered again [MQTT-4.3.3-10]. For that, the id is saved with a
    /// message id before the append. After a crash, the stream recognises the message id.
    fn on_exactly_once(&mut self, id: PacketId, mut append: Append, server: &mut impl Server) -> Result<(), Refusal> {
        let unreleased = &self.state.unreleased;
        if !unreleased.contains(id) {
            // A denied message must cost no save. One that was stored before the rules changed still gets its answer.
            if let Err(refusal) = server.check_publish(&append.subject) {
                return self.skip_append(id, &append.message, Err(refusal));
            }
            let is_full = self.is_persistent() && unreleased.count() >= RECEIVE_MAX.into();
            if is_full || !server.reserve_unreleased(unreleased.memory_bytes()) {
                return Err(Reason::ReceiveMaximum.because("too many messages with QoS 2 wait for their PUBREL"));
            }
        }
        let first_attempt = AppendAttempt {
            message_id: format!("{}-{:x}", self.client.connection, append.number),
            partition: server.partition_of(&append.message.topic),
        };
        let Arrival::Store(attempt) = self.state.unreleased.on_publish(id, &append.message, first_attempt) else {
            return self.skip_append(id, &append.message, Ok(Stored::Before));
        };
        append.attempt = Some(attempt);
        if self.is_persistent() {
            let save = self.require_save(SaveCause::Request);
            self.unfinished = Some(Box::new(Unfinished::Append { append, packet_id: id, save }));
        } else {
            self.append(id, append);
        }
        Ok(())
    }

    pub(super) fn append(&mut self, id: PacketId, append: Append) {
        debug_assert_eq!(append.number, self.publishes.next_number(), "a message has overtaken this one");
        self.publishes.push(id, append.subject.clone(), &append.message);
        self.effects.push_back(Effect::Append(append));
    }

    /// Gives a message its outcome at once. Its answer still waits for those of the earlier ones.
    fn skip_append(
        &mut self,
        id: PacketId,
        message: &TopicMessage,
        outcome: Result<Stored, Refusal>,
    ) -> Result<(), Refusal> {
        self.count(Event::Request { bytes: message.payload.len() });
        self.publishes.push(id, String::new(), message).outcome = Some(outcome);
        self.answer_publishes()
    }

    /// Takes the outcome of an [`Effect::Append`].
    ///
    /// # Errors
    /// Why the connection has to end. No later message is answered then.
    pub(crate) fn on_appended(&mut self, number: usize, outcome: Result<Stored, Refusal>) -> Result<(), Refusal> {
        let index = number.checked_sub(self.publishes.answered_count);
        if let Some(message) = index.and_then(|index| self.publishes.unanswered.get_mut(index)) {
            message.outcome = Some(outcome);
        }
        self.answer_publishes()
    }

    /// Acks leave in the order of their messages [MQTT-4.6.0-2], [MQTT-4.6.0-3].
    fn answer_publishes(&mut self) -> Result<(), Refusal> {
        while let Some(Unanswered { qos, outcome: Some(outcome), .. }) = self.publishes.unanswered.front() {
            // Clients drop a message whose ack has an error [MQTT-4.4.0-2], so a fault that passes is never one. And
            // MQTT 3.1.1 has no errors in acks.
            let cannot_tell = self.packets.version == Version::V3 && *qos != Qos::AtMostOnce;
            if let Err(refusal) = outcome
                && (refusal.is_transient() || cannot_tell && self.config.if_refused == IfRefused::Close)
            {
                return Err(refusal.clone());
            }
            if let Some(message) = self.publishes.unanswered.pop_front() {
                self.answer(message);
            }
        }
        if self.publishes.unanswered.is_empty() {
            self.publishes.unanswered.shrink_to(64);
            self.effects.shrink_to(64);
        }
        Ok(())
    }

    fn answer(&mut self, Unanswered { packet_id, qos, subject, payload, memory_bytes, outcome }: Unanswered) {
        self.publishes.answered_count += 1;
        self.publishes.unanswered_bytes -= memory_bytes;
        if outcome == Some(Ok(Stored::Now)) {
            self.effects.push_back(Effect::Announce { subject, payload });
        }
        let refusal = outcome.and_then(Result::err);
        match qos {
            Qos::AtMostOnce => {}
            // [MQTT-4.3.2-4]
            Qos::AtLeastOnce => self.packets.ack(Ack::Acknowledged, packet_id, refusal.as_ref()),
            // [MQTT-4.3.3-8]. After an error, the id is free again [MQTT-4.3.3-9].
            Qos::ExactlyOnce => {
                self.packets.ack(Ack::Received, packet_id, refusal.as_ref());
                match refusal {
                    None => self.state.unreleased.on_stored(packet_id),
                    Some(_) => _ = self.state.unreleased.release(packet_id),
                }
                self.save_before_output(SaveCause::Request);
            }
        }
        self.effects.extend(refusal.map(|refusal| Effect::Count(Event::MessageRefused(refusal))));
    }

    /// After PUBCOMP, the id stands for a new message [MQTT-4.3.3-11], [MQTT-4.3.3-12]. So the next server must know.
    pub(super) fn on_pubrel(&mut self, id: PacketId) {
        let is_known = self.state.unreleased.release(id);
        if is_known {
            self.save_before_output(SaveCause::Request);
        }
        let refusal = (!is_known).then(|| Reason::UnknownPacketId.because("the message is released already"));
        self.packets.ack(Ack::Completed, id, refusal.as_ref());
    }
}
