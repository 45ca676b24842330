//! The members of a group of the type `consumer` (KIP-848), and the partitions that each should have.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_coordinator::Millis;
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_metadata_raft::{Assignment, PARTITIONS_PER_STREAM_MAX, assign};

use super::consumer::{Consumer, ELEMENT_BYTES, Partition};
use super::record::{Profile, Topic};

/// Even over all topics, with few moves.
pub(super) const UNIFORM: &str = "uniform";
/// Members with the same topics get the same numbers of each, if the topics have equally many partitions.
pub(super) const RANGE: &str = "range";
const NO_SLOT: i32 = -1;

/// Invariant: no partition is assigned to a member while another one holds it.
#[derive(Clone, Debug, Default)]
pub struct Consumers {
    /// Whether the group has the type `consumer`. Then all its members are here, also classic ones.
    pub is_used: bool,
    /// By slot.
    pub members: BTreeMap<i32, Consumer>,
}

impl Consumers {
    pub fn with_id(&self, id: &str) -> Option<&Consumer> {
        self.members.values().find(|member| member.profile.id == id)
    }

    pub(super) fn of_instance(&self, instance_id: Option<&str>) -> Option<&Consumer> {
        instance_id?;
        self.members.values().find(|member| member.profile.instance_id.as_deref() == instance_id)
    }

    /// The member with this id, if it is the present process of its instance.
    pub(super) fn find(&self, id: &str, instance_id: Option<&str>) -> Result<&Consumer, ErrorCode> {
        let member = if instance_id.is_some() { self.of_instance(instance_id) } else { self.with_id(id) };
        let member = member.ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        if member.profile.id == id { Ok(member) } else { Err(ErrorCode::FENCED_INSTANCE_ID) }
    }

    pub(super) fn free_slot(&self) -> i32 {
        (0..i32::MAX).find(|slot| !self.members.contains_key(slot)).unwrap_or(i32::MAX)
    }

    /// The member in a slot that the same request has found or filled.
    pub(super) fn at(&mut self, slot: i32) -> &mut Consumer {
        self.members.get_mut(&slot).expect("the request has found or filled the slot")
    }

    /// The partitions in the target of a member that it lacks, and that no other member holds.
    pub(super) fn free_for(&self, slot: i32) -> BTreeSet<Partition> {
        let Some(member) = self.members.get(&slot) else { return BTreeSet::new() };
        let mut free =
            BTreeSet::from_iter(member.target.iter().copied().filter(|it| !member.assigned.contains_key(it)));
        if !free.is_empty() {
            for taken in self.members.values().filter(|other| other.slot != slot).flat_map(Consumer::holds) {
                free.remove(taken);
            }
        }
        free
    }

