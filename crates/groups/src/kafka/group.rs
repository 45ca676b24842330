//! One group: its members, its offsets, and what happens to it when time passes.

use std::collections::BTreeMap;

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_coordinator::{Effects, Holdings, Millis, Ticket};
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::{join_group, sync_group};

use super::consumers::Consumers;
use super::owner_budget::{ENTRY_BYTES, Held, OwnerBudget};
use super::record::{GroupRecord, KeptOffset, PendingOffset, StoredGroup, StoredMember, with_owners};
use super::rules::GroupRules;

/// How long a group without members and offsets is kept. It has nothing that an operator could delete.
const BARE_RETENTION_MS: Millis = 600_000;

/// The state of a group, under Kafka's names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    #[default]
    Empty,
    /// It waits for its members to join.
    PreparingRebalance,
    /// It waits for the leader's assignments.
    CompletingRebalance,
    /// It has the type `consumer`, and some members are on the way to their targets.
    Reconciling,
    Stable,
}

impl Phase {
    pub const ALL: [Self; 5] =
        [Self::Empty, Self::PreparingRebalance, Self::CompletingRebalance, Self::Reconciling, Self::Stable];

    pub fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Reconciling => "Reconciling",
            Self::Stable => "Stable",
        }
    }
}

/// The answer to a request that has waited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Deferred {
    Join(join_group::Response),
    Sync(sync_group::Response),
}

/// What the listener knows about a client that joins.
#[derive(Clone, Debug, Default)]
pub struct Joiner {
    pub version: i16,
    pub client_id: String,
    pub host: String,
    /// A random text for the id of a new member.
    pub unique: String,
    pub owner: Option<Owner>,
}

/// What each change of a group needs.
pub(super) struct Step<'a> {
    pub(super) now: Millis,
    pub(super) rules: &'a GroupRules,
    pub(super) room: OwnerBudget,
    pub(super) effects: &'a mut Effects<Deferred>,
}

impl Step<'_> {
    /// The present time for a record.
    pub(super) fn wall_time(&self) -> Millis {
        self.now.saturating_add(self.effects.wall_clock.lead)
    }

    pub(super) fn refuse_join(&mut self, ticket: Ticket, error_code: ErrorCode, member_id: &str) {
        let (member_id, protocol_name) = (member_id.to_owned(), Some(String::new()));
        let response = join_group::Response { error_code, member_id, protocol_name, ..Default::default() };
        self.effects.answers.push((ticket, Deferred::Join(response)));
    }

    pub(super) fn refuse_sync(&mut self, ticket: Ticket, error_code: ErrorCode) {
        self.effects.answers.push((ticket, Deferred::Sync(sync_group::Response { error_code, ..Default::default() })));
    }
}

#[derive(Clone, Debug, Default)]
pub struct Member {
    pub instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
    pub(super) session_timeout_ms: i32,
    pub(super) rebalance_timeout_ms: i32,
    /// Its protocols with their metadata, the preferred one first.
    pub(super) protocols: Vec<(String, Bytes)>,
    pub assignment: Bytes,
    pub(super) heard_at: Millis,
    pub(super) joining: Option<Ticket>,
    pub(super) syncing: Option<Ticket>,
    /// Whether it has not asked for its assignment in this generation yet.
    pub(super) owes_sync: bool,
    pub(super) owner: Option<Owner>,
}

/// An id that was given out and has not joined yet.
#[derive(Clone, Debug)]
pub(super) struct PendingMember {
    /// When it is forgotten.
    pub(super) end: Millis,
    pub(super) held: Held,
}

impl Member {
    /// Its memory without its assignment.
    pub(super) fn held(&self, id: &str) -> Held {
        let protocols: usize = self.protocols.iter().map(|(name, it)| ENTRY_BYTES + 2 * name.len() + it.len()).sum();
        let names = 3 * id.len() + 2 * self.instance_id.as_ref().map_or(0, String::len) + self.client_id.len();
        Held { owner: self.owner.clone(), bytes: ENTRY_BYTES + names + protocols }
    }

