//! One member of a group of the type `consumer`.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_auth::Owner;
use liftbridge_coordinator::Millis;
use liftbridge_kafka_codec::{ErrorCode, Field as _};

use super::owner_budget::{ENTRY_BYTES, Held};
use super::record::{FORM, Profile, StoredConsumer, StoredPartition, Topic};
use super::rules::GroupRules;

/// The epoch of a static member whose process has stopped. It keeps its partitions for one session.
pub(super) const AWAY_EPOCH: i32 = -2;
/// The memory of one element of a member's lists, without its texts. An estimate.
pub(super) const ELEMENT_BYTES: usize = 64;

/// The streams of the cluster, during one request.
pub trait Catalog {
    /// The topic with this name, whether or not the client may know of it.
    fn find(&self, name: &str) -> Option<Topic>;

    /// Whether the client may know of it.
    fn is_visible(&self, name: &str) -> bool;
}

/// Those of these topics that exist for the client, ascending.
pub(super) fn visible_topics<'a>(names: impl IntoIterator<Item = &'a String>, catalog: &dyn Catalog) -> Vec<Topic> {
    let visible = BTreeSet::from_iter(names).into_iter().filter(|name| catalog.is_visible(name));
    visible.filter_map(|name| catalog.find(name)).collect()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    pub stream_id: i64,
    pub number: i32,
}

impl Partition {
    /// The numbers of these partitions, by the id of their stream.
    pub fn by_stream<'a>(partitions: impl IntoIterator<Item = &'a Self>) -> BTreeMap<i64, Vec<i32>> {
        let mut streams = BTreeMap::<_, Vec<_>>::new();
        partitions.into_iter().for_each(|it| streams.entry(it.stream_id).or_default().push(it.number));
        streams
    }
}

#[derive(Clone, Debug, Default)]
pub struct Consumer {
    /// Its number in the key of its record. Ids are new for each process, and compaction keeps each key for ever.
    pub(super) slot: i32,
    pub profile: Profile,
    pub epoch: i32,
    pub(super) previous_epoch: i32,
    /// The partitions that it may read, each with the epoch in which it got it.
    pub assigned: BTreeMap<Partition, i32>,
    /// The same for those that it has to give up, and may still read.
    pub(super) revoking: BTreeMap<Partition, i32>,
    /// The partitions that it should have in the group's epoch.
    pub target: BTreeSet<Partition>,
    /// Since its last heartbeat, another member with its pattern has found streams with higher ids than this one.
    pub(super) unseen_after: Option<i64>,
    pub(super) heard_at: Millis,
    /// Since when the group waits for it to give up partitions, or to join again.
    pub(super) awaited_since: Option<Millis>,
    /// Whether this coordinator has sent it its present partitions.
    pub(super) is_told: bool,
    /// Its memory without its partitions.
    pub(super) held: Held,
}

impl Consumer {
    /// The partitions that no other member may get.
    pub(super) fn holds(&self) -> impl Iterator<Item = &Partition> {
        self.assigned.keys().chain(self.revoking.keys())
    }

    pub(super) fn has_since(&self, partition: Partition) -> Option<i32> {
        self.assigned.get(&partition).or_else(|| self.revoking.get(&partition)).copied()
    }

    pub(super) fn has_target(&self) -> bool {
        self.revoking.is_empty() && self.assigned.keys().eq(&self.target)
    }

    pub(super) fn check_epoch(&self, epoch: i32) -> Result<(), ErrorCode> {
        let stale =
            if self.profile.is_classic() { ErrorCode::ILLEGAL_GENERATION } else { ErrorCode::STALE_MEMBER_EPOCH };
        if epoch == self.epoch { Ok(()) } else { Err(stale) }
    }

    /// When it is removed, unless it acts before.
    pub(super) fn end(&self, rules: &GroupRules) -> Millis {
        let Profile { session_timeout_ms, rebalance_timeout_ms, .. } = self.profile;
        let session = if session_timeout_ms > 0 { session_timeout_ms } else { rules.consumer_session_timeout_ms };
        let rebalance_end = self.awaited_since.map_or(Millis::MAX, |since| since + i64::from(rebalance_timeout_ms));
        rebalance_end.min(self.heard_at + i64::from(session))
    }

    /// Moves toward its target. It first gives up partitions. When it reports that it `owns` none of those, it gets the
    /// group's epoch and the `free` partitions. Returns whether its record has changed.
    pub(super) fn reconcile(
        &mut self,
        group_epoch: i32,
        owns: Option<&BTreeSet<Partition>>,
        free: BTreeSet<Partition>,
        now: Millis,
    ) -> bool {
        let may_own = |all: &BTreeMap<Partition, i32>| all.keys().any(|it| owns.is_none_or(|owns| owns.contains(it)));
        if may_own(&self.revoking) {
            return false;
        }
        let (kept, lost) = std::mem::take(&mut self.assigned).into_iter().partition(|(it, _)| self.target.contains(it));
        self.assigned = kept;
        if may_own(&lost) {
            (self.revoking, self.awaited_since, self.is_told) = (lost, Some(now), false);
            return true;
        }
        let keeps_partitions = lost.is_empty() && free.is_empty();
        let has_changed = !keeps_partitions || !self.revoking.is_empty() || self.epoch != group_epoch;
        if self.epoch != group_epoch {
            self.previous_epoch = std::mem::replace(&mut self.epoch, group_epoch);
        }
        self.assigned.extend(free.into_iter().map(|partition| (partition, group_epoch)));
        (self.revoking, self.awaited_since) = (BTreeMap::new(), None);
        self.is_told &= keeps_partitions;
        has_changed
    }

    pub(super) fn stored(&self) -> StoredConsumer {
        let stored = |(&Partition { stream_id, number }, &since_epoch): (&Partition, &i32)| StoredPartition {
            stream_id,
            number,
            since_epoch,
        };
        StoredConsumer {
            profile: self.profile.clone(),
            epoch: self.epoch,
            previous_epoch: self.previous_epoch,
            assigned: self.assigned.iter().map(stored).collect(),
            revoking: self.revoking.iter().map(stored).collect(),
        }
    }

    pub(super) fn restored(slot: i32, stored: StoredConsumer, owner: Option<Owner>) -> Self {
        let StoredConsumer { profile, epoch, previous_epoch, assigned, revoking } = stored;
        let restored =
            |StoredPartition { stream_id, number, since_epoch }| (Partition { stream_id, number }, since_epoch);
        let [assigned, revoking] = [assigned, revoking].map(|all| all.into_iter().map(restored).collect());
        let held = Held { owner, bytes: profile.memory_bytes() };
        Self { slot, profile, epoch, previous_epoch, assigned, revoking, held, ..Self::default() }
    }
}

impl Profile {
    /// Whether the member sends `JoinGroup`.
    pub fn is_classic(&self) -> bool {
        !self.protocols.is_empty()
    }

    /// The topics that it names, and those that match its pattern.
    pub(super) fn topic_names(&self) -> BTreeSet<&str> {
        self.names.iter().chain(self.topics.iter().map(|topic| &topic.name)).map(String::as_str).collect()
    }

    /// The ids of the streams that it has only by its pattern.
    pub(super) fn matches(&self) -> impl Iterator<Item = i64> {
        self.topics.iter().filter(|topic| self.names.binary_search(&topic.name).is_err()).map(|topic| topic.stream_id)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let element_count = self.names.len() + self.topics.len() + self.protocols.len();
        2 * ENTRY_BYTES + element_count * ELEMENT_BYTES + self.encode(FORM).len()
    }
}
