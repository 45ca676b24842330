//! `ConsumerGroupHeartbeat`: the one request by which a member joins, reports its partitions, gets others, and leaves.

use std::collections::BTreeSet;

use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::consumer_group_heartbeat::Request;

use super::consumer::{AWAY_EPOCH, Catalog, Consumer, Partition, visible_topics};
use super::consumers::{RANGE, UNIFORM};
use super::group::{Group, Joiner, Step};
use super::record::Profile;

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;
/// From this version on, the client makes the id of its member.
const OWN_ID_VERSION: i16 = 1;

/// A heartbeat, with what the listener has found out for it.
#[derive(Debug)]
pub struct ConsumerHeartbeat {
    pub request: Request,
    pub joiner: Joiner,
    /// The partitions in the request. `None` = the same as before.
    pub owns: Option<BTreeSet<Partition>>,
    /// The topics that match the member's pattern now.
    pub matching: Vec<String>,
    /// That of the group's configs. 0 = that of the server.
    pub session_timeout_ms: i32,
}

/// The answer to a heartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeartbeatResult {
    pub member_id: String,
    pub epoch: i32,
    /// `None` = the same as before.
    pub assigned: Option<BTreeSet<Partition>>,
}

impl ConsumerHeartbeat {
    /// The rule of the protocol that the request breaks.
    pub fn broken_rule(&self) -> Option<&'static str> {
        let (request, joins) = (&self.request, self.request.member_epoch == JOIN_EPOCH);
        let is_blank = |text: &Option<String>| text.as_ref().is_some_and(|text| text.trim().is_empty());
        let needs_id = !joins || self.joiner.version >= OWN_ID_VERSION;
        let rules = [
            (needs_id && request.member_id.trim().is_empty(), "the member's id must not be empty"),
            (is_blank(&request.instance_id) || is_blank(&request.rack_id), "an instance or a rack must not be empty"),
            (request.member_epoch < AWAY_EPOCH, "the member's epoch must be at least -2"),
            (request.member_epoch == AWAY_EPOCH && request.instance_id.is_none(), "the epoch -2 needs an instance"),
            (joins && !self.is_full(), "a join needs a rebalance time-out, a subscription and a list of partitions"),
            (joins && self.owns.as_ref().is_some_and(|it| !it.is_empty()), "a member joins without partitions"),
        ];
        rules.into_iter().find_map(|(is_broken, rule)| is_broken.then_some(rule))
    }

    /// A client sends all fields when it joins, and when it may have missed an answer.
    fn is_full(&self) -> bool {
        let subscribes = self.request.subscribed_topic_names.is_some() || self.request.subscribed_topic_regex.is_some();
        subscribes && self.request.rebalance_timeout_ms >= 0 && self.owns.is_some()
    }

    /// A field that the request leaves out stays as it was `before`.
    fn profile(&self, id: &str, before: Profile, catalog: &dyn Catalog) -> Profile {
        let request = &self.request;
        let names = BTreeSet::from_iter(request.subscribed_topic_names.clone().unwrap_or(before.names));
        let rebalance_timeout_ms = Some(request.rebalance_timeout_ms).filter(|timeout| *timeout >= 0);
        Profile {
            id: id.to_owned(),
            instance_id: request.instance_id.clone().or(before.instance_id),
            rack_id: request.rack_id.clone().or(before.rack_id),
            client_id: self.joiner.client_id.clone(),
            host: self.joiner.host.clone(),
            rebalance_timeout_ms: rebalance_timeout_ms.unwrap_or(before.rebalance_timeout_ms),
            session_timeout_ms: self.session_timeout_ms,
            topics: visible_topics(names.iter().chain(&self.matching), catalog),
            names: names.into_iter().collect(),
            pattern: request.subscribed_topic_regex.clone().unwrap_or(before.pattern),
            assignor: request.server_assignor.clone().or(before.assignor),
            ..Profile::default()
        }
    }

    /// The previous epoch passes, because the answer with the present one may be lost.
    fn has_epoch_of(&self, member: &Consumer) -> bool {
        let owns_no_other =
            || self.owns.as_ref().is_some_and(|all| all.iter().all(|it| member.assigned.contains_key(it)));
        let epoch = self.request.member_epoch;
        epoch == member.epoch || (epoch == member.previous_epoch && owns_no_other())
    }
}

