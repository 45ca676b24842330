//! Tells which members of the groups that this broker coordinates are silent. Pure: the time is an argument,
//! counted from any fixed moment.
//!
//! A new coordinator gives every member a full timeout. Time in which the coordinator's own process was stopped or
//! starved does not count against the members.
//!
//! Existing clients wait for one answer at a time, without a limit. If one server hangs, all members that ask it
//! for anything fall silent, although they go on reading from the other servers. If all of them were put out, no
//! member would read. So while a server is missing, a silent member that reads stays in the group, unless another
//! member is there to take over.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_metadata_raft::Group;
use liftbridge_types::{ConsumerId, GroupEpoch, GroupId};

/// The signs of life of the members of all groups that this broker coordinates.
#[derive(Debug)]
pub struct Liveness {
    timeout: Duration,
    groups: BTreeMap<GroupId, GroupLiveness>,
    /// The time of the last look for silent members.
    looked_at: Option<Duration>,
    /// The last time at which a server of the cluster was missing.
    missing_at: Option<Duration>,
}

#[derive(Debug)]
struct GroupLiveness {
    epoch: GroupEpoch,
    coordinated_since: GroupEpoch,
    members: BTreeMap<ConsumerId, MemberLiveness>,
}

#[derive(Debug)]
struct MemberLiveness {
    joined_at: GroupEpoch,
    /// How long the member may be silent.
    timeout: Duration,
    /// The time of its last sign of life, or the time from which its timeout was restarted.
    last: Duration,
    /// Whether `last` is the time of a sign of life.
    has_spoken: bool,
}

impl MemberLiveness {
    fn is_silent(&self, now: Duration) -> bool {
        now.saturating_sub(self.last) >= self.timeout
    }

    /// Whether the member gives signs of life as often as it should. Existing clients give one after two fifths of
    /// the timeout.
    fn is_there(&self, now: Duration) -> bool {
        self.has_spoken && now.saturating_sub(self.last) < self.timeout * 3 / 5
    }
}

/// A member that has been silent for too long.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Silent {
    /// Its group.
    pub group: GroupId,
    /// Its id.
    pub consumer: ConsumerId,
    /// The group's epoch that this broker knows.
    pub epoch: GroupEpoch,
}

impl Liveness {
    /// A broker without groups. `timeout` applies to members that were not told another one.
    pub fn new(timeout: Duration) -> Self {
        Self { timeout, groups: BTreeMap::new(), looked_at: None, missing_at: None }
    }

    /// Whether this broker coordinates no group.
    pub fn is_idle(&self) -> bool {
        self.groups.is_empty()
    }

    /// The group's epoch, if this broker coordinates it.
    pub fn epoch_of(&self, group: &GroupId) -> Option<GroupEpoch> {
        self.groups.get(group).map(|group| group.epoch)
    }

    /// Applies the present members of a group that this broker coordinates.
    pub fn follow(&mut self, now: Duration, group: &Group) {
        if self.groups.is_empty() {
            self.looked_at = None;
        }
        let Group { epoch, coordinated_since, .. } = *group;
        let known = self.groups.entry(group.id.clone()).or_insert_with(|| {
            let members = BTreeMap::new();
            GroupLiveness { epoch, coordinated_since, members }
        });
        if known.coordinated_since != coordinated_since {
            known.members.clear();
        }
        (known.epoch, known.coordinated_since) = (epoch, coordinated_since);
        known.members.retain(|id, heard| {
            let member = group.members.get(id);
            member.is_some_and(|member| member.joined_at == heard.joined_at)
        });
        for (id, member) in &group.members {
            let (joined_at, timeout) = (member.joined_at, member.timeout.unwrap_or(self.timeout));
            known.members.entry(id.clone()).or_insert(MemberLiveness {
                joined_at,
                timeout,
                last: now,
                has_spoken: false,
            });
        }
    }

    /// Forgets a group that this broker does not coordinate, or no longer.
    pub fn forget(&mut self, group: &GroupId) {
        self.groups.remove(group);
    }

    /// Forgets all groups for which `is_kept` returns `false`.
    pub fn retain(&mut self, is_kept: impl Fn(&GroupId) -> bool) {
        self.groups.retain(|id, _| is_kept(id));
    }

    /// Notes a member's sign of life. One from a consumer that is not known as a member yet is ignored: it gets its
    /// full timeout when it is.
    pub fn hear(&mut self, now: Duration, group: &GroupId, consumer: &ConsumerId) {
        if let Some(heard) = self.groups.get_mut(group).and_then(|group| group.members.get_mut(consumer)) {
            (heard.last, heard.has_spoken) = (now, true);
        }
    }

    /// Notes that a server of the cluster is missing.
    pub fn miss_server(&mut self, now: Duration) {
        self.missing_at = Some(now);
    }

