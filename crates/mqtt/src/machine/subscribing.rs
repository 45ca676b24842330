//! SUBSCRIBE and UNSUBSCRIBE.
//!
//! A SUBSCRIBE waits for the quota of changes if it has new shared subscriptions, then for the ends of its partitions,
//! then for its save, and then for the queues of its shared subscriptions. Only then is it answered.

use std::collections::BTreeSet;

use liftbridge_mqtt_state::{Filter, MqttError, PacketId, Positions, Qos, Subscription, SubscriptionOptions};

use super::system_topics::foreign_feature;
use super::{Effect, Event, Machine, SaveCause, Server, Unfinished};
use crate::packet::{SendRetained, WantedFilter};
use crate::refusal::{Reason, Refusal};

/// The most levels of a subscription's filter. Each takes a node in the tree of subscribers.
const LEVELS_MAX: usize = 64;

/// An entry of a SUBSCRIBE that has passed its checks.
#[derive(Debug)]
struct Granted {
    filter: Filter,
    options: SubscriptionOptions,
    gets_retained: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Awaited {
    Quota,
    Ends,
    Save(u64),
    Queues,
}

/// A SUBSCRIBE without its SUBACK.
#[derive(Debug)]
pub(super) struct Subscribing {
    packet_id: PacketId,
    entries: Vec<Result<Granted, Refusal>>,
    new: BTreeSet<Filter>,
    new_shared_count: usize,
    /// The shared subscriptions that the session had before.
    known_shared_count: usize,
    awaited: Awaited,
}

impl Subscribing {
    pub(super) fn waits_for_save(&self, number: u64) -> bool {
        self.awaited == Awaited::Save(number)
    }

    /// Messages for its new filters may arrive before the session has them.
    pub(super) fn holds_deliveries(&self) -> bool {
        self.awaited != Awaited::Quota
    }

    pub(super) fn new_filters(&self) -> Vec<Filter> {
        self.new.iter().cloned().collect()
    }
}

impl Machine {
    pub(super) fn on_subscribe(
        &mut self,
        packet_id: PacketId,
        wanted: Vec<WantedFilter>,
        server: &mut impl Server,
    ) -> Result<(), Refusal> {
        self.count(Event::Request { bytes: 0 });
        let mut subscribe = Subscribing {
            packet_id,
            entries: Vec::new(),
            new: BTreeSet::new(),
            new_shared_count: 0,
            known_shared_count: self.state.subscriptions.shared_count(),
            awaited: Awaited::Quota,
        };
        for wanted in wanted {
            match self.grant(wanted, &mut subscribe, server) {
                // Clients do not repeat a filter that is refused, so a fault that passes closes the connection.
                Err(refusal) if refusal.is_transient() || refusal.reason == Reason::ProtocolError => {
                    return Err(refusal);
                }
                entry => subscribe.entries.push(entry),
            }
        }
        match subscribe.new_shared_count {
            0 => self.add_filters(subscribe),
            // Each one creates or changes a queue.
            count => self.wait_for(subscribe, Awaited::Quota, Effect::AwaitChangesQuota(count)),
        }
        Ok(())
    }

