//! The changes of a group of the type `consumer`, and their records.
//!
//! A write may end after any record, so each record leaves a valid group:
//!
//! - The record of a member has all that it holds. A partition leaves one record before it enters another.
//! - The group's epoch is written before a member gets it.
//! - Targets are in no record. The next coordinator computes them from the assigned partitions, and raises the epoch
//!   unless each member has its target. Both assignors leave a finished assignment as it is.

use std::collections::BTreeSet;

use liftbridge_kafka_codec::{ErrorCode, Field as _, consumer_protocol};

use super::consumer::{Consumer, Partition};
use super::group::{Group, Phase, Step};
use super::joining::{MEMBERS_MAX, NO_ROOM, RECORD_BYTES};
use super::owner_budget::{CONSUMER_RECORD, Held};
use super::record::{FORM, GroupRecord, Profile, StoredEpoch, with_owners};

/// The bytes of one partition in the record of a member.
const RECORD_PARTITION_BYTES: usize = 17;
/// The most bytes of that record, however large messages may be. The codec reads only so many elements.
const RECORD_BYTES_MAX: usize = 1024 * 1024;

impl Group {
    /// Takes room for the member in a slot, which may be free. Its record has to fit even if it gets all partitions.
    pub(super) fn room_for_consumer(
        &self,
        slot: i32,
        profile: &Profile,
        step: &mut Step<'_>,
    ) -> Result<Held, ErrorCode> {
        let known = self.consumers.members.get(&slot);
        let subscribed: usize = profile.topics.iter().map(|topic| topic.partition_count.unsigned_abs() as usize).sum();
        let partition_bytes = subscribed.max(known.map_or(0, |it| it.holds().count())) * RECORD_PARTITION_BYTES;
        let record_bytes = RECORD_BYTES + self.id.len() + profile.encode(FORM).len() + partition_bytes;
        if record_bytes > step.rules.record_bytes_max.min(RECORD_BYTES_MAX) {
            step.room.refusal = Some(&CONSUMER_RECORD);
            return Err(NO_ROOM);
        }
        if known.is_none() && self.consumers.members.len() >= MEMBERS_MAX {
            return Err(ErrorCode::GROUP_MAX_SIZE_REACHED);
        }
        step.room.resize(&known.map(|it| it.held.clone()).unwrap_or_default(), profile.memory_bytes()).ok_or(NO_ROOM)
    }

    /// Adds or changes the member in a slot. Returns whether its record has to be written. A refusal changes nothing.
    fn set_profile(&mut self, slot: i32, profile: Profile, step: &mut Step<'_>) -> Result<bool, ErrorCode> {
        let before = self.consumers.members.get(&slot).map(|member| &member.profile);
        if before == Some(&profile) {
            if self.consumers.at(slot).unseen_after.take().is_some() {
                self.renew_targets(step);
            }
            return Ok(false);
        }
        let asks_for_the_same = before.is_some_and(|it| it.names == profile.names && it.pattern == profile.pattern);
        let itself = self.room_for_itself(consumer_protocol::PROTOCOL_TYPE, &mut step.room).ok_or(NO_ROOM)?;
        let held = self.room_for_consumer(slot, &profile, step)?;
        let partition_bytes = self.consumers.partition_bytes(Some(&profile));
        self.assignments_held = step.room.resize(&self.assignments_held, partition_bytes).ok_or(NO_ROOM)?;
        self.owner = itself.owner;
        let was_classic = !self.consumers.is_used;
        if was_classic {
            self.become_consumer_group(step);
        }
        self.consumers.share_new_matches(&profile);
        let member = self.consumers.members.entry(slot).or_default();
        (member.slot, member.profile, member.held, member.unseen_after) = (slot, profile, held, None);
        if self.consumers.retarget() || !asks_for_the_same || was_classic {
            self.raise_epoch(step);
        }
        Ok(true)
    }

