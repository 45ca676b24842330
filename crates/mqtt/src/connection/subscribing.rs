//! SUBSCRIBE and UNSUBSCRIBE.

use std::sync::Arc;

use liftbridge_auth::Action;
use liftbridge_gate::{Need, Slot};
use liftbridge_mqtt_state::{
    Filter, MqttError, PacketId, Positions, Qos, Subscription, SubscriptionOptions, TopicMessage,
};
use liftbridge_pool::Claim;
use tokio_util::sync::DropGuard;

use super::Connection;
use super::saving::SaveCause;
use crate::packet::{SendRetained, WantedFilter};
use crate::refusal::{Reason, Refusal};
use crate::share::{Member, may_take};

const FILTERS_MAX: usize = 1000;
const SHARED_FILTERS_MAX: usize = 32;
/// The most levels of a subscription's filter. Each takes a node in the tree of subscribers.
const LEVELS_MAX: usize = 64;
/// The memory of one level of a filter in the tree of subscribers.
const LEVEL_BYTES: usize = 320;

/// What one filter of a connection holds.
pub(super) struct FilterPermit {
    _of_quota: Option<Slot>,
    _of_server: Claim,
    _memory: Claim,
    /// Only for a shared subscription.
    member: Option<DropGuard>,
    /// Its options while the client was away. The client may change them before the backlog has come. `None` for a
    /// filter that this connection has added.
    options_while_away: Option<SubscriptionOptions>,
}

/// An entry of a SUBSCRIBE that has passed its checks.
struct Granted {
    filter: Filter,
    options: SubscriptionOptions,
    is_new: bool,
    gets_retained: bool,
}

impl Connection {
    /// Counts the filters of a session that the client has returned to.
    pub(super) fn resume_subscriptions(&mut self) -> Result<(), Refusal> {
        for index in 0..self.state.subscriptions.len() {
            let subscription = &self.state.subscriptions[index];
            let filter = subscription.filter.clone();
            self.take_permit(&filter, Some(subscription.options))?;
            self.start_member(&filter);
        }
        Ok(())
    }

    /// Whether the session has kept this message for its absent client. `is_own` says whether the client published the
    /// message.
    pub(super) fn was_kept(&self, message: &TopicMessage, is_own: bool) -> bool {
        let keeps = |options: SubscriptionOptions| options.qos != Qos::AtMostOnce && !options.leaves_out(is_own);
        let mut keeping = self.permits.iter().filter(|(_, permit)| permit.options_while_away.is_some_and(keeps));
        message.qos != Qos::AtMostOnce
            && keeping.any(|(filter, _)| !filter.is_shared() && filter.matches(&message.topic))
    }

    /// Says so if a shared subscription takes no messages for lack of a right.
    pub(super) fn trouble_of_members(&self) -> Option<String> {
        let denied = self.permits.keys().find(|filter| filter.is_shared() && !may_take(&self.caller, filter))?;
        Some(format!("its user may not read all topics of `{}`: change the rules", denied.as_str()))
    }

    pub(super) async fn on_subscribe(&mut self, id: PacketId, wanted: Vec<WantedFilter>) -> Result<(), Refusal> {
        // A client expects its earlier messages to be older than its subscription.
        self.until_published().await?;
        self.publishes.spend_quota(0);
        let mut results = Vec::new();
        for wanted in wanted {
            match self.grant(wanted) {
                Err(refusal) if refusal.is_transient() || refusal.reason == Reason::ProtocolError => {
                    return Err(refusal);
                }
                result => results.push(result),
            }
        }
        let new = Vec::from_iter(results.iter().flatten().filter(|it| it.is_new).map(|it| it.filter.clone()));
        if let Err(error) = self.subscribe(Vec::from_iter(results.iter().flatten()), &new).await {
            self.remove_filters(&new);
            let refusal = Refusal::from(error);
            if refusal.is_transient() {
                return Err(refusal);
            }
            for result in results.iter_mut().filter(|it| it.as_ref().is_ok_and(|it| new.contains(&it.filter))) {
                *result = Err(refusal.clone());
            }
        }
        let codes = results.into_iter().map(|result| result.map(|granted| granted.options.qos));
        self.output.packets.suback(id, &Vec::from_iter(codes));
        Ok(())
    }

    pub(super) fn on_unsubscribe(&mut self, id: PacketId, texts: Vec<String>) {
        let known = |text| Filter::try_from(text).ok().filter(|filter| self.permits.contains_key(filter));
        let filters = Vec::from_iter(texts.into_iter().map(known));
        self.output.packets.unsuback(id, &Vec::from_iter(filters.iter().map(Option::is_some)));
        if filters.iter().any(Option::is_some) {
            self.remove_filters(&Vec::from_iter(filters.into_iter().flatten()));
        }
    }

