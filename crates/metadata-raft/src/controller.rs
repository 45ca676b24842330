//! The controller's own duties: it fences and unfences brokers, holds unclean elections, raises the feature level,
//! moves the votes, and removes members whose broker was removed.
//!
//! It is a pure core: the caller passes in the time. Each call decides anew from the committed state, so a duty that
//! got lost becomes due again. No duty is decided while an earlier one may still be under way.

use std::time::Duration;

use liftbridge_types::BrokerId;

use crate::apply::MembershipChange;
use crate::balance::leaderless;
use crate::cluster_state::{CLUSTER_LEVEL, ClusterState, FEATURE_LEVEL};
use crate::command::{BALANCING_LEVEL, Command, ElectUnclean};
use crate::controller_reach::ControllerReach;
use crate::disk_reports::{DiskReports, is_from_hung_disk};
use crate::log_index::LogIndex;
use crate::node_id::RaftId;
use crate::planner::VoterSettings;
use crate::sessions::{Heartbeat, HeartbeatAnswer, Sessions};
use crate::state::UNCLEAN_ELECTIONS_SETTING;
use crate::vote_changes::{VoteChange, VoteChanges};

/// How often to look for partitions without a leader.
const BALANCE_INTERVAL: Duration = Duration::from_secs(1);

/// The settings of the controller.
#[derive(Clone, Debug)]
pub(crate) struct ControllerOptions {
    /// How long a broker may send no heartbeat before it is fenced.
    pub(crate) session_timeout: Duration,
    /// How many servers vote.
    pub(crate) voters: VoterSettings,
    /// Whether a partition without in-sync replicas gets a leader that may lack committed records.
    pub(crate) unclean_elections: bool,
}

/// Something that the controller wants to have committed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "nearly all duties are proposals")]
pub(crate) enum Duty {
    Propose(Command),
    Change(MembershipChange),
    /// Make another voter the controller.
    Resign,
    /// Make this voter the controller.
    ResignTo(RaftId),
}

/// The state of the controller's duties.
#[derive(Debug)]
pub(crate) struct Controller {
    options: ControllerOptions,
    sessions: Sessions,
    disks: DiskReports,
    votes: VoteChanges,
    reach: ControllerReach,
    /// When partitions without a leader were last looked for, and the last applied entry at that time.
    balanced: Option<(Duration, LogIndex)>,
}

impl Controller {
    /// Creates a controller that has no duties before `begin` is called.
    pub(crate) fn new(options: ControllerOptions) -> Self {
        Self {
            sessions: Sessions::new(options.session_timeout),
            disks: DiskReports::default(),
            votes: VoteChanges::default(),
            reach: ControllerReach::default(),
            options,
            balanced: None,
        }
    }

    /// Starts the duties, because this server has become the controller after `predecessor`.
    pub(crate) fn begin(&mut self, now: Duration, state: &ClusterState, predecessor: Option<&BrokerId>) {
        self.sessions.begin(now, &state.brokers, predecessor);
        self.disks = DiskReports::default();
        self.balanced = None;
        self.votes = VoteChanges::default();
        self.reach = ControllerReach::default();
    }

    /// Records a heartbeat and returns the answer.
    pub(crate) fn on_heartbeat(&mut self, now: Duration, beat: &Heartbeat, state: &ClusterState) -> HeartbeatAnswer {
        self.disks.on_heartbeat(now, beat, &state.brokers);
        if is_from_hung_disk(beat, &state.brokers) {
            return HeartbeatAnswer::Fenced;
        }
        self.sessions.on_heartbeat(now, beat, &state.brokers)
    }

    /// Extends all sessions by a time in which this server could accept no heartbeat.
    pub(crate) fn extend_sessions(&mut self, time: Duration) {
        self.sessions.extend(time);
    }

    /// Notes that a server takes part in this controller's term.
    pub(crate) fn on_raft_message(&mut self, from: &BrokerId) {
        self.sessions.on_raft_message(from);
    }

    /// The duties that are due now. `own` is this server. `has_caught_up` tells whether a server answers, and has
    /// nearly all committed entries.
    pub(crate) fn due(
        &mut self,
        now: Duration,
        applied: LogIndex,
        state: &ClusterState,
        own: RaftId,
        has_caught_up: impl Fn(RaftId) -> bool,
    ) -> Vec<Duty> {
        let mut duties: Vec<Duty> = Vec::new();
        if let Some(level) = next_feature_level(state) {
            duties.push(Duty::Propose(Command::SetFeatureLevel(level)));
        }
        if state.feature_level < CLUSTER_LEVEL {
            return duties;
        }
        duties.extend(self.sessions.due(now, applied, &state.brokers).into_iter().map(Duty::Propose));
        duties.extend(self.next_membership_change(now, state, own, &has_caught_up));
        if state.feature_level >= BALANCING_LEVEL {
            duties.extend(self.disks.due(now, &state.brokers).into_iter().map(Duty::Propose));
        }
        duties.extend(self.elections(now, applied, state).into_iter().map(Duty::Propose));
        duties.extend(self.reach.successor(now, state, own, has_caught_up).map(Duty::ResignTo));
        duties
    }

    /// The unclean elections to hold. They are looked for once a second at most, and only if an entry was applied
    /// since the last time.
    fn elections(&mut self, now: Duration, applied: LogIndex, state: &ClusterState) -> Vec<Command> {
        let agreed = state.agreed_settings().and_then(|agreed| agreed.rank_of(UNCLEAN_ELECTIONS_SETTING));
        if !agreed.map_or(self.options.unclean_elections, |rank| rank == 0) {
            return Vec::new();
        }
        if let Some((then, index)) = self.balanced
            && (index == applied || now.saturating_sub(then) < BALANCE_INTERVAL)
        {
            return Vec::new();
        }
        self.balanced = Some((now, applied));
        let elect = |partition| Command::ElectUnclean(ElectUnclean { partition, to: None });
        leaderless(&state.streams, &state.brokers).map(elect).collect()
    }

