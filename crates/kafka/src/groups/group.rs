//! One group: its members, its offsets, and what happens to it when time passes.

use std::collections::BTreeMap;

use bytes::Bytes;
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::{join_group, sync_group};
use liftbridge_types::Message;

use super::record::{Committed, GroupRecord, StoredGroup, StoredMember};
use crate::config::GroupRules;

/// A time, in milliseconds since 1970.
pub(crate) type Millis = i64;
/// Stands for a request whose answer comes later.
pub(crate) type Ticket = u64;

/// The memory of a group, a member or an offset without its texts. An estimate.
pub(super) const ENTRY_BYTES: usize = 256;

/// The state of a group, under Kafka's names.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Phase {
    #[default]
    Empty,
    /// It waits for its members to join.
    PreparingRebalance,
    /// It waits for the leader's assignments.
    CompletingRebalance,
    Stable,
}

impl Phase {
    pub(crate) const ALL: [Self; 4] = [Self::Empty, Self::PreparingRebalance, Self::CompletingRebalance, Self::Stable];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::PreparingRebalance => "PreparingRebalance",
            Self::CompletingRebalance => "CompletingRebalance",
            Self::Stable => "Stable",
        }
    }
}

/// The answer to a request that has waited.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Deferred {
    Join(join_group::Response),
    Sync(sync_group::Response),
}

/// What the listener knows about a client that joins.
#[derive(Clone, Debug, Default)]
pub(crate) struct Joiner {
    pub(crate) version: i16,
    pub(crate) client_id: String,
    pub(crate) host: String,
    /// A random text for the id of a new member.
    pub(crate) unique: String,
}

/// What the core asks of its shell.
#[derive(Debug, Default)]
pub(super) struct Effects {
    /// To be appended, in this order.
    pub(super) records: Vec<Message>,
    pub(super) answers: Vec<(Ticket, Deferred)>,
}

/// What each change of a group needs.
pub(super) struct Step<'a> {
    pub(super) now: Millis,
    pub(super) rules: &'a GroupRules,
    /// Whether the groups may take more memory.
    pub(super) has_room: bool,
    pub(super) effects: &'a mut Effects,
}

impl Step<'_> {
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
pub(crate) struct Member {
    pub(crate) instance_id: Option<String>,
    pub(crate) client_id: String,
    pub(crate) host: String,
    pub(super) session_timeout_ms: i32,
    pub(super) rebalance_timeout_ms: i32,
    /// Its protocols with their metadata, the preferred one first.
    pub(super) protocols: Vec<(String, Bytes)>,
    pub(crate) assignment: Bytes,
    pub(super) heard_at: Millis,
    pub(super) joining: Option<Ticket>,
    pub(super) syncing: Option<Ticket>,
    /// Whether it has not asked for its assignment in this generation yet.
    pub(super) owes_sync: bool,
}