    /// The assignor that most members name.
    pub fn assignor(&self) -> &'static str {
        let votes = |name| self.profiles().filter(|profile| profile.assignor.as_deref() == Some(name)).count();
        if votes(RANGE) > votes(UNIFORM) { RANGE } else { UNIFORM }
    }

    fn profiles(&self) -> impl Iterator<Item = &Profile> {
        self.members.values().map(|member| &member.profile)
    }

    /// The memory for the partitions of all subscribed topics, and for those that members still hold of other topics.
    pub(super) fn partition_bytes(&self, with: Option<&Profile>) -> usize {
        let counts = partition_counts(&newest_topics(self.profiles().chain(with)));
        let others = self.members.values().flat_map(Consumer::holds).filter(|it| !counts.contains_key(&it.stream_id));
        (counts.values().map(|count| *count as usize).sum::<usize>() + others.count()) * ELEMENT_BYTES
    }

    /// The streams that any member has found by this pattern.
    fn matches_of(&self, pattern: &str) -> BTreeSet<i64> {
        self.profiles().filter(|it| it.pattern == pattern).flat_map(Profile::matches).collect()
    }

    /// Keeps a share of the new topics in a profile for each member with its pattern. Otherwise the first member would
    /// get all their partitions, only to give most of them up. Each member's next heartbeat decides what it may see.
    pub(super) fn share_new_matches(&mut self, profile: &Profile) {
        let Some(newest) = profile.matches().max() else { return };
        let last_seen = self.matches_of(&profile.pattern).pop_last().unwrap_or(-1);
        if newest > last_seen {
            for member in self.members.values_mut().filter(|it| it.profile.pattern == profile.pattern) {
                member.unseen_after.get_or_insert(last_seen);
            }
        }
    }

    /// Computes the targets from those so far. Returns whether one has changed.
    pub(super) fn retarget(&mut self) -> bool {
        let topics = newest_topics(self.profiles());
        let counts = partition_counts(&topics);
        let ids = |it: &Profile| it.topic_names().iter().filter_map(|name| Some(topics.get(name)?.stream_id)).collect();
        let mut read: BTreeMap<_, BTreeSet<_>> = self.members.values().map(|it| (it.slot, ids(&it.profile))).collect();
        let mut by_pattern = BTreeMap::new();
        for (member, ids) in self.members.values().zip(read.values_mut()) {
            let Some(last_seen) = member.unseen_after else { continue };
            let pattern = member.profile.pattern.as_str();
            let matches = by_pattern.entry(pattern).or_insert_with(|| self.matches_of(pattern));
            ids.extend(matches.iter().rev().take_while(|id| **id > last_seen));
        }
        let assignment = match self.assignor() {
            RANGE => assign_ranges(&read, &counts),
            _ => assign(&read, |id| counts.get(id).copied().unwrap_or(0), &self.targets(&counts)),
        };
        let before = Vec::from_iter(self.members.values_mut().map(|member| std::mem::take(&mut member.target)));
        for (&stream_id, readers) in assignment.streams() {
            for (number, slot) in (0..).zip(readers) {
                self.at(*slot).target.insert(Partition { stream_id, number });
            }
        }
        self.members.values().map(|member| &member.target).ne(&before)
    }

    fn targets(&self, counts: &BTreeMap<i64, u32>) -> Assignment<i32, i64> {
        let slots = self.members.values().flat_map(|member| member.target.iter().map(|it| (*it, member.slot)));
        let (slots, mut assignment) = (BTreeMap::from_iter(slots), Assignment::default());
        for (&stream_id, count) in counts {
            let reader = |number| slots.get(&Partition { stream_id, number }).copied().unwrap_or(NO_SLOT);
            assignment.insert(stream_id, (0..count.cast_signed()).map(reader).collect());
        }
        assignment
    }

    /// Takes over members from records, or from a classic group. Two of them may claim one partition, if a record is
    /// lost or a rebalance was under way. Then both have to give it up.
    pub(super) fn take_over(&mut self, now: Millis) {
        let (mut seen, all) = (BTreeSet::new(), self.members.values().flat_map(Consumer::holds));
        let contested = BTreeSet::from_iter(all.copied().filter(|partition| !seen.insert(*partition)));
        for member in self.members.values_mut() {
            member.revoking.extend(member.assigned.iter().filter(|(partition, _)| contested.contains(partition)));
            member.assigned.retain(|partition, _| !contested.contains(partition));
            member.target = member.assigned.keys().copied().collect();
            (member.heard_at, member.awaited_since) = (now, (!member.revoking.is_empty()).then_some(now));
        }
    }
}

impl Consumer {
    /// Its assigned partitions, by the name of their topic.
    pub(super) fn named_partitions(&self) -> Vec<(String, Vec<i32>)> {
        let mut numbers = Partition::by_stream(self.assigned.keys());
        self.profile.topics.iter().filter_map(|it| Some((it.name.clone(), numbers.remove(&it.stream_id)?))).collect()
    }
}

/// The newest state of each topic that a member has seen. So the first heartbeat after a change of a topic gives a new
/// target to all members that name it. Ids and numbers of partitions only grow.
fn newest_topics<'a>(profiles: impl Iterator<Item = &'a Profile>) -> BTreeMap<&'a str, &'a Topic> {
    let mut newest = BTreeMap::new();
    for topic in profiles.flat_map(|profile| &profile.topics) {
        let known = newest.entry(topic.name.as_str()).or_insert(topic);
        *known = std::cmp::max_by_key(*known, topic, |it| (it.stream_id, it.partition_count));
    }
    newest
}

fn partition_counts(topics: &BTreeMap<&str, &Topic>) -> BTreeMap<i64, u32> {
    let count = |topic: &Topic| topic.partition_count.unsigned_abs().min(PARTITIONS_PER_STREAM_MAX);
    topics.values().map(|topic| (topic.stream_id, count(topic))).collect()
}

/// `read` has the streams of each slot. A static member keeps its slot, and so its ranges.
fn assign_ranges(read: &BTreeMap<i32, BTreeSet<i64>>, counts: &BTreeMap<i64, u32>) -> Assignment<i32, i64> {
    let mut assignment = Assignment::default();
    for (id, count) in counts.iter().map(|(id, count)| (id, *count as usize)) {
        let slots = Vec::from_iter(read.iter().filter(|(_, ids)| ids.contains(id)).map(|(slot, _)| *slot));
        let length = |rank: usize| count / slots.len() + usize::from(rank < count % slots.len());
        let ranges = slots.iter().enumerate().flat_map(|(rank, slot)| std::iter::repeat_n(*slot, length(rank)));
        assignment.insert(*id, ranges.collect());
    }
    assignment
}