    /// The next change of the members, one at a time. Servers that must leave come first, then the votes.
    fn next_membership_change(
        &mut self,
        now: Duration,
        state: &ClusterState,
        own: RaftId,
        has_caught_up: impl Fn(RaftId) -> bool,
    ) -> Option<Duty> {
        if let Some((id, _)) = state.nodes.iter().find(|(_, node)| node.leaving) {
            return Some(Duty::Change(MembershipChange::Remove(id)));
        }
        Some(match self.votes.next(now, state, self.options.voters, own, has_caught_up)? {
            VoteChange::Promote(id) => Duty::Change(MembershipChange::Promote(id)),
            VoteChange::Demote(id) => Duty::Change(MembershipChange::Demote(id)),
            VoteChange::Resign => Duty::Resign,
        })
    }
}

/// The feature level that every server supports, if it is above the present one.
pub(crate) fn next_feature_level(state: &ClusterState) -> Option<u32> {
    let understood = state.brokers.iter().map(|(_, broker)| broker.feature_level).min()?.min(FEATURE_LEVEL);
    // A member that has not registered may run any version.
    let all_registered = state.nodes.iter().all(|(_, node)| state.brokers.get(&node.broker).is_some() || node.leaving);
    (understood > state.feature_level && all_registered).then_some(understood)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::testing::Cluster;
    use crate::test_commands::{added, broker, raft_id};

    fn controller(voters_max: usize) -> Controller {
        let session_timeout = Duration::from_secs(2);
        let voters = VoterSettings { wanted: None, max: Some(voters_max).filter(|count| *count > 0) };
        Controller::new(ControllerOptions { session_timeout, voters, unclean_elections: false })
    }

    /// Checks which change of the members a new controller makes when the servers in `caught_up` have caught up.
    #[track_caller]
    fn check(cluster: &Cluster, voters_max: usize, caught_up: &[u64], expected: Option<MembershipChange>) {
        let mut controller = controller(voters_max);
        controller.begin(Duration::ZERO, &cluster.state, None);
        let applied = LogIndex::new(cluster.index);
        let has_caught_up = |id: RaftId| caught_up.contains(&id.get());
        let duties = controller.due(Duration::ZERO, applied, &cluster.state, raft_id(1), has_caught_up);
        assert_eq!(duties, expected.map(Duty::Change).into_iter().collect::<Vec<_>>());
    }

    #[test]
    fn a_server_votes_when_it_has_caught_up_and_there_is_room() {
        let mut cluster = Cluster::of(3);
        check(&cluster, 0, &[], None);
        check(&cluster, 0, &[3], Some(MembershipChange::Promote(raft_id(3))));
        check(&cluster, 0, &[2, 3], Some(MembershipChange::Promote(raft_id(2))));
        check(&cluster, 1, &[2, 3], None);
        cluster.state.change_membership(MembershipChange::Promote(raft_id(2)));
        check(&cluster, 2, &[2, 3], None);
    }

    #[test]
    fn a_removed_server_goes_and_the_next_one_votes_in_its_place() {
        let mut cluster = Cluster::of(3);
        cluster.state.change_membership(MembershipChange::Promote(raft_id(2)));
        cluster.fence("2");
        cluster.done(Command::RemoveBroker(crate::RemoveBroker { id: broker("2"), forced: false }));
        check(&cluster, 2, &[3], Some(MembershipChange::Remove(raft_id(2))));
        cluster.state.change_membership(MembershipChange::Remove(raft_id(2)));
        check(&cluster, 2, &[3], Some(MembershipChange::Promote(raft_id(3))));
    }

    #[test]
    fn the_feature_level_rises_by_itself_when_all_understand_it() {
        let mut cluster = Cluster::of(2);
        cluster.state.feature_level = 1;
        assert_eq!(next_feature_level(&cluster.state), Some(2));
        cluster.state.change_membership(added(3));
        assert_eq!(next_feature_level(&cluster.state), None, "it is unknown what the third one understands");
    }

    #[test]
    fn leaderships_are_looked_at_once_a_second_and_only_after_a_change() {
        let mut cluster = Cluster::of(3);
        cluster.create_committing_alone("s", 2);
        cluster.fence("1");
        cluster.fence("2");
        cluster.unfence("1");
        let mut controller = controller(1);
        controller.options.unclean_elections = true;
        controller.begin(Duration::ZERO, &cluster.state, None);
        let mut due = |millis, index| {
            let now = Duration::from_millis(millis);
            controller.elections(now, LogIndex::new(index), &cluster.state).len()
        };
        assert_eq!((due(0, 5), due(100, 6), due(1000, 5), due(1000, 6)), (1, 0, 0, 1));
    }

    #[test]
    fn an_unclean_election_is_only_held_where_it_is_wanted() {
        let mut cluster = Cluster::of(3);
        cluster.create_committing_alone("s", 2);
        cluster.fence("1");
        cluster.fence("2");
        cluster.unfence("1");
        cluster.check("s", "-: 1 2 / 2");
        let mut controller = controller(1);
        assert_eq!(controller.elections(Duration::ZERO, LogIndex::new(1), &cluster.state), []);
        controller.options.unclean_elections = true;
        let elections = controller.elections(Duration::from_secs(9), LogIndex::new(2), &cluster.state);
        assert!(matches!(&elections[..], [Command::ElectUnclean(_)]), "{elections:?}");
    }
}
