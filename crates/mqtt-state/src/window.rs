//! The messages that a subscriber has got and not acknowledged. A new connection repeats them with the same packet ids.

use std::collections::{BTreeSet, VecDeque};

use crate::message::Qos;
use crate::position::{PartitionKey, PartitionOffset};

/// Names a message until its last ack. It is never 0.
pub type PacketId = u16;

/// Where a message can be read again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    /// In a stream.
    Log(PartitionOffset),
    /// It is the retained message of this topic.
    Retained(String),
    /// The queue of a shared subscription delivers it again, to any member.
    Shared,
}

/// What the subscriptions of a session add to a message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeliveryTerms {
    /// The lower one of the message and the best subscription.
    pub qos: Qos,
    /// The flag in the packet.
    pub retain: bool,
    /// The ids of the matching subscriptions.
    pub subscription_ids: Vec<u32>,
}

/// A message without its last ack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InFlight {
    /// Its id.
    pub packet_id: PacketId,
    /// `None` after PUBREC. Then only PUBREL is repeated.
    pub source: Option<Source>,
    /// How it is sent.
    pub terms: DeliveryTerms,
}

/// The messages in flight, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Window {
    /// Those that the present connection has sent.
    sent: VecDeque<InFlight>,
    /// Those that it has to send before any new one.
    unsent: VecDeque<InFlight>,
    ids: BTreeSet<PacketId>,
    last_id: PacketId,
}

impl Window {
    /// Ids are given in turn, so they tell the order: the oldest message has the first id after the last one given.
    pub(crate) fn stored(mut messages: Vec<InFlight>, last_id: PacketId) -> Self {
        messages.sort_by_key(|message| message.packet_id.wrapping_sub(last_id).wrapping_sub(1));
        let ids = messages.iter().map(|message| message.packet_id).collect();
        Self { sent: VecDeque::new(), unsent: messages.into(), ids, last_id }
    }

    pub(crate) fn messages(&self) -> impl Iterator<Item = &InFlight> {
        self.sent.iter().chain(&self.unsent)
    }

    pub(crate) fn last_id(&self) -> PacketId {
        self.last_id
    }

    /// Forgets the messages of shared subscriptions. Their queues have taken them back from the earlier connection.
    pub fn on_reconnect(&mut self) {
        self.unsent.retain(|message| message.source != Some(Source::Shared));
        self.ids = self.messages().map(|message| message.packet_id).collect();
    }

    /// How many messages the client has to acknowledge.
    pub fn sent_count(&self) -> usize {
        self.sent.len()
    }

    /// The message that must be sent before any new one.
    pub fn next_unsent(&self) -> Option<&InFlight> {
        self.unsent.front()
    }

    /// Where the streams have the messages that are not sent yet.
    pub fn unsent_places(&self) -> impl Iterator<Item = PartitionOffset> {
        self.unsent.iter().filter_map(|message| match message.source {
            Some(Source::Log(place)) => Some(place),
            _ => None,
        })
    }

    /// Notes that [`Self::next_unsent`] is sent.
    pub fn on_sent(&mut self) {
        self.sent.extend(self.unsent.pop_front());
    }

    /// Gives up repeating [`Self::next_unsent`]. With QoS 2, the client may hold its id, and would take a later message
    /// with that id for a duplicate. So it still gets a PUBREL.
    pub fn give_up_repeating(&mut self) {
        let Some(message) = self.unsent.front_mut() else { return };
        if message.terms.qos == Qos::ExactlyOnce {
            message.source = None;
        } else {
            let id = message.packet_id;
            self.remove(id);
        }
    }

    /// Adds a message that is not sent yet. `None` if all ids are in use.
    pub fn push(&mut self, source: Source, terms: DeliveryTerms) -> Option<PacketId> {
        let mut ids = (self.last_id..=PacketId::MAX).skip(1).chain(1..=self.last_id);
        let packet_id = ids.find(|id| self.ids.insert(*id))?;
        self.last_id = packet_id;
        self.unsent.push_back(InFlight { packet_id, source: Some(source), terms });
        Some(packet_id)
    }