    /// Its metadata for a protocol.
    pub fn metadata(&self, protocol: Option<&str>) -> Option<&Bytes> {
        self.protocols.iter().find(|(name, _)| Some(name.as_str()) == protocol).map(|(_, metadata)| metadata)
    }

    /// A member that waits for an answer cannot send heartbeats.
    fn session_end(&self) -> Option<Millis> {
        (self.joining.is_none() && self.syncing.is_none()).then(|| self.heard_at + i64::from(self.session_timeout_ms))
    }

    /// Answers the requests that it waits for.
    pub(super) fn refuse(&mut self, id: &str, error_code: ErrorCode, step: &mut Step<'_>) {
        self.joining.take().into_iter().for_each(|ticket| step.refuse_join(ticket, error_code, id));
        self.syncing.take().into_iter().for_each(|ticket| step.refuse_sync(ticket, error_code));
    }
}

#[derive(Clone, Debug, Default)]
pub struct Group {
    pub id: String,
    pub phase: Phase,
    /// With the type `consumer`, its epoch.
    pub generation: i32,
    pub protocol_type: String,
    pub protocol: Option<String>,
    pub(super) leader: Option<String>,
    pub consumers: Consumers,
    /// Its members while it is classic.
    pub members: BTreeMap<String, Member>,
    /// The ids of the static members, by their instance ids.
    pub(super) instances: BTreeMap<String, String>,
    pub(super) promised: BTreeMap<String, PendingMember>,
    /// When members that have not joined, or have not asked for their assignment, are removed.
    pub(super) phase_end: Option<Millis>,
    /// Until when the first rebalance of an empty group waits for more members.
    pub(super) gathers_until: Option<Millis>,
    pub offsets: BTreeMap<(String, i32), KeptOffset>,
    /// The offsets in open transactions, the oldest first. No list is empty.
    pub(super) pending: BTreeMap<(String, i32), Vec<PendingOffset>>,
    pub(super) offsets_held: Holdings,
    /// The owner of the group without its members and offsets.
    pub(super) owner: Option<Owner>,
    /// The memory of the last assignments. A rebalance keeps it, so that it can complete when no room is left.
    pub(super) assignments_held: Held,
    /// When it last had members or committed an offset.
    pub(super) used_at: Millis,
}

impl Group {
    /// The member with this id, if it is the present process of its instance.
    pub(super) fn member(&mut self, id: &str, instance_id: Option<&str>) -> Result<&mut Member, ErrorCode> {
        match instance_id.map(|instance| self.instances.get(instance)) {
            Some(Some(present)) if present != id => Err(ErrorCode::FENCED_INSTANCE_ID),
            Some(None) => Err(ErrorCode::UNKNOWN_MEMBER_ID),
            _ => self.members.get_mut(id).ok_or(ErrorCode::UNKNOWN_MEMBER_ID),
        }
    }

    /// Like [`Self::member`], for a request that names a generation. It counts as a heartbeat.
    pub(super) fn hear(
        &mut self,
        (id, instance_id): (&str, Option<&str>),
        generation: i32,
        now: Millis,
    ) -> Result<(), ErrorCode> {
        let is_current = generation == self.generation;
        let member = self.member(id, instance_id)?;
        if !is_current {
            return Err(ErrorCode::ILLEGAL_GENERATION);
        }
        member.heard_at = now;
        Ok(())
    }

    pub(super) fn leave(&mut self, id: &str, instance_id: Option<&str>, step: &mut Step<'_>) -> Result<(), ErrorCode> {
        if self.consumers.is_used {
            return self.leave_mixed(id, instance_id, step);
        }
        if self.promised.remove(id).is_some() {
            self.complete_join_if_due(step);
            return Ok(());
        }
        // An administrator names a static member by its instance alone.
        let of_instance = instance_id.filter(|_| id.is_empty()).and_then(|instance| self.instances.get(instance));
        let id = of_instance.map_or(id, String::as_str).to_owned();
        self.member(&id, instance_id)?;
        self.remove(&id, step);
        self.rebalance(step);
        Ok(())
    }

