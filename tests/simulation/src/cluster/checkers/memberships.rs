//! Rule: once a later member has committed a position, a consumer whose membership had ended by then can no longer
//! commit one. That holds in the order of the answers, and in the order of the records in `__cursors`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use liftbridge_metadata_raft::{ClusterState, Group, GroupMember, LogIndex};
use liftbridge_types::{ConsumerId, GroupEpoch, GroupId, Offset};

use super::{GroupPartition, Verdict};

/// One membership of a consumer in a group, with the group's epoch in which it began.
pub(in crate::cluster) type Stay = (GroupId, ConsumerId, GroupEpoch);

/// The members of all groups.
pub(in crate::cluster) fn members(state: &ClusterState) -> BTreeSet<Stay> {
    let of_group = |group: &Arc<Group>| {
        let stay = |(id, member): (&ConsumerId, &GroupMember)| (group.id.clone(), id.clone(), member.joined_at);
        group.members.iter().map(stay).collect::<Vec<_>>()
    };
    state.groups().iter().flat_map(of_group).collect()
}

/// All memberships, and the commits that were accepted.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Memberships {
    known_up_to: LogIndex,
    /// All memberships. The value is an epoch by which the membership had ended; `None` = it has not ended.
    stays: BTreeMap<Stay, Option<GroupEpoch>>,
    /// The confirmed commits, by the number of requests at that time. The value is the epoch that the member knew.
    taken: BTreeMap<GroupPartition, Vec<(u64, GroupEpoch)>>,
    logs: BTreeMap<GroupPartition, Logged>,
}

/// The records of one position. A record does not name its writer, so each request for its value may have made it.
#[derive(Debug, Default)]
struct Logged {
    /// The requests for each value. `None` = a move.
    sent: BTreeMap<Offset, Vec<Option<Commit>>>,
    /// The offset after the last record that was checked.
    end: Offset,
    /// The writer of some record has known at least this epoch.
    latest: Option<GroupEpoch>,
}

/// The commit of a member.
#[derive(Clone, Debug)]
pub(in crate::cluster) struct Commit {
    pub(in crate::cluster) consumer: ConsumerId,
    /// The group's epoch when the consumer had joined, and the one that it commits with.
    pub(in crate::cluster) since: GroupEpoch,
    pub(in crate::cluster) epoch: GroupEpoch,
}

impl Memberships {
    /// Notes the members of all groups as of an index.
    pub(in crate::cluster) fn on_known(&mut self, index: LogIndex, members: &BTreeSet<Stay>) {
        if index <= self.known_up_to {
            return;
        }
        self.known_up_to = index;
        for (stay, ended) in &mut self.stays {
            if ended.is_none() && !members.contains(stay) {
                *ended = Some(GroupEpoch::new(index.get()));
            }
        }
        for stay in members {
            self.stays.entry(stay.clone()).or_default();
        }
    }

    /// Checks the confirmation of request `asked`. There have been `count` requests by now.
    pub(in crate::cluster) fn on_committed(
        &mut self,
        place: &GroupPartition,
        commit: &Commit,
        asked: u64,
        count: u64,
    ) -> Verdict {
        let taken = self.taken.entry(place.clone()).or_default();
        let latest = taken.iter().filter(|(at, _)| *at < asked).map(|(_, epoch)| *epoch).max();
        taken.push((count, commit.epoch));
        self.check(place, commit, latest)
    }

    /// Notes a request that the group shall go on at `next`.
    pub(in crate::cluster) fn on_sent(&mut self, place: GroupPartition, next: Offset, commit: Option<Commit>) {
        self.logs.entry(place).or_default().sent.entry(next).or_default().push(commit);
    }

    /// Checks the committed record at `offset` of `__cursors`. Returns whether it is new, and the commit of a member.
    pub(in crate::cluster) fn on_stored(
        &mut self,
        place: &GroupPartition,
        offset: Offset,
        next: Offset,
    ) -> Result<bool, String> {
        let Some(log) = self.logs.get_mut(place).filter(|log| offset >= log.end) else { return Ok(false) };
        log.end = offset.next();
        let writers = log.sent.get(&next).and_then(|sent| sent.iter().cloned().collect::<Option<Vec<_>>>());
        let Some(writers) = writers else { return Ok(false) };
        let before = log.latest;
        log.latest = before.max(writers.iter().map(|commit| commit.epoch).min());
        let verdicts = writers.iter().map(|commit| self.check(place, commit, before));
        verdicts.reduce(Result::or).unwrap_or(Ok(())).map(|()| true)
    }

    /// `latest` is the epoch that an earlier committer knew.
    fn check(
        &self,
        place: &GroupPartition,
        Commit { consumer, since, .. }: &Commit,
        latest: Option<GroupEpoch>,
    ) -> Verdict {
        let stay = |began| (place.group.clone(), consumer.clone(), began);
        let ended = self.stays.range(stay(GroupEpoch::new(0))..=stay(*since)).next_back().and_then(|(_, ended)| *ended);
        match ended.zip(latest).filter(|(ended, latest)| ended <= latest) {
            None => Ok(()),
            Some((ended, latest)) => Err(format!(
                "{consumer} commits {place} as a member since {since}, which it was not any more at {ended}, and a \
                 consumer has committed as of {latest}"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{PartitionId, StreamId};

    use super::*;
    use crate::cluster::words::PartitionKey;

    /// `a` joined in epoch 5 and was put out in epoch 8. `b` joined in epoch 6.
    #[test]
    fn a_late_commit_of_a_replaced_member_is_noticed_and_a_timely_one_is_not() {
        let (group, a, b) = (GroupId::new("g").unwrap(), ConsumerId::new("a").unwrap(), ConsumerId::new("b").unwrap());
        let partition = PartitionKey { stream: StreamId::new(3), partition: PartitionId::default() };
        let place = GroupPartition { group: group.clone(), partition };
        let stay = |id: &ConsumerId, since| (group.clone(), id.clone(), GroupEpoch::new(since));
        let mut memberships = Memberships::default();
        memberships.on_known(LogIndex::new(6), &BTreeSet::from([stay(&a, 5), stay(&b, 6)]));
        memberships.on_known(LogIndex::new(8), &BTreeSet::from([stay(&b, 6)]));
        let mut commit = |id: &ConsumerId, since, epoch, asked| {
            let commit = Commit { consumer: id.clone(), since: GroupEpoch::new(since), epoch: GroupEpoch::new(epoch) };
            memberships.on_committed(&place, &commit, asked, 11)
        };
        assert_eq!(commit(&b, 6, 8, 11), Ok(()));
        assert_eq!(commit(&a, 5, 6, 10), Ok(()), "it is told late, and may have been stored before");
        assert!(commit(&a, 5, 6, 12).is_err());

        // These three requests overlap.
        for (id, since, epoch, next) in [(&a, 5, 6, 20), (&b, 6, 8, 21), (&a, 5, 6, 22)] {
            let commit = Commit { consumer: id.clone(), since: GroupEpoch::new(since), epoch: GroupEpoch::new(epoch) };
            memberships.on_sent(place.clone(), Offset::new(next), Some(commit));
        }
        let mut store = |offset, next| memberships.on_stored(&place, Offset::new(offset), Offset::new(next));
        assert_eq!([store(0, 20), store(1, 21), store(0, 20)], [Ok(true), Ok(true), Ok(false)]);
        assert!(store(2, 22).is_err());
    }
}