    /// Whether this id is in flight.
    pub fn contains(&self, id: PacketId) -> bool {
        self.ids.contains(&id)
    }

    /// Takes a PUBREC. Returns whether it is the first one for a message in flight.
    pub fn on_received(&mut self, id: PacketId) -> bool {
        let message = self.sent.iter_mut().chain(&mut self.unsent).find(|message| message.packet_id == id);
        message.is_some_and(|message| message.source.take().is_some())
    }

    /// Frees the id of a message, after its last ack.
    pub fn remove(&mut self, id: PacketId) -> Option<InFlight> {
        self.ids.take(&id)?;
        let take_from = |messages: &mut VecDeque<InFlight>| {
            let message = messages.remove(messages.iter().position(|message| message.packet_id == id)?);
            if messages.is_empty() {
                messages.shrink_to(64);
            }
            message
        };
        take_from(&mut self.sent).or_else(|| take_from(&mut self.unsent))
    }

    /// Whether a message may have to be read again from this partition.
    pub fn has_message_of(&self, partition: PartitionKey) -> bool {
        self.messages().any(|it| matches!(it.source, Some(Source::Log(place)) if place.partition == partition))
    }

    /// Gives each message from a log its new place. One without a place is given up.
    pub(crate) fn relocate(&mut self, new_place: impl Fn(PartitionOffset) -> Option<PartitionOffset>) {
        for messages in [&mut self.sent, &mut self.unsent] {
            messages.retain_mut(|message| {
                let Some(Source::Log(place)) = message.source else { return true };
                message.source = new_place(place).map(Source::Log);
                message.source.is_some() || message.terms.qos == Qos::ExactlyOnce
            });
        }
        self.ids = self.messages().map(|message| message.packet_id).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn push(window: &mut Window, qos: Qos) -> PacketId {
        let terms = DeliveryTerms { qos, ..DeliveryTerms::default() };
        let id = window.push(Source::Retained("t".to_owned()), terms).unwrap();
        window.on_sent();
        id
    }

    fn reloaded(window: &Window) -> Window {
        let mut messages = Vec::from_iter(window.messages().cloned());
        messages.sort_by_key(|message| message.packet_id);
        Window::stored(messages, window.last_id)
    }

    #[test]
    fn ids_wrap_around_those_in_flight() {
        let mut window = Window::default();
        assert_eq!(push(&mut window, Qos::AtLeastOnce), 1);
        window.last_id = PacketId::MAX;
        assert_eq!(push(&mut window, Qos::AtLeastOnce), 2);
    }

    #[test]
    fn the_order_survives_a_save_where_the_ids_wrap() {
        let mut window = Window { last_id: PacketId::MAX - 2, ..Window::default() };
        let ids = [(); 4].map(|()| push(&mut window, Qos::AtLeastOnce));
        assert_eq!(Vec::from_iter(reloaded(&window).messages().map(|message| message.packet_id)), ids);
    }

    #[test]
    fn a_repeated_pubrec_is_known_and_changes_nothing() {
        let mut window = Window::default();
        let id = push(&mut window, Qos::ExactlyOnce);
        assert!(window.on_received(id));
        assert!(!window.on_received(id) && window.contains(id));
    }

    #[test]
    fn a_new_connection_repeats_in_order() {
        let mut window = Window::default();
        let ids = [Qos::AtLeastOnce, Qos::AtLeastOnce, Qos::ExactlyOnce].map(|qos| push(&mut window, qos));
        let mut window = reloaded(&window);
        assert_eq!(window.next_unsent().unwrap().packet_id, ids[0]);
        window.on_sent();
        assert_eq!(window.sent_count(), 1);
        window.remove(ids[0]);
        assert_eq!(window.sent_count(), 0);

        window.give_up_repeating();
        window.give_up_repeating();
        let released = window.next_unsent().unwrap();
        assert!(released.packet_id == ids[2] && released.source.is_none());
    }
}
