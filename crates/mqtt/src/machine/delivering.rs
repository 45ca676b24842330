//! The messages for a client, from their PUBLISH to its acks.
//!
//! Messages that an earlier connection has left in flight come first [MQTT-4.4.0-1], and then those that the client has
//! missed while it was away. Retained messages come before all newer ones. So a topic's last message is its newest.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use liftbridge_mqtt_state::{
    DeliveryTerms, Filter, InFlight, PacketId, PartitionOffset, Positions, Qos, SessionState, Source,
    SubscriptionOptions, TopicMessage, for_each_match,
};

use super::{Effect, Event, Machine, SaveCause, Server, Stale, Unfinished};
use crate::message::{Delivery, LoggedMessage};
use crate::packet::{Ack, Attempt, FIRST_FAILURE_CODE, Outgoing};
use crate::refusal::Reason;

/// Deliveries stop while packets of this size have not left.
const UNSENT_BYTES_MAX: usize = 32 * 1024;

/// Why a subscriber does not get a message that matches its filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Skipped {
    Expired,
    TooLarge,
    Denied,
}

/// What [`Machine::deliver`] has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DeliveryStep {
    /// It has made a step, and may have another.
    Made,
    /// It waits for the client or for an outcome.
    Blocked,
    /// It can take a message from a stream or a queue.
    WantsMessage,
}

/// What has become of a message of a shared subscription.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SharedOutcome {
    InFlight(PacketId),
    Done,
    TooLarge,
    /// Another member should get it.
    NotTaken,
}

/// A message that several subscription ids get, while the window has no room for all copies.
#[derive(Debug)]
struct Copies {
    logged: Arc<LoggedMessage>,
    /// With QoS 0, the id is 0. The others are in the window already, because the position has passed the message.
    unsent: VecDeque<(PacketId, DeliveryTerms)>,
}

#[derive(Debug)]
pub(super) struct Deliveries {
    /// The ends of the partitions at CONNECT. Earlier messages were published while the client was away.
    connected_at: Positions,
    /// The options of that time. The client may change them before the backlog has come.
    options_while_away: BTreeMap<Filter, SubscriptionOptions>,
    copies: Option<Copies>,
    /// The message in flight that is being read again.
    reading: Option<PacketId>,
}

impl Deliveries {
    pub(super) fn new(state: &SessionState, connected_at: Positions) -> Self {
        let options_while_away = state.subscriptions.iter().map(|(filter, it)| (filter.clone(), it.options)).collect();
        Self { connected_at, options_while_away, copies: None, reading: None }
    }

    pub(super) fn on_unsubscribed(&mut self, filter: &Filter) {
        self.options_while_away.remove(filter);
    }

    /// Section 4.1 keeps only messages with QoS 1 and 2 for an absent client.
    fn was_kept(&self, message: &TopicMessage, is_own: bool) -> bool {
        let mut is_kept = false;
        for_each_match(&self.options_while_away, &message.topic, &mut |options| {
            is_kept |= options.qos.min(message.qos) != Qos::AtMostOnce && !options.leaves_out(is_own);
        });
        is_kept
    }
}

impl Machine {
    /// Makes one step with the messages that come before any new one.
    pub(crate) fn deliver(&mut self, server: &impl Server) -> DeliveryStep {
        let is_subscribing =
            matches!(self.unfinished.as_deref(), Some(Unfinished::Subscribe(it)) if it.holds_deliveries());
        let is_reading = self.deliveries.reading.is_some() || self.retained.is_reading();
        if is_subscribing || is_reading || !self.has_room_in_window() || self.unsent_bytes() >= UNSENT_BYTES_MAX {
            return DeliveryStep::Blocked;
        }
        if let Some(copies) = self.deliveries.copies.take() {
            self.send_copy(copies, server);
        } else if let Some(in_flight) = self.state.window.next_unsent().cloned() {
            self.repeat(in_flight);
        } else if self.is_turn_of_retained(server) {
            self.send_retained(server);
        } else {
            return DeliveryStep::WantsMessage;
        }
        DeliveryStep::Made
    }

    /// [MQTT-3.3.4-9]
    pub(super) fn has_room_in_window(&self) -> bool {
        self.state.window.sent_count() < self.config.in_flight_max.min(self.client.receive_max).into()
    }

