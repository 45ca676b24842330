//! The memory that the members of all consumer groups take in the metadata, and whose it is. It has no clock.
//!
//! Every server knows how much is used. It knows the owner of a member that has joined through it, or has asked it for
//! its assignment. So the metadata needs no owners, and a restarted coordinator knows them again after one heartbeat.
//! A user that joins through several servers gets half of what is free at each of them, and never all of it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_metadata_raft::{ClusterState, Group, JoinGroup};
use liftbridge_types::{ConsumerId, GroupEpoch, GroupId, StreamName};

use liftbridge_coordinator::{Holdings, SharedTable, TableUse};

/// The table, as operators see it.
pub const MEMBERS: SharedTable = SharedTable {
    label: "group_members",
    name: "the memory for members of consumer groups",
    unit: "bytes",
    remedy: "stop its consumers, or take away its right to join: silent members leave by themselves",
};

/// The memory for the members of all groups.
const BYTES_MAX: u64 = 256 * 1024 * 1024;
// Estimates, without the names.
const MEMBER_BYTES: usize = 1024;
const STREAM_BYTES: usize = 64;
const PARTITION_BYTES: usize = 32;
/// How long a join keeps its room if its outcome is not known, because its client has left.
const CLAIM_TIME: Duration = Duration::from_secs(60);

#[derive(Debug)]
struct MemberCost {
    owner: Option<Owner>,
    bytes: u64,
}

/// The room of a join that is on its way through the metadata log.
#[derive(Debug)]
struct Claim {
    group: GroupId,
    consumer: ConsumerId,
    /// The group's epoch before the join.
    epoch: GroupEpoch,
    cost: MemberCost,
    until: Duration,
}

/// Names a claim.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClaimId(u64);

/// The memory of all members, by owner.
#[derive(Debug)]
pub struct Memberships {
    size: u64,
    costs: BTreeMap<GroupId, BTreeMap<ConsumerId, MemberCost>>,
    /// The oldest first.
    claims: BTreeMap<ClaimId, Claim>,
    last_claim_id: ClaimId,
    holdings: Holdings,
}

impl Default for Memberships {
    fn default() -> Self {
        Self::of_size(BYTES_MAX)
    }
}

impl Memberships {
    /// A table of this many bytes, without members.
    pub fn of_size(size: u64) -> Self {
        let (costs, claims, last_claim_id, holdings) = Default::default();
        Self { size, costs, claims, last_claim_id, holdings }
    }

    /// Takes the room for a join. `None` if the owner has none. A member that asks for no new stream needs none.
    pub fn claim(
        &mut self,
        now: Duration,
        state: &ClusterState,
        join: &JoinGroup,
        owner: Option<&Owner>,
    ) -> Option<ClaimId> {
        self.pass_time(now);
        self.last_claim_id.0 += 1;
        let group = state.groups().get(join.group.as_str());
        let former = group.and_then(|group| group.members.get(&join.consumer));
        if former.is_some_and(|former| former.streams.is_superset(&join.streams)) {
            return Some(self.last_claim_id);
        }
        let mut assigned = BTreeSet::from_iter(group.into_iter().flat_map(|group| group.assignment.stream_names()));
        let cost = MemberCost { owner: owner.cloned(), bytes: member_bytes(state, &join.streams, &mut assigned) };
        if !self.holdings.share(owner, self.size).allows(cost.bytes) {
            return None;
        }
        self.holdings.add(owner, cost.bytes);
        let (epoch, until) = (group.map(|group| group.epoch).unwrap_or_default(), now + CLAIM_TIME);
        let claim = Claim { group: join.group.clone(), consumer: join.consumer.clone(), epoch, cost, until };
        self.claims.insert(self.last_claim_id, claim);
        Some(self.last_claim_id)
    }

    /// Ends a claim whose join was carried out here, or was rejected.
    pub fn settle(&mut self, claim_id: ClaimId) {
        if let Some(Claim { cost, .. }) = self.claims.remove(&claim_id) {
            self.holdings.remove(cost.owner.as_ref(), cost.bytes);
        }
    }

    /// Gives a member without a known owner to the client that speaks for it.
    pub fn hear(&mut self, group: &GroupId, consumer: &ConsumerId, owner: &Owner) {
        let cost = self.costs.get_mut(group).and_then(|costs| costs.get_mut(consumer));
        if let Some(cost) = cost.filter(|cost| cost.owner.is_none()) {
            self.holdings.remove(None, cost.bytes);
            self.holdings.add(Some(owner), cost.bytes);
            cost.owner = Some(owner.clone());
        }
    }

    /// Applies a change of the group `changed`. `None` = any group may have changed.
    pub fn follow(&mut self, state: &ClusterState, changed: Option<&GroupId>) {
        let ids: BTreeSet<GroupId> = match changed {
            Some(id) => [id.clone()].into(),
            None => self.costs.keys().chain(state.groups().iter().map(|group| &group.id)).cloned().collect(),
        };
        for id in ids {
            let before = self.costs.remove(&id).unwrap_or_default();
            before.values().for_each(|cost| self.holdings.remove(cost.owner.as_ref(), cost.bytes));
            let Some(group) = state.groups().get(id.as_str()) else { continue };
            let costs = self.costs_of(state, group, &before);
            costs.values().for_each(|cost| self.holdings.add(cost.owner.as_ref(), cost.bytes));
            self.costs.insert(id, costs);
        }
    }

    /// How full the table is.
    pub fn table_use(&mut self, now: Duration) -> TableUse {
        self.pass_time(now);
        self.holdings.table_use(self.size)
    }

    fn pass_time(&mut self, now: Duration) {
        while let Some((claim_id, _)) = self.claims.first_key_value().filter(|(_, claim)| claim.until <= now) {
            self.settle(*claim_id);
        }
    }

    fn costs_of(
        &self,
        state: &ClusterState,
        group: &Group,
        before: &BTreeMap<ConsumerId, MemberCost>,
    ) -> BTreeMap<ConsumerId, MemberCost> {
        let claims = self.claims.values().filter(|claim| claim.group == group.id);
        let (claims, mut assigned) = (BTreeMap::from_iter(claims.map(|it| (&it.consumer, it))), BTreeSet::new());
        let costs = group.members.iter().map(|(id, member)| {
            let claimed = claims.get(id).filter(|claim| claim.epoch < member.joined_at).map(|claim| &claim.cost);
            let owner = claimed.or_else(|| before.get(id)).and_then(|cost| cost.owner.clone());
            (id.clone(), MemberCost { owner, bytes: member_bytes(state, &member.streams, &mut assigned) })
        });
        costs.collect()
    }
}

/// The memory of a member. A group has each partition once, so only streams that are not `assigned` yet add theirs.
fn member_bytes<'a>(
    state: &ClusterState,
    streams: &'a BTreeSet<StreamName>,
    assigned: &mut BTreeSet<&'a StreamName>,
) -> u64 {
    let of_stream = |name: &'a StreamName| {
        let stream = assigned.insert(name).then(|| state.streams().get(name.as_str())).flatten();
        STREAM_BYTES + name.as_str().len() + stream.map_or(0, |stream| stream.partitions.len() * PARTITION_BYTES)
    };
    (MEMBER_BYTES + streams.iter().map(of_stream).sum::<usize>()) as u64
}