    /// Hears a member, and moves it toward its target. `owns` are the partitions that it has reported.
    pub(super) fn advance(
        &mut self,
        slot: i32,
        profile: Profile,
        owns: Option<&BTreeSet<Partition>>,
        step: &mut Step<'_>,
    ) -> Result<(), ErrorCode> {
        let has_new_profile = self.set_profile(slot, profile, step)?;
        let (free, member) = (self.consumers.free_for(slot), self.consumers.at(slot));
        member.heard_at = step.now;
        if member.reconcile(self.generation, owns, free, step.now) || has_new_profile {
            self.write_consumer(slot, step);
            self.take_stock();
        }
        Ok(())
    }

    /// Takes deleted streams from all members at once. Otherwise other partitions would move away from the members that
    /// still count them, and then back.
    pub(super) fn forget_streams(&mut self, ids: &BTreeSet<i64>, step: &mut Step<'_>) {
        for slot in Vec::from_iter(self.consumers.members.keys().copied()) {
            let Consumer { profile, held, .. } = self.consumers.at(slot);
            if profile.topics.extract_if(.., |topic| ids.contains(&topic.stream_id)).count() > 0 {
                held.bytes = profile.memory_bytes();
                self.write_consumer(slot, step);
            }
        }
        self.renew_targets(step);
    }

    fn renew_targets(&mut self, step: &mut Step<'_>) {
        if self.consumers.retarget() {
            self.raise_epoch(step);
        }
        self.take_stock();
    }

    pub(super) fn remove_consumers(&mut self, step: &mut Step<'_>, goes: impl Fn(&Consumer) -> bool) {
        if self.consumers.members.values().any(&goes) {
            // This record comes first, because its time starts the retention of an empty group's offsets.
            self.raise_epoch(step);
            self.forget_consumers(step, goes);
            self.consumers.retarget();
            self.take_stock();
        }
    }

    /// Deletes members and their records.
    pub(super) fn forget_consumers(&mut self, step: &mut Step<'_>, goes: impl Fn(&Consumer) -> bool) {
        let gone = Vec::from_iter(self.consumers.members.values().filter(|it| goes(it)).map(|it| it.slot));
        for slot in &gone {
            self.consumers.members.remove(slot);
            self.write_consumer(*slot, step);
        }
    }

    /// Goes on from the records of the last coordinator.
    pub(super) fn resume_consumers(&mut self, step: &mut Step<'_>) {
        if !self.consumers.is_used {
            // They are left from a change of the type that was written in part.
            self.forget_consumers(step, |_| true);
            return;
        }
        self.drop_classic_state(step);
        self.generation = self.consumers.members.values().map(|member| member.epoch).fold(self.generation, i32::max);
        self.consumers.take_over(step.now);
        self.consumers.retarget();
        if !self.consumers.members.values().all(Consumer::has_target) {
            self.raise_epoch(step);
        }
        self.take_stock();
    }

    /// Brings the phase and the memory for partitions up to date.
    pub(super) fn take_stock(&mut self) {
        self.assignments_held.bytes = self.consumers.partition_bytes(None);
        self.phase = match &self.consumers.members {
            all if all.is_empty() => Phase::Empty,
            all if all.values().all(|it| it.epoch == self.generation && it.has_target()) => Phase::Stable,
            _ => Phase::Reconciling,
        };
    }

    fn raise_epoch(&mut self, step: &mut Step<'_>) {
        (self.generation, self.used_at) = (self.generation.checked_add(1).unwrap_or(1), step.now);
        let record =
            GroupRecord::Epoch(self.id.clone(), Some(StoredEpoch { epoch: self.generation, at: step.wall_time() }));
        let owners = [self.owner.as_ref(), self.assignments_held.owner.as_ref()];
        step.effects.records.push(with_owners(record.encode(), owners));
    }

    /// Writes a slot as it is in memory.
    pub(super) fn write_consumer(&self, slot: i32, step: &mut Step<'_>) {
        let member = self.consumers.members.get(&slot);
        let record = GroupRecord::Consumer(self.id.clone(), slot, member.map(|it| Box::new(it.stored())));
        step.effects.records.push(with_owners(record.encode(), member.map(|it| it.held.owner.as_ref())));
    }
}