    /// Takes a message from a stream, after [`DeliveryStep::WantsMessage`].
    pub(crate) fn send_logged(&mut self, logged: Arc<LoggedMessage>, server: &impl Server) {
        let LoggedMessage { delivery, place, publisher, .. } = &*logged;
        let is_own = publisher.as_ref() == Some(&self.client.key);
        let mut copies = self.state.subscriptions.copies_of(&delivery.message, *place, is_own, self.config.overlaps);
        let was_away = self.deliveries.connected_at.get(&place.partition).is_some_and(|end| place.offset < *end);
        if was_away && !self.deliveries.was_kept(&delivery.message, is_own) {
            copies.retain(|terms| terms.qos != Qos::AtMostOnce);
        }
        self.saves.note_position_change(place.partition);
        if copies.len() <= 1 {
            // A skipped message is counted already.
            let _ = copies.pop().map(|terms| self.send_new(delivery, terms, Source::Log(*place), server));
            return;
        }
        let mut unsent = VecDeque::new();
        for terms in copies {
            unsent.push_back((self.new_packet_id(&terms, Source::Log(*place)), terms));
        }
        self.deliveries.copies = Some(Copies { logged, unsent });
    }

    fn send_copy(&mut self, mut copies: Copies, server: &impl Server) {
        let Some((id, terms)) = copies.unsent.pop_front() else { return };
        // The log may have lost the message meanwhile.
        if id == 0 || self.state.window.next_unsent().is_some_and(|next| next.packet_id == id) {
            let _ = self.send_first(&copies.logged.delivery, &terms, id, &Source::Log(copies.logged.place), server);
        }
        self.deliveries.copies = (!copies.unsent.is_empty()).then_some(copies);
    }

    /// Takes a message from the queue of a shared subscription, after [`DeliveryStep::WantsMessage`].
    pub(crate) fn send_shared(&mut self, filter: &Filter, delivery: &Delivery, server: &impl Server) -> SharedOutcome {
        let Some(subscription) = self.state.subscriptions.get(filter) else { return SharedOutcome::NotTaken };
        let terms = subscription.options.terms_for(&delivery.message);
        match self.send_new(delivery, terms, Source::Shared, server) {
            Ok(0) | Err(Skipped::Expired) => SharedOutcome::Done,
            Ok(id) => SharedOutcome::InFlight(id),
            Err(Skipped::TooLarge) => SharedOutcome::TooLarge,
            // A rule has changed since the take.
            Err(Skipped::Denied) => SharedOutcome::NotTaken,
        }
    }

    /// Returns its packet id, or 0 if it needs no ack.
    pub(super) fn send_new(
        &mut self,
        delivery: &Delivery,
        terms: DeliveryTerms,
        source: Source,
        server: &impl Server,
    ) -> Result<PacketId, Skipped> {
        let id = self.new_packet_id(&terms, source.clone());
        self.send_first(delivery, &terms, id, &source, server).map(|()| id)
    }

    fn new_packet_id(&mut self, terms: &DeliveryTerms, source: Source) -> PacketId {
        if terms.qos == Qos::AtMostOnce {
            return 0;
        }
        self.saves.note_change();
        let id = self.state.window.push(source, terms.clone());
        id.expect("the highest limits of filters and of messages in flight leave ids free")
    }

    fn send_first(
        &mut self,
        delivery: &Delivery,
        terms: &DeliveryTerms,
        id: PacketId,
        source: &Source,
        server: &impl Server,
    ) -> Result<(), Skipped> {
        let outgoing = Outgoing { message: &delivery.message, terms, id, attempt: Attempt::First, seconds_left: None };
        let written = self.write(delivery, outgoing, source, server);
        match (terms.qos, written) {
            (Qos::AtMostOnce, _) => {}
            (_, Err(_)) => _ = self.state.window.remove(id),
            (Qos::AtLeastOnce, Ok(())) => self.state.window.on_sent(),
            // After a crash, it must come again with this id, or the client would take it twice [MQTT-4.4.0-1].
            (Qos::ExactlyOnce, Ok(())) => {
                self.state.window.on_sent();
                self.save_before_output(SaveCause::Delivery);
            }
        }
        written
    }

    fn repeat(&mut self, InFlight { packet_id, source, .. }: InFlight) {
        let stale = match source {
            // After PUBREL, the PUBLISH must not come again [MQTT-4.3.3-6].
            None => {
                self.packets.ack(Ack::Released, packet_id, None);
                return self.state.window.on_sent();
            }
            Some(Source::Log(place)) => Some(Stale::Logged(place)),
            Some(Source::Retained(topic)) => Filter::try_from(topic).ok().map(Stale::Retained),
            Some(Source::Shared) => None,
        };
        match stale {
            Some(stale) => {
                self.deliveries.reading = Some(packet_id);
                self.effects.push_back(Effect::ReadAgain(stale));
            }
            None => self.state.window.give_up_repeating(),
        }
    }