impl Group {
    pub(super) fn beat(
        &mut self,
        beat: &ConsumerHeartbeat,
        catalog: &dyn Catalog,
        step: &mut Step<'_>,
    ) -> Result<HeartbeatResult, ErrorCode> {
        let request = &beat.request;
        if request.server_assignor.as_deref().is_some_and(|name| ![UNIFORM, RANGE].contains(&name)) {
            return Err(ErrorCode::UNSUPPORTED_ASSIGNOR);
        }
        if request.member_epoch == JOIN_EPOCH {
            let joined = self.join_by_beat(beat, catalog, step);
            if !self.consumers.is_used {
                // The join is refused, and the group stays classic.
                self.consumers.members.clear();
            }
            return joined;
        }
        let member = self.consumers.find(&request.member_id, request.instance_id.as_deref())?;
        let slot = member.slot;
        match request.member_epoch {
            _ if member.profile.is_classic() => return Err(ErrorCode::UNKNOWN_MEMBER_ID),
            LEAVE_EPOCH => self.remove_consumers(step, |member| member.slot == slot),
            AWAY_EPOCH => self.keep_for_next_process(slot, step),
            _ if beat.has_epoch_of(member) => {
                let profile = beat.profile(&request.member_id, member.profile.clone(), catalog);
                if profile.topics != member.profile.topics {
                    let deleted = member.profile.topics.iter().filter(|topic| catalog.find(&topic.name).is_none());
                    let deleted = BTreeSet::from_iter(deleted.map(|topic| topic.stream_id));
                    if !deleted.is_empty() {
                        self.forget_streams(&deleted, step);
                    }
                }
                return self.answer(slot, profile, beat, step);
            }
            _ => return Err(ErrorCode::FENCED_MEMBER_EPOCH),
        }
        Ok(HeartbeatResult { member_id: request.member_id.clone(), epoch: request.member_epoch, assigned: None })
    }

    fn join_by_beat(
        &mut self,
        beat: &ConsumerHeartbeat,
        catalog: &dyn Catalog,
        step: &mut Step<'_>,
    ) -> Result<HeartbeatResult, ErrorCode> {
        self.copy_classic_members(catalog, step)?;
        let id = if beat.request.member_id.is_empty() { &beat.joiner.unique } else { &beat.request.member_id };
        // A classic process does not say when it stops.
        let is_released = |former: &Consumer| former.epoch == AWAY_EPOCH || former.profile.is_classic();
        let slot = match (self.consumers.with_id(id), self.consumers.of_instance(beat.request.instance_id.as_deref())) {
            (None, None) => self.consumers.free_slot(),
            (None, Some(former)) if is_released(former) => former.slot,
            (Some(known), former) if former.is_none_or(|former| former.slot == known.slot) => known.slot,
            _ => return Err(ErrorCode::UNRELEASED_INSTANCE_ID),
        };
        self.answer(slot, beat.profile(id, Profile::default(), catalog), beat, step)
    }

    fn answer(
        &mut self,
        slot: i32,
        profile: Profile,
        beat: &ConsumerHeartbeat,
        step: &mut Step<'_>,
    ) -> Result<HeartbeatResult, ErrorCode> {
        self.advance(slot, profile, beat.owns.as_ref(), step)?;
        let member = self.consumers.at(slot);
        let tells = !std::mem::replace(&mut member.is_told, true) || beat.is_full();
        let assigned = tells.then(|| member.assigned.keys().copied().collect());
        Ok(HeartbeatResult { member_id: member.profile.id.clone(), epoch: member.epoch, assigned })
    }

    fn keep_for_next_process(&mut self, slot: i32, step: &mut Step<'_>) {
        let member = self.consumers.at(slot);
        (member.epoch, member.previous_epoch) = (AWAY_EPOCH, AWAY_EPOCH);
        (member.heard_at, member.awaited_since) = (step.now, None);
        member.revoking.clear();
        self.write_consumer(slot, step);
        self.take_stock();
    }
}