    pub(super) fn remove(&mut self, id: &str, step: &mut Step<'_>) {
        if let Some(mut member) = self.members.remove(id) {
            member.refuse(id, ErrorCode::UNKNOWN_MEMBER_ID, step);
            member.instance_id.and_then(|instance| self.instances.remove(&instance));
        }
    }

    pub(super) fn remove_where(&mut self, step: &mut Step<'_>, goes: impl Fn(&Member) -> bool) -> bool {
        let gone = Vec::from_iter(self.members.iter().filter(|(_, member)| goes(member)).map(|(id, _)| id.clone()));
        gone.iter().for_each(|id| self.remove(id, step));
        !gone.is_empty()
    }

    /// The earliest time at which [`Self::pass_time`] may have something to do.
    pub(super) fn deadline(&self, rules: &GroupRules) -> Option<Millis> {
        let sessions = self.members.values().filter_map(Member::session_end);
        sessions
            .chain(self.promised.values().map(|promise| promise.end))
            .chain(self.phase_end)
            .chain(self.gathers_until)
            .chain(self.consumers.members.values().map(|member| member.end(rules)))
            .chain(self.expiry(rules))
            .min()
    }

    /// When the group is deleted. `None` while it has members or pending offsets.
    fn expiry(&self, rules: &GroupRules) -> Option<Millis> {
        let is_bare = self.offsets.is_empty() && self.promised.is_empty();
        let retention = rules.offsets_retention_ms;
        let retention = if is_bare { retention.min(BARE_RETENTION_MS) } else { retention };
        (self.phase == Phase::Empty && self.pending.is_empty()).then(|| self.used_at.saturating_add(retention))
    }

    pub(super) fn pass_time(&mut self, step: &mut Step<'_>) {
        let (now, rules) = (step.now, step.rules);
        self.remove_consumers(step, |member| member.end(rules) <= now);
        self.promised.retain(|_, promise| promise.end > now);
        self.gathers_until.take_if(|end| *end <= now);
        let is_sync_late =
            self.phase != Phase::PreparingRebalance && self.phase_end.take_if(|end| *end <= now).is_some();
        let is_gone =
            |member: &Member| member.session_end().is_some_and(|end| end <= now) || (is_sync_late && member.owes_sync);
        if self.remove_where(step, is_gone) {
            self.rebalance(step);
        }
        self.complete_join_if_due(step);
        if self.expiry(rules).is_some_and(|expiry| expiry <= now) {
            self.delete(step);
        }
    }

    /// Forgets the group and its offsets. It has no members.
    pub(super) fn delete(&mut self, step: &mut Step<'_>) {
        let Self { id, offsets, mut pending, consumers, .. } = std::mem::take(self);
        pending.retain(|place, _| !offsets.contains_key(place));
        let places = offsets.into_keys().chain(pending.into_keys());
        let deletions = places
            .map(|place| GroupRecord::Offset(id.clone(), place, None))
            .chain([GroupRecord::Group(id.clone(), None)])
            .chain(consumers.is_used.then(|| GroupRecord::Epoch(id.clone(), None)));
        step.effects.records.extend(deletions.map(GroupRecord::encode));
        self.id = id;
    }

    /// Whether nothing of it has to be remembered.
    pub(super) fn is_void(&self) -> bool {
        let has_offsets = !self.offsets.is_empty() || !self.pending.is_empty();
        self.generation == 0
            && !self.consumers.is_used
            && self.members.is_empty()
            && self.promised.is_empty()
            && !has_offsets
    }

    /// The memory of the group without its members and offsets, if it had this protocol type.
    fn own_bytes(&self, protocol_type: &str) -> usize {
        ENTRY_BYTES + 3 * self.id.len() + protocol_type.len()
    }