    fn grant(
        &mut self,
        WantedFilter { text, mut options, send_retained }: WantedFilter,
        subscribe: &mut Subscribing,
        server: &mut impl Server,
    ) -> Result<Granted, Refusal> {
        self.effects.extend(foreign_feature(&text).map(|hint| Effect::Count(Event::ForeignFeature(hint))));
        let filter = Filter::try_from(text).map_err(|error| Reason::InvalidFilter.because(error))?;
        if filter.level_count() > LEVELS_MAX {
            return Err(Reason::InvalidFilter.because(format_args!("the filter has more than {LEVELS_MAX} levels")));
        }
        if filter.is_shared() {
            // [MQTT-3.8.3-4]
            if options.no_local {
                return Err(Reason::ProtocolError.because("a shared subscription cannot have No Local"));
            }
            // A queue gives a message to another member, which QoS 2 forbids [MQTT-4.8.2-5].
            options.qos = options.qos.min(Qos::AtLeastOnce);
        } else if self.client.is_bridge {
            // Otherwise each message would come back to its site, and retained ones would not be retained there.
            options.no_local = true;
            options.retain_as_published = true;
        }
        // `a/#` needs no right to `a`: such a message is withheld. A member would take it from the others, though.
        for subject in filter.subjects().take(if filter.is_shared() { 2 } else { 1 }) {
            server.check_subscribe(&subject)?;
        }
        let is_new = self.state.subscriptions.get(&filter).is_none() && !subscribe.new.contains(&filter);
        if is_new {
            self.check_filter_count(&filter, subscribe)?;
            server.reserve_filter(&filter)?;
            subscribe.new.insert(filter.clone());
            subscribe.new_shared_count += usize::from(filter.is_shared());
        }
        // [MQTT-3.3.1-9] to [MQTT-3.3.1-11]. Section 4.8.2 gives a shared subscription none.
        let wants_retained = send_retained == SendRetained::Always || send_retained == SendRetained::IfNew && is_new;
        Ok(Granted { gets_retained: wants_retained && !filter.is_shared(), filter, options })
    }

    fn check_filter_count(&self, filter: &Filter, subscribe: &Subscribing) -> Result<(), Refusal> {
        let limit = self.config.filters_max;
        if self.state.subscriptions.iter().len() + subscribe.new.len() >= limit {
            let text = format!("a session has at most {limit} filters: raise `mqtt.filters.max`");
            return Err(Reason::Quota.because(text));
        }
        let limit = self.config.shared_filters_max;
        if filter.is_shared() && subscribe.known_shared_count + subscribe.new_shared_count >= limit {
            let text = format!("a session has at most {limit} shared subscriptions: raise `mqtt.filters.shared.max`");
            return Err(Reason::Quota.because(text));
        }
        Ok(())
    }

    /// Takes the outcome of an [`Effect::AwaitChangesQuota`].
    pub(crate) fn on_changes_allowed(&mut self) {
        if let Some(subscribe) = self.take_subscribe() {
            self.add_filters(subscribe);
        }
    }

    fn add_filters(&mut self, subscribe: Subscribing) {
        let effect = Effect::AddFilters(subscribe.new_filters());
        self.wait_for(subscribe, Awaited::Ends, effect);
    }

    /// Takes the outcome of an [`Effect::AddFilters`]: the committed ends of their partitions.
    ///
    /// # Errors
    /// Why the connection has to end.
    pub(crate) fn on_filters_added(&mut self, ends: Result<Positions, MqttError>) -> Result<(), Refusal> {
        let Some(mut subscribe) = self.take_subscribe() else { return Ok(()) };
        let ends = match ends {
            Ok(ends) => ends,
            Err(error) => return self.refuse_new_filters(subscribe, error),
        };
        for Granted { filter, options, gets_retained } in subscribe.entries.iter().flatten() {
            // A known filter keeps its start [MQTT-3.8.4-4]. Most clients subscribe again at each return, and must not
            // lose their backlog.
            let subscription = match self.state.subscriptions.get(filter) {
                Some(known) => Subscription { options: *options, ..known.clone() },
                None => Subscription { options: *options, starts: ends.clone(), retained_after: None },
            };
            self.state.subscriptions.insert(filter, subscription);
            if *gets_retained {
                self.owe_retained(filter);
            }
        }
        self.retained.after_offsets.extend(&ends);
        self.saves.note_filter_change();
        // The queue of a shared subscription is deleted if no saved session has its filter.
        if self.is_persistent() || subscribe.new_shared_count > 0 {
            subscribe.awaited = Awaited::Save(self.require_save(SaveCause::Request));
            self.unfinished = Some(Box::new(Unfinished::Subscribe(subscribe)));
        } else {
            self.join_shares(subscribe);
        }
        Ok(())
    }