impl Member {
    /// Its metadata for a protocol.
    pub(crate) fn metadata(&self, protocol: Option<&str>) -> Option<&Bytes> {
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
pub(crate) struct Group {
    pub(crate) id: String,
    pub(crate) phase: Phase,
    pub(crate) generation: i32,
    pub(crate) protocol_type: String,
    pub(crate) protocol: Option<String>,
    pub(super) leader: Option<String>,
    pub(crate) members: BTreeMap<String, Member>,
    /// The ids of the static members, by their instance ids.
    pub(super) instances: BTreeMap<String, String>,
    /// Ids that were given out and have not joined yet, with the time at which they are forgotten.
    pub(super) promised: BTreeMap<String, Millis>,
    /// When members that have not joined, or have not asked for their assignment, are removed.
    pub(super) phase_end: Option<Millis>,
    /// Until when the first rebalance of an empty group waits for more members.
    pub(super) gathers_until: Option<Millis>,
    pub(crate) offsets: BTreeMap<(String, i32), Committed>,
    pub(super) offsets_bytes: usize,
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
        let expiry = (self.phase == Phase::Empty).then(|| self.used_at.saturating_add(rules.offsets_retention_ms));
        sessions
            .chain(self.promised.values().copied())
            .chain(self.phase_end)
            .chain(self.gathers_until)
            .chain(expiry)
            .min()
    }

    pub(super) fn pass_time(&mut self, step: &mut Step<'_>) {
        let now = step.now;
        self.promised.retain(|_, end| *end > now);
        self.gathers_until.take_if(|end| *end <= now);
        let is_sync_late =
            self.phase != Phase::PreparingRebalance && self.phase_end.take_if(|end| *end <= now).is_some();
        let is_gone =
            |member: &Member| member.session_end().is_some_and(|end| end <= now) || (is_sync_late && member.owes_sync);
        if self.remove_where(step, is_gone) {
            self.rebalance(step);
        }
        self.complete_join_if_due(step);
        if self.phase == Phase::Empty && now >= self.used_at.saturating_add(step.rules.offsets_retention_ms) {
            self.delete(step);
        }
    }

    /// Forgets the group and its offsets. It has no members.
    pub(super) fn delete(&mut self, step: &mut Step<'_>) {
        let Self { id, offsets, .. } = std::mem::take(self);
        let deletions = offsets.into_keys().map(|place| GroupRecord::Offset(id.clone(), place, None));
        step.effects.records.extend(deletions.chain([GroupRecord::Group(id.clone(), None)]).map(GroupRecord::encode));
        self.id = id;
    }

    /// Whether nothing of it has to be remembered.
    pub(super) fn is_void(&self) -> bool {
        self.generation == 0 && self.members.is_empty() && self.promised.is_empty() && self.offsets.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        let of_member = |(id, member): (&String, &Member)| {
            let protocols: usize = member.protocols.iter().map(|(name, it)| ENTRY_BYTES + name.len() + it.len()).sum();
            ENTRY_BYTES + 3 * id.len() + member.client_id.len() + protocols + member.assignment.len()
        };
        let members: usize = self.members.iter().map(of_member).sum();
        let promised: usize = self.promised.keys().map(|id| ENTRY_BYTES + id.len()).sum();
        ENTRY_BYTES + 3 * self.id.len() + self.protocol_type.len() + members + promised + self.offsets_bytes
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
        let record = |members| {
            let Self { protocol_type, protocol, leader, generation, .. } = &*self;
            let (protocol_type, protocol, leader) = (protocol_type.clone(), protocol.clone(), leader.clone());
            let stored =
                StoredGroup { protocol_type, generation: *generation, protocol, leader, at: step.now, members };
            GroupRecord::Group(self.id.clone(), Some(stored)).encode()
        };
        let whole = record(self.members.iter().map(member).collect());
        // Members that do not fit into one message join again at the next coordinator.
        let fitting = if whole.payload_bytes() <= step.rules.record_bytes_max { whole } else { record(Vec::new()) };
        step.effects.records.push(fitting);
    }

    /// Takes over a stored group. Its members get a whole session to find this coordinator.
    pub(super) fn restore(&mut self, stored: StoredGroup, now: Millis) {
        let StoredGroup { protocol_type, generation, protocol, leader, at, members } = stored;
        self.instances = members.iter().filter_map(|it| Some((it.instance_id.clone()?, it.id.clone()))).collect();
        let member = |stored: StoredMember| {
            let StoredMember { instance_id, client_id, host, session_timeout_ms, rebalance_timeout_ms, .. } = stored;
            let protocols = Vec::from_iter(protocol.clone().map(|name| (name, stored.subscription)));
            let known =
                Member { instance_id, client_id, host, session_timeout_ms, rebalance_timeout_ms, ..Member::default() };
            (stored.id, Member { protocols, assignment: stored.assignment, heard_at: now, ..known })
        };
        self.members = members.into_iter().map(member).collect();
        self.phase = if self.members.is_empty() { Phase::Empty } else { Phase::Stable };
        // A leader without members: they did not fit into the record, and may still be there.
        self.used_at = if leader.is_some() { now } else { at };
        (self.protocol_type, self.generation, self.protocol, self.leader) =
            (protocol_type, generation, protocol, leader);
    }
}
