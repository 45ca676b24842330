//! The retained messages for new subscriptions.
//!
//! They are read as they were at the session's positions, and no message from a stream is sent until all of a page are.
//! So each one follows the older messages of its topic, and comes before the newer ones [MQTT-4.6.0-5].

use liftbridge_mqtt_state::{DeliveryTerms, Filter, RetainedPage, Source};
use liftbridge_types::Timestamp;

use super::owed_retained::{OwedRetained, Page};
use super::{Effect, Machine, Server};
use crate::message::Delivery;

impl Machine {
    /// The memory of the retained messages that are read and not sent yet.
    pub(crate) fn retained_bytes(&self) -> usize {
        if let Page::Read { memory_bytes, .. } = self.retained.page { memory_bytes } else { 0 }
    }

    pub(super) fn owe_retained(&mut self, filter: &Filter) {
        if !self.is_owed_retained(filter) {
            self.retained.filters.push_back(filter.clone());
        } else if self.retained.filters.front() == Some(filter) {
            self.retained.page = Page::None;
        }
        self.state.subscriptions.set_retained_after(filter, Some(String::new()));
    }

    pub(super) fn forget_retained_of_removed_filters(&mut self) {
        let is_kept = |filter: &Filter| self.state.subscriptions.get(filter).is_some();
        if !self.retained.filters.front().is_some_and(is_kept) {
            self.retained.page = Page::None;
        }
        self.retained.filters.retain(is_kept);
    }

    /// Each SUBSCRIBE gets the retained messages [MQTT-3.3.1-9], so a packet with the same filter waits for them.
    /// It does not wait for the client, which may be waiting for the answer.
    pub(super) fn is_sending_retained<'a>(&self, texts: impl Iterator<Item = &'a str>, server: &impl Server) -> bool {
        let mut filters = texts.filter_map(|text| Filter::try_from(text.to_owned()).ok());
        self.is_turn_of_retained(server)
            && self.has_room_in_window()
            && server.can_deliver()
            && filters.any(|filter| self.is_owed_retained(&filter))
    }

    pub(super) fn is_turn_of_retained(&self, server: &impl Server) -> bool {
        let OwedRetained { filters, page, after_offsets } = &self.retained;
        !filters.is_empty() && (!matches!(page, Page::None) || !server.has_messages_before(after_offsets))
    }

    /// One step: asks for a page, sends a message of it, or goes on to the next page or filter.
    pub(super) fn send_retained(&mut self, server: &impl Server) {
        let Some(filter) = self.retained.filters.front().cloned() else { return };
        let Some(subscription) = self.state.subscriptions.get(&filter) else { return };
        let options = subscription.options;
        let Page::Read { rest, read_at, .. } = &mut self.retained.page else {
            let after = subscription.retained_after.clone().unwrap_or_default();
            self.retained.page = Page::Requested;
            return self.effects.push_back(Effect::ReadRetained { filter, after });
        };
        self.saves.note_change();
        let Some(routed) = rest.messages.pop() else {
            let continues_after = rest.continues_after.take();
            if continues_after.is_none() {
                self.retained.filters.pop_front();
            }
            self.retained.page = Page::None;
            return self.state.subscriptions.set_retained_after(&filter, continues_after);
        };
        let topic = routed.message.topic.clone();
        self.state.subscriptions.set_retained_after(&filter, Some(topic.clone()));
        // Section 3.3.1.3 sets the flag whatever Retain As Published says.
        let terms = DeliveryTerms { retain: true, ..options.terms_for(&routed.message) };
        // [MQTT-3.8.3-3]. A bridge has not asked for No Local, and needs its own values back after a restart.
        let is_own = routed.publisher == self.client.key && !self.client.is_bridge;
        if !options.leaves_out(is_own)
            && let Some(delivery) = Delivery::new(routed.message, *read_at)
        {
            // A skipped message is counted already.
            let _ = self.send_new(&delivery, terms, Source::Retained(topic), server);
        }
    }

    /// Takes the outcome of the last [`Effect::ReadRetained`].
    pub(crate) fn on_retained_read(&mut self, mut rest: RetainedPage, read_at: Timestamp) {
        // Otherwise its filter has changed meanwhile.
        if self.retained.is_reading() {
            rest.messages.reverse();
            let memory_bytes = rest.messages.iter().map(|routed| routed.message.memory_bytes()).sum();
            self.retained.page = Page::Read { rest, read_at, memory_bytes };
        }
    }

    fn is_owed_retained(&self, filter: &Filter) -> bool {
        self.state.subscriptions.get(filter).is_some_and(|subscription| subscription.retained_after.is_some())
    }
}