    pub(super) fn join_shares(&mut self, subscribe: Subscribing) {
        let filters = subscribe.entries.iter().flatten().map(|granted| &granted.filter);
        let shared = BTreeSet::from_iter(filters.filter(|filter| filter.is_shared()).cloned());
        if shared.is_empty() {
            self.answer_subscribe(subscribe);
        } else {
            self.wait_for(subscribe, Awaited::Queues, Effect::JoinShares(Vec::from_iter(shared)));
        }
    }

    /// Takes the outcome of an [`Effect::JoinShares`].
    ///
    /// # Errors
    /// Why the connection has to end.
    pub(crate) fn on_shares_joined(&mut self, outcome: Result<(), MqttError>) -> Result<(), Refusal> {
        let Some(subscribe) = self.take_subscribe() else { return Ok(()) };
        if let Err(error) = outcome {
            return self.refuse_new_filters(subscribe, error);
        }
        self.answer_subscribe(subscribe);
        Ok(())
    }

    pub(super) fn refuse_new_filters(&mut self, mut subscribe: Subscribing, error: MqttError) -> Result<(), Refusal> {
        self.remove_filters(subscribe.new_filters());
        let refusal = Refusal::from(error);
        if refusal.is_transient() {
            return Err(refusal);
        }
        for entry in &mut subscribe.entries {
            if entry.as_ref().is_ok_and(|granted| subscribe.new.contains(&granted.filter)) {
                *entry = Err(refusal.clone());
            }
        }
        self.answer_subscribe(subscribe);
        Ok(())
    }

    /// One SUBACK has a code for each filter, in their order [MQTT-3.8.4-6], [MQTT-3.9.3-1].
    fn answer_subscribe(&mut self, subscribe: Subscribing) {
        let codes = Vec::from_iter(subscribe.entries.into_iter().map(|entry| entry.map(|granted| granted.options.qos)));
        self.packets.suback(subscribe.packet_id, &codes);
        for refusal in codes.into_iter().filter_map(Result::err) {
            self.count(Event::FilterRefused(refusal));
        }
    }

    /// It is answered even if it removes nothing [MQTT-3.10.4-5].
    pub(super) fn on_unsubscribe(&mut self, id: PacketId, texts: Vec<String>) {
        let known = |text| Filter::try_from(text).ok().filter(|filter| self.state.subscriptions.get(filter).is_some());
        let filters = Vec::from_iter(texts.into_iter().map(known));
        self.packets.unsuback(id, &Vec::from_iter(filters.iter().map(Option::is_some)));
        if filters.iter().any(Option::is_some) {
            self.remove_filters(Vec::from_iter(filters.into_iter().flatten()));
        }
    }

    /// The messages in flight are still completed [MQTT-3.10.4-3]. The standard allows dropping the rest.
    pub(super) fn remove_filters(&mut self, filters: Vec<Filter>) {
        for filter in &filters {
            self.state.subscriptions.remove(filter);
            self.deliveries.on_unsubscribed(filter);
        }
        self.forget_retained_of_removed_filters();
        self.effects.push_back(Effect::RemoveFilters(filters));
        self.saves.note_filter_change();
        self.save_before_output(SaveCause::Request);
    }

    fn wait_for(&mut self, subscribe: Subscribing, awaited: Awaited, effect: Effect) {
        self.unfinished = Some(Box::new(Unfinished::Subscribe(Subscribing { awaited, ..subscribe })));
        self.effects.push_back(effect);
    }

    pub(super) fn take_subscribe(&mut self) -> Option<Subscribing> {
        match *self.unfinished.take_if(|unfinished| matches!(**unfinished, Unfinished::Subscribe(_)))? {
            Unfinished::Subscribe(subscribe) => Some(subscribe),
            _ => None,
        }
    }
}