    /// The members that have been silent for too long. Call it every `interval`: in the time beyond that, this
    /// broker could not hear any member, so it does not count. `reads` says whether a member still reads any
    /// partition.
    pub fn silent(
        &mut self,
        now: Duration,
        interval: Duration,
        reads: impl Fn(&GroupId, &ConsumerId) -> bool,
    ) -> Vec<Silent> {
        let since = now.saturating_sub(self.looked_at.replace(now).unwrap_or(now));
        let deaf = since.saturating_sub(interval);
        // The excuse lasts one timeout longer than the server is missing: members that waited for it need time for
        // a sign of life.
        let is_excuse = self.missing_at.is_some_and(|missing_at| now.saturating_sub(missing_at) < self.timeout);
        let mut silent = Vec::new();
        for (group, known) in &mut self.groups {
            for heard in known.members.values_mut() {
                heard.last = heard.last.saturating_add(deaf).min(now);
            }
            let is_excused = is_excuse && !known.members.values().any(|heard| heard.is_there(now));
            for (consumer, heard) in known.members.iter_mut().filter(|(_, heard)| heard.is_silent(now)) {
                if is_excused && reads(group, consumer) {
                    (heard.last, heard.has_spoken) = (now, false);
                } else {
                    let (group, consumer) = (group.clone(), consumer.clone());
                    silent.push(Silent { group, consumer, epoch: known.epoch });
                }
            }
        }
        silent
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use liftbridge_metadata_raft::{Assignment, CoordinatorReports, GroupMember};

    use super::*;

    const INTERVAL: Duration = Duration::from_secs(1);

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn consumer(id: &str) -> ConsumerId {
        ConsumerId::new(id).unwrap()
    }

    /// Group `g` with members as `id@epoch`.
    fn group(epoch: u64, coordinated_since: u64, members: &[(&str, u64)]) -> Group {
        let member = |(id, joined_at): &(&str, u64)| {
            let member =
                GroupMember { streams: BTreeSet::new(), joined_at: GroupEpoch::new(*joined_at), timeout: None };
            (consumer(id), member)
        };
        Group {
            id: GroupId::new("g").unwrap(),
            epoch: GroupEpoch::new(epoch),
            coordinator: None,
            coordinated_since: GroupEpoch::new(coordinated_since),
            members: members.iter().map(member).collect(),
            assignment: Assignment::default(),
            reports: CoordinatorReports::default(),
        }
    }

    /// `a` and `b` joined in the first second and may be silent for ten. Looks for silent members every second up
    /// to `until`.
    fn watched(until: u64) -> Liveness {
        let mut liveness = Liveness::new(at(10));
        liveness.follow(at(0), &group(2, 1, &[("a", 1), ("b", 2)]));
        for second in 0..=until {
            assert_eq!(liveness.silent(at(second), INTERVAL, |_, _| true), []);
        }
        liveness
    }

    #[track_caller]
    fn check(liveness: &mut Liveness, second: u64, expected: &[&str]) {
        let silent: Vec<String> = liveness
            .silent(at(second), INTERVAL, |_, id| id.as_str() != "dead")
            .iter()
            .map(|silent| silent.consumer.to_string())
            .collect();
        assert_eq!(silent, expected);
    }

    #[test]
    fn a_member_that_was_not_heard_of_for_a_timeout_is_silent() {
        let mut liveness = watched(9);
        liveness.hear(at(9), &GroupId::new("g").unwrap(), &consumer("a"));
        check(&mut liveness, 10, &["b"]);
        check(&mut liveness, 11, &["b"]);
    }

    #[test]
    fn a_member_that_was_told_another_timeout_than_this_broker_has_may_be_silent_for_that() {
        let mut liveness = watched(0);
        let mut members = group(5, 1, &[("a", 1), ("b", 2), ("patient", 5)]);
        members.members.get_mut(&consumer("patient")).unwrap().timeout = Some(at(30));
        liveness.follow(at(0), &members);
        for second in 1..10 {
            check(&mut liveness, second, &[]);
        }
        for second in 10..30 {
            check(&mut liveness, second, &["a", "b"]);
        }
        check(&mut liveness, 30, &["a", "b", "patient"]);
    }

    #[test]
    fn while_a_server_is_missing_a_silent_reader_stays_unless_a_member_can_take_over() {
        let mut liveness = watched(0);
        liveness.follow(at(0), &group(3, 1, &[("a", 1), ("b", 2), ("dead", 3)]));
        for second in 1..30 {
            liveness.miss_server(at(second));
            check(&mut liveness, second, if second < 10 { &[] } else { &["dead"] });
        }
        // The missing server has answered `a` at last.
        liveness.hear(at(30), &GroupId::new("g").unwrap(), &consumer("a"));
        check(&mut liveness, 30, &["b", "dead"]);
        liveness.hear(at(31), &GroupId::new("g").unwrap(), &consumer("b"));
        for second in 31..40 {
            check(&mut liveness, second, &["dead"]);
        }
        check(&mut liveness, 40, &["a", "dead"]);
        check(&mut liveness, 41, &["a", "b", "dead"]);
    }

    #[test]
    fn a_member_that_joins_again_or_gets_another_coordinator_has_its_full_time() {
        let mut liveness = watched(9);
        liveness.follow(at(9), &group(5, 1, &[("a", 1), ("b", 5)]));
        check(&mut liveness, 10, &["a"]);
        liveness.follow(at(10), &group(6, 6, &[("a", 1), ("b", 5)]));
        check(&mut liveness, 11, &[]);
    }

    #[test]
    fn members_are_not_silent_while_the_coordinator_does_not_listen() {
        let mut liveness = watched(4);
        check(&mut liveness, 100, &[]);
        for second in 101..105 {
            check(&mut liveness, second, &[]);
        }
        check(&mut liveness, 105, &["a", "b"]);
    }

    #[test]
    fn a_group_that_went_elsewhere_is_forgotten() {
        let mut liveness = watched(9);
        liveness.forget(&GroupId::new("g").unwrap());
        assert!(liveness.is_idle());
        check(&mut liveness, 20, &[]);
    }
}
