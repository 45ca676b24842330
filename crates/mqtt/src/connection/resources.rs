//! What one connection holds, and its answers to the questions of its machine.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_auth::{Action, Authorized};
use liftbridge_broker::HeldSession;
use liftbridge_gate::{Caller, Delay, Need, Slot};
use liftbridge_mqtt_state::{Filter, MqttError, PartitionKey, Positions};
use liftbridge_pool::Claim;
use liftbridge_types::Timestamp;
use tokio_util::sync::DropGuard;

use super::appends::Appends;
use super::deliveries::Deliveries;
use super::saves::Saves;
use crate::context::Context;
use crate::delivery::Subscriber;
use crate::machine::{Machine, Progress, Server};
use crate::output::Output;
use crate::refusal::{Reason, Refusal};
use crate::share::{Member, may_take};

/// The memory of one level of a filter in the tree of subscribers.
const LEVEL_BYTES: usize = 320;

/// What one filter of a connection holds.
pub(super) struct FilterPermit {
    _of_quota: Option<Slot>,
    _of_server: Claim,
    _memory: Claim,
}

pub(super) struct Resources {
    pub(super) context: Arc<Context>,
    pub(super) caller: Caller,
    pub(super) admitted: Arc<Authorized<()>>,
    pub(super) session: HeldSession,
    pub(super) output: Output,
    pub(super) appends: Appends,
    pub(super) subscriber: Subscriber,
    pub(super) deliveries: Deliveries,
    pub(super) saves: Saves,
    pub(super) permits: BTreeMap<Filter, FilterPermit>,
    /// The tasks that take the messages of its shared subscriptions.
    pub(super) members: BTreeMap<Filter, DropGuard>,
    /// The pause of a quota before the queues of a SUBSCRIBE are changed.
    pub(super) changes_delay: Option<Delay>,
    /// The memory of the session's packet ids of QoS 2.
    pub(super) unreleased_memory: Claim,
}

impl Resources {
    /// Adapts the timers and the claimed memory to the machine.
    pub(super) fn follow(&mut self, machine: &Machine) {
        self.appends.follow(machine);
        self.saves.follow(machine);
        self.output.claim_besides(machine.unsent_bytes() + machine.retained_bytes());
    }

    pub(super) fn progress(&mut self, machine: &Machine) -> Progress {
        let positions = self.subscriber.positions();
        let trouble = self.deliveries.trouble.clone().or_else(|| self.subscriber.trouble());
        Progress {
            epochs: self.subscriber.epochs(&positions, &machine.state().window),
            lag: self.subscriber.lag(&positions),
            trouble: trouble.or_else(|| self.trouble_of_members()),
            positions,
        }
    }

    /// Returns the committed ends of their partitions.
    pub(super) async fn add_filters(
        &mut self,
        filters: Vec<Filter>,
        machine: &mut Machine,
    ) -> Result<Positions, MqttError> {
        let (shared, own): (Vec<_>, Vec<_>) = filters.into_iter().partition(Filter::is_shared);
        for filter in &shared {
            self.context.broker.mqtt().end_share_if_unused(&self.admitted, filter).await?;
        }
        let ends = self.subscriber.add(&own).await?;
        self.subscriber.check_lagging_tails();
        ends.cut_at.into_iter().for_each(|end| machine.on_log_cut(end));
        Ok(ends.committed)
    }

    pub(super) fn remove_filters(&mut self, filters: &[Filter]) {
        for filter in filters {
            self.permits.remove(filter);
            self.members.remove(filter);
        }
        self.subscriber.remove(filters);
    }

    pub(super) async fn join_shares(&mut self, filters: Vec<Filter>, receive_max: u16) -> Result<(), MqttError> {
        for filter in filters {
            let mqtt = self.context.broker.mqtt();
            // A known filter has no queue if its last connection has ended right after the save.
            if !self.members.contains_key(&filter) || mqtt.share(&filter).is_none() {
                mqtt.join_share(&self.admitted, &self.context.streams, &filter).await?;
            }
            self.start_member(filter, receive_max);
        }
        Ok(())
    }

    pub(super) fn start_member(&mut self, filter: Filter, receive_max: u16) {
        self.members.entry(filter.clone()).or_insert_with(|| {
            let inbox = self.deliveries.inbox(&self.caller);
            let member = Member { context: Arc::clone(&self.context), caller: self.caller.clone(), filter, inbox };
            member.start(receive_max.min(self.context.config.connection.in_flight_max))
        });
    }

    /// Says so if a shared subscription takes no messages for lack of a right.
    fn trouble_of_members(&self) -> Option<String> {
        let denied = self.members.keys().find(|filter| !may_take(&self.caller, filter))?;
        Some(format!("its user may not read all topics of `{}`: change the rules", denied.as_str()))
    }
}

impl Server for Resources {
    fn now(&self) -> Timestamp {
        self.context.broker.mqtt().now()
    }

    fn may_publish(&self, subject: &str) -> bool {
        self.caller.may(Need::on(Action::PublishToSubject, subject))
    }

    fn may_receive(&self, subject: &str) -> bool {
        self.caller.may(Need::on(Action::SubscribeToSubject, subject))
    }

    fn check_publish(&self, subject: &str) -> Result<(), Refusal> {
        Ok(self.caller.confirm(&Need::on(Action::PublishToSubject, subject))?)
    }

    fn check_subscribe(&self, subject: &str) -> Result<(), Refusal> {
        self.caller.ask(Need::on(Action::SubscribeToSubject, subject))?;
        Ok(())
    }

    fn reserve_filter(&mut self, filter: &Filter) -> Result<(), Refusal> {
        let mut memory = self.unreleased_memory.another();
        if !memory.try_resize(filter.level_count() * LEVEL_BYTES + 4 * filter.as_str().len()) {
            return Err(Reason::Quota.because(memory.refuse()));
        }
        let places = &self.context.filters;
        let owner = Some(self.caller.owner());
        let permit = FilterPermit {
            _of_quota: self.caller.open_subscription()?,
            _of_server: places.try_take(owner, 1).ok_or_else(|| Reason::Quota.because(places.refuse(owner)))?,
            _memory: memory,
        };
        self.permits.insert(filter.clone(), permit);
        Ok(())
    }

    fn reserve_unreleased(&mut self, bytes: usize) -> bool {
        self.unreleased_memory.try_resize(bytes)
    }

    fn partition_of(&self, topic: &str) -> Option<PartitionKey> {
        self.context.broker.mqtt().partition_of(&self.context.streams, topic)
    }

    fn granted_expiry(&self, wanted_seconds: u32) -> u32 {
        self.context.granted_expiry(wanted_seconds)
    }

    fn has_messages_before(&self, ends: &Positions) -> bool {
        self.subscriber.is_before(ends)
    }

    fn can_deliver(&self) -> bool {
        !self.deliveries.is_paused() && self.output.is_open() && self.output.is_idle()
    }
}