    fn grant(&mut self, WantedFilter { text, mut options, send_retained }: WantedFilter) -> Result<Granted, Refusal> {
        let filter = Filter::try_from(text).map_err(|error| Reason::InvalidFilter.because(error))?;
        if filter.level_count() > LEVELS_MAX {
            return Err(Reason::InvalidFilter.because(format_args!("the filter has more than {LEVELS_MAX} levels")));
        }
        if filter.is_shared() {
            if options.no_local {
                return Err(Reason::ProtocolError.because("a shared subscription cannot have No Local"));
            }
            options.qos = options.qos.min(Qos::AtLeastOnce);
        }
        // `a/#` needs no right to `a`: such a message is withheld. A member would take it from the others, though.
        for subject in filter.subjects().take(if filter.is_shared() { 2 } else { 1 }) {
            self.caller.ask(Need::on(Action::SubscribeToSubject, &subject))?;
        }
        let is_new = !self.permits.contains_key(&filter);
        if is_new {
            self.take_permit(&filter, None)?;
        }
        let wants_retained = send_retained == SendRetained::Always || send_retained == SendRetained::IfNew && is_new;
        Ok(Granted { gets_retained: wants_retained && !filter.is_shared(), filter, options, is_new })
    }

    fn take_permit(&mut self, filter: &Filter, options_while_away: Option<SubscriptionOptions>) -> Result<(), Refusal> {
        let shared_count = || self.permits.keys().filter(|filter| filter.is_shared()).count();
        if self.permits.len() >= FILTERS_MAX || filter.is_shared() && shared_count() >= SHARED_FILTERS_MAX {
            let text = format!("a session has at most {FILTERS_MAX} filters, and {SHARED_FILTERS_MAX} shared ones");
            return Err(Reason::Quota.because(text));
        }
        let mut memory = self.input.claim.another();
        if !memory.try_resize(filter.level_count() * LEVEL_BYTES + 4 * filter.as_str().len()) {
            return Err(Reason::Quota.because(memory.refuse()));
        }
        let places = &self.context.filters;
        let owner = Some(self.caller.owner());
        let permit = FilterPermit {
            _of_quota: self.caller.open_subscription()?,
            _of_server: places.try_take(owner, 1).ok_or_else(|| Reason::Quota.because(places.refuse(owner)))?,
            _memory: memory,
            member: None,
            options_while_away,
        };
        self.permits.insert(filter.clone(), permit);
        Ok(())
    }

    async fn subscribe(&mut self, granted: Vec<&Granted>, new: &[Filter]) -> Result<(), MqttError> {
        let context = Arc::clone(&self.context);
        let (shared, own): (Vec<_>, Vec<_>) = new.iter().cloned().partition(Filter::is_shared);
        for filter in &shared {
            context.broker.mqtt().end_share_if_unused(&self.admitted, filter).await?;
        }
        let ends = self.subscriber.add(&own).await?;
        ends.changed_from.into_iter().for_each(|end| self.cut_at(end));
        granted.iter().for_each(|granted| self.put_subscription(granted, &ends.committed));
        self.deliveries.on_filters_changed();
        self.save_soon();
        if self.expiry_seconds > 0 || !shared.is_empty() {
            self.save(SaveCause::Request).await?;
        }
        for Granted { filter, is_new, .. } in granted.into_iter().filter(|granted| granted.filter.is_shared()) {
            // A known filter has no queue if its last connection has ended right after the save.
            if *is_new || context.broker.mqtt().share(filter).is_none() {
                context.broker.mqtt().join_share(&self.admitted, &context.streams, filter).await?;
            }
            self.start_member(filter);
        }
        Ok(())
    }

    /// A known filter keeps its start. Most clients subscribe again at each return, and must not lose their backlog.
    fn put_subscription(&mut self, Granted { filter, options, gets_retained, .. }: &Granted, ends: &Positions) {
        let retained_after = gets_retained.then(String::new);
        match self.state.subscriptions.iter_mut().find(|known| known.filter == *filter) {
            Some(known) => {
                known.options = *options;
                known.retained_after = retained_after.or(known.retained_after.take());
            }
            None => {
                let new =
                    Subscription { filter: filter.clone(), options: *options, starts: ends.clone(), retained_after };
                self.state.subscriptions.push(new);
            }
        }
    }

    fn start_member(&mut self, filter: &Filter) {
        if let Some(permit) = self.permits.get_mut(filter).filter(|it| filter.is_shared() && it.member.is_none()) {
            let connection = self.deliveries.sender_for_members();
            let member = Member {
                context: Arc::clone(&self.context),
                caller: self.caller.clone(),
                filter: filter.clone(),
                connection,
            };
            permit.member = Some(member.start(self.deliveries.receive_max));
        }
    }

    fn remove_filters(&mut self, filters: &[Filter]) {
        filters.iter().for_each(|filter| drop(self.permits.remove(filter)));
        self.state.subscriptions.retain(|subscription| self.permits.contains_key(&subscription.filter));
        self.subscriber.remove(filters);
        self.deliveries.on_filters_changed();
        self.save_before_output(SaveCause::Request);
    }
}