    /// Takes the outcome of an [`Effect::ReadAgain`]. `None` if the message is gone.
    pub(crate) fn on_read_again(&mut self, delivery: Option<&Delivery>, server: &impl Server) {
        let id = self.deliveries.reading.take();
        // The client may have acknowledged it meanwhile.
        let next = self.state.window.next_unsent().filter(|next| Some(next.packet_id) == id).cloned();
        let Some(InFlight { packet_id, source: Some(source), terms }) = next else { return };
        self.saves.note_change();
        let Some(delivery) = delivery else {
            // The message that has replaced a retained one comes from the stream.
            if matches!(source, Source::Log(_)) {
                self.on_missed(1);
            }
            return self.state.window.give_up_repeating();
        };
        // It has the same id [MQTT-4.4.0-1], and the flag DUP [MQTT-3.3.1-1].
        let message = &delivery.message;
        let outgoing =
            Outgoing { message, terms: &terms, id: packet_id, attempt: Attempt::Repeated, seconds_left: None };
        match self.write(delivery, outgoing, &source, server) {
            Ok(()) => self.state.window.on_sent(),
            Err(_) => self.state.window.give_up_repeating(),
        }
    }

    /// An [`Effect::ReadAgain`] has failed. The next step asks again.
    pub(crate) fn on_read_failed(&mut self) {
        self.deliveries.reading = None;
    }

    /// Every message passes here. So a changed rule also holds for stored filters and for retained messages.
    fn write(
        &mut self,
        Delivery { message, subject, stored_at }: &Delivery,
        outgoing: Outgoing<'_>,
        source: &Source,
        server: &impl Server,
    ) -> Result<(), Skipped> {
        // The interval counts down [MQTT-3.3.2-6]. A delivery that has begun does not expire [MQTT-3.3.2-5].
        let age = message.lifetime().map(|_| server.now().since(*stored_at));
        let seconds_left = age.and_then(|age| message.seconds_left(age));
        let skipped = if outgoing.attempt == Attempt::First && age.is_some() && age >= message.lifetime() {
            Skipped::Expired
        } else if !server.may_receive(subject) {
            Skipped::Denied
        } else if !self.packets.publish(&Outgoing { seconds_left, ..outgoing }) {
            // [MQTT-3.1.2-25]
            Skipped::TooLarge
        } else {
            self.count(Event::Delivered { bytes: message.topic.len() + message.payload.len() });
            return Ok(());
        };
        self.count(Event::Skipped(skipped));
        // The client has accepted an expiry and a size limit, but it does not know that a rule withholds a message.
        // A shared message is not missed, because its queue keeps it.
        if skipped == Skipped::Denied && *source != Source::Shared {
            self.on_missed(1);
            self.count(Event::Withheld(subject.clone()));
        }
        Err(skipped)
    }

    /// Takes a PUBACK, a PUBCOMP, or a PUBREC that refuses its message [MQTT-4.4.0-2].
    pub(super) fn on_last_ack(&mut self, packet_id: PacketId, code: u8) {
        let Some(message) = self.state.window.remove(packet_id) else { return };
        if message.source == Some(Source::Shared) {
            self.effects.push_back(Effect::SettleShared { packet_id, code });
        }
        self.saves.note_change();
    }

    /// PUBREL lets the client forget the id [MQTT-4.3.3-4]. So the next server must know not to repeat the PUBLISH.
    pub(super) fn on_pubrec(&mut self, id: PacketId, code: u8) {
        if code >= FIRST_FAILURE_CODE {
            return self.on_last_ack(id, code);
        }
        // Acks pass the pause of a quota, so repeating one must not cost a save.
        if self.state.window.on_received(id) {
            self.save_before_output(SaveCause::Delivery);
        }
        let is_known = self.state.window.contains(id);
        let refusal = (!is_known).then(|| Reason::UnknownPacketId.because("no such message is in flight"));
        self.packets.ack(Ack::Released, id, refusal.as_ref());
    }

    /// So many offsets were removed before the session has passed them.
    pub(crate) fn on_missed(&mut self, count: u64) {
        self.state.missed += count;
        self.saves.note_change();
        self.count(Event::Missed(count));
    }

    /// From here on, a log may have other messages than those that the session has seen.
    pub(crate) fn on_log_cut(&mut self, end: PartitionOffset) {
        self.state.cut_at(end);
        for ends in [&mut self.deliveries.connected_at, &mut self.retained.after_offsets] {
            ends.entry(end.partition).and_modify(|offset| *offset = end.offset.min(*offset));
        }
        self.saves.note_position_change(end.partition);
    }

    /// The positions may have moved without a message for the client.
    pub(crate) fn on_progress(&mut self) {
        if self.state.subscriptions.iter().len() > 0 {
            self.saves.note_change();
        }
    }
}
