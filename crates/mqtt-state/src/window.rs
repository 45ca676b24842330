//! The messages that a subscriber has got and not acknowledged. A new connection repeats them with the same packet ids.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::message::Qos;

/// The most messages in flight, whatever the client would take.
const IN_FLIGHT_MAX: usize = 100;

/// Names a message until its last ack. It is never 0.
pub type PacketId = u16;

/// A partition of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct PartitionKey {
    /// The id of the stream.
    pub stream: u64,
    /// The number of the partition.
    pub partition: u32,
}

/// Where a message is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogPlace {
    /// Its partition.
    pub partition: PartitionKey,
    /// Its offset.
    pub offset: u64,
}

/// Where a message can be read again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Source {
    /// In a stream.
    Log(LogPlace),
    /// It is the retained message of this topic.
    Retained(String),
    /// The queue of a shared subscription delivers it again, to any member.
    Shared,
}

/// What the subscriptions of a session add to a message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryTerms {
    /// The lower one of the message and the best subscription.
    pub qos: Qos,
    /// The flag in the packet.
    pub retain: bool,
    /// The ids of the matching subscriptions.
    pub subscription_ids: Vec<u32>,
}

/// A message without its last ack.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InFlight {
    /// Its id.
    pub packet_id: PacketId,
    /// `None` after PUBREC. Then only PUBREL is repeated.
    pub source: Option<Source>,
    /// How it was sent.
    pub terms: DeliveryTerms,
    /// Whether the present connection has sent it.
    #[serde(skip)]
    is_sent: bool,
}

/// The messages in flight, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Window {
    pub(crate) messages: VecDeque<InFlight>,
    last_id: PacketId,
}

impl Window {
    /// Makes all messages due again.
    pub fn on_reconnect(&mut self) {
        self.messages.retain(|message| message.source != Some(Source::Shared));
        self.messages.iter_mut().for_each(|message| message.is_sent = false);
    }

    /// Whether a client with this Receive Maximum may get another message.
    pub fn has_room(&self, receive_max: u16) -> bool {
        self.sent_count() < IN_FLIGHT_MAX.min(receive_max.into())
    }

    /// The message that must be repeated before any new one.
    pub fn next_to_repeat(&self) -> Option<&InFlight> {
        self.messages.get(self.sent_count())
    }

    /// Notes that [`Self::next_to_repeat`] is sent.
    pub fn on_repeated(&mut self) {
        if let Some(message) = self.messages.get_mut(self.sent_count()) {
            message.is_sent = true;
        }
    }

    /// Gives up [`Self::next_to_repeat`]. With QoS 2, the client may hold its id, and would take a later message with
    /// that id for a duplicate. So it still gets a PUBREL.
    pub fn give_up_repeating(&mut self) {
        let next = self.sent_count();
        match self.messages.get_mut(next) {
            Some(message) if message.terms.qos == Qos::ExactlyOnce => message.source = None,
            _ => drop(self.messages.remove(next)),
        }
    }

    /// The id for the next new message.
    pub fn free_id(&self) -> PacketId {
        let mut ids = (self.last_id..=PacketId::MAX).skip(1).chain(1..=self.last_id);
        ids.find(|id| self.index_of(*id).is_none()).unwrap_or(1)
    }

    /// Adds a new message that is sent with [`Self::free_id`].
    pub fn push(&mut self, packet_id: PacketId, source: Source, terms: DeliveryTerms) {
        debug_assert!(packet_id != 0 && self.index_of(packet_id).is_none(), "the id {packet_id} is not free");
        self.last_id = packet_id;
        self.messages.push_back(InFlight { packet_id, source: Some(source), terms, is_sent: true });
    }

    /// Whether this id is in flight, and has had no PUBREC.
    pub fn awaits_receipt(&self, id: PacketId) -> bool {
        self.index_of(id).is_some_and(|index| self.messages[index].source.is_some())
    }

    /// Takes a PUBREC. Returns whether the id is known.
    pub fn on_received(&mut self, id: PacketId) -> bool {
        self.index_of(id).map(|index| self.messages[index].source = None).is_some()
    }

    /// Takes the last ack of a message.
    pub fn on_completed(&mut self, id: PacketId) {
        self.index_of(id).and_then(|index| self.messages.remove(index));
    }

    /// Whether a message may have to be read again from this partition.
    pub fn has_message_of(&self, partition: PartitionKey) -> bool {
        self.messages.iter().any(|it| matches!(it.source, Some(Source::Log(place)) if place.partition == partition))
    }

    fn index_of(&self, id: PacketId) -> Option<usize> {
        self.messages.iter().position(|message| message.packet_id == id)
    }

    /// Messages are sent in their order, so the sent ones come first.
    fn sent_count(&self) -> usize {
        debug_assert!(self.messages.iter().is_sorted_by_key(|message| !message.is_sent), "a repeat was passed over");
        self.messages.partition_point(|message| message.is_sent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(window: &mut Window, qos: Qos) -> PacketId {
        let id = window.free_id();
        window.push(id, Source::Retained("t".to_owned()), DeliveryTerms { qos, ..DeliveryTerms::default() });
        id
    }

    #[test]
    fn ids_wrap_around_those_in_flight() {
        let mut window = Window::default();
        assert_eq!(push(&mut window, Qos::AtLeastOnce), 1);
        window.last_id = PacketId::MAX;
        assert_eq!(push(&mut window, Qos::AtLeastOnce), 2);
    }

    #[test]
    fn a_repeated_pubrec_is_known_and_changes_nothing() {
        let mut window = Window::default();
        let id = push(&mut window, Qos::ExactlyOnce);
        assert!(window.awaits_receipt(id) && window.on_received(id));
        assert!(!window.awaits_receipt(id) && window.on_received(id));
    }

    #[test]
    fn a_new_connection_repeats_in_order_and_within_its_own_maximum() {
        let mut window = Window::default();
        let ids = [Qos::AtLeastOnce, Qos::AtLeastOnce, Qos::ExactlyOnce].map(|qos| push(&mut window, qos));
        window.on_reconnect();
        assert_eq!(window.next_to_repeat().unwrap().packet_id, ids[0]);
        window.on_repeated();
        assert!(!window.has_room(1));
        window.on_completed(ids[0]);
        assert!(window.has_room(1));

        window.give_up_repeating();
        window.give_up_repeating();
        let released = window.next_to_repeat().unwrap();
        assert!(released.packet_id == ids[2] && released.source.is_none());
    }
}