    /// Takes room for the group itself, if it is new or gets a longer protocol type. Returns its owner then.
    pub(super) fn room_for_itself(&self, protocol_type: &str, room: &mut OwnerBudget) -> Option<Held> {
        let bytes = if self.is_void() { 0 } else { self.own_bytes(&self.protocol_type) };
        room.resize(&Held { owner: self.owner.clone(), bytes }, self.own_bytes(protocol_type))
    }

    /// Its memory, by owner.
    pub(super) fn holdings(&self) -> Holdings {
        let mut holdings = self.offsets_held.clone();
        let own = Held { owner: self.owner.clone(), bytes: self.own_bytes(&self.protocol_type) };
        let members = self.members.iter().map(|(id, member)| member.held(id));
        let members = members.chain(self.consumers.members.values().map(|member| member.held.clone()));
        let promised = self.promised.values().map(|promise| promise.held.clone());
        for Held { owner, bytes } in members.chain(promised).chain([own, self.assignments_held.clone()]) {
            holdings.add(owner.as_ref(), bytes as u64);
        }
        holdings
    }

    /// Writes the group, so that the next coordinator needs no rebalance.
    pub(super) fn store(&mut self, step: &mut Step<'_>) {
        self.used_at = step.now;
        let member = |(id, member): (&String, &Member)| StoredMember {
            id: id.clone(),
            instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            host: member.host.clone(),
            session_timeout_ms: member.session_timeout_ms,
            rebalance_timeout_ms: member.rebalance_timeout_ms,
            subscription: member.metadata(self.protocol.as_deref()).cloned().unwrap_or_default(),
            assignment: member.assignment.clone(),
        };
        let at = step.wall_time();
        let record = |members| {
            let Self { protocol_type, protocol, leader, generation, .. } = &*self;
            let (protocol_type, protocol, leader) = (protocol_type.clone(), protocol.clone(), leader.clone());
            let stored = StoredGroup { protocol_type, generation: *generation, protocol, leader, at, members };
            GroupRecord::Group(self.id.clone(), Some(stored)).encode()
        };
        let owners = [&self.owner, &self.assignments_held.owner].into_iter();
        let owners = owners.chain(self.members.values().map(|member| &member.owner)).map(Option::as_ref);
        let whole = with_owners(record(self.members.iter().map(member).collect()), owners);
        // Members whose assignments do not fit into the message join again at the next coordinator.
        let fits = whole.payload_bytes() <= step.rules.record_bytes_max;
        step.effects.records.push(if fits { whole } else { with_owners(record(Vec::new()), [self.owner.as_ref()]) });
    }

    /// Takes over a stored group. Its members get a whole session to find this coordinator.
    pub(super) fn restore(
        &mut self,
        stored: StoredGroup,
        mut owners: impl Iterator<Item = Option<Owner>>,
        now: Millis,
    ) {
        let StoredGroup { protocol_type, generation, protocol, leader, at, members } = stored;
        self.owner = owners.next().flatten();
        let bytes = members.iter().map(|member| member.assignment.len()).sum();
        self.assignments_held = Held { owner: owners.next().flatten(), bytes };
        self.instances = members.iter().filter_map(|it| Some((it.instance_id.clone()?, it.id.clone()))).collect();
        let member = |stored: StoredMember| {
            let StoredMember { instance_id, client_id, host, session_timeout_ms, rebalance_timeout_ms, .. } = stored;
            let protocols = Vec::from_iter(protocol.clone().map(|name| (name, stored.subscription)));
            let known =
                Member { instance_id, client_id, host, session_timeout_ms, rebalance_timeout_ms, ..Member::default() };
            let owner = owners.next().flatten();
            (stored.id, Member { protocols, assignment: stored.assignment, heard_at: now, owner, ..known })
        };
        self.members = members.into_iter().map(member).collect();
        self.phase = if self.members.is_empty() { Phase::Empty } else { Phase::Stable };
        // A leader without members: they did not fit into the record, and may still be there.
        self.used_at = if leader.is_some() { now } else { at };
        (self.protocol_type, self.generation, self.protocol, self.leader) =
            (protocol_type, generation, protocol, leader);
    }
}
