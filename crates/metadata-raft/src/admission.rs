//! Decides whether a server may join the cluster, from the committed state and what the server reports. All functions
//! are pure.

use std::ops::RangeInclusive;

use liftbridge_types::BrokerId;
use thiserror::Error;

use crate::cluster_state::{CLUSTER_LEVEL, ClusterState};
use crate::node_id::{DirectoryId, RaftId};

/// A server's request to join the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Join {
    /// The server's broker id.
    pub broker: BrokerId,
    /// Its data directory.
    pub directory: DirectoryId,
    /// The address where other servers reach it.
    pub peer_address: String,
    /// The cluster it belongs to, if it knows.
    pub cluster_id: Option<String>,
    /// Its raft id, if a cluster gave it one.
    pub raft_id: Option<RaftId>,
    /// The feature levels it understands.
    pub feature_levels: RangeInclusive<u32>,
}

/// The answer to a server that is a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admitted {
    /// Its raft id.
    pub raft_id: RaftId,
    /// The cluster's id.
    pub cluster_id: String,
    /// The other members and their addresses, without those that have no address.
    pub peers: Vec<(BrokerId, String)>,
}

/// The reasons for refusing a server. Each text is one line and says what to do.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum JoinRefusal {
    /// It belongs to another cluster.
    #[error("this is cluster `{ours}`, and its data belongs to another one: join with an empty data directory")]
    OtherCluster {
        /// The cluster that refuses it.
        ours: String,
    },
    /// A member with this id has another data directory.
    #[error(
        "`{id}` is a member with another data directory: if that one is lost for ever, run `liftbridge-admin cluster remove \
         {id}` first; if not, start the server with it, or under another id"
    )]
    IdTaken {
        /// The id.
        id: BrokerId,
    },
    /// The server does not support the cluster's feature level.
    #[error(
        "the cluster is at feature level {agreed}, this server understands {least} to {most}: run another version of it"
    )]
    FeatureLevel {
        /// The cluster's level.
        agreed: u32,
        /// The lowest level it understands.
        least: u32,
        /// The highest.
        most: u32,
    },
}

/// Whether the server was a member and was removed. Any server that knows it may answer this, not only the
/// controller: no raft id is given out twice, so a server that was removed in any state stays removed.
pub(crate) fn was_removed(state: &ClusterState, join: &Join) -> bool {
    let was_let_in = |id: RaftId| state.nodes.iter().len() > 0 && id <= state.nodes.last_id();
    join.cluster_id.as_ref() == Some(&state.cluster_id)
        && join.raft_id.is_some_and(|id| was_let_in(id) && state.nodes.get(id).is_none())
}

/// The decision about a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The server is a member already.
    Member(RaftId),
    /// Add the server under this raft id.
    Add(RaftId),
    /// Refuse the server.
    Refuse(JoinRefusal),
    /// The server must ask again. The founder is not registered yet, a higher feature level is about to be reached,
    /// or the server's former data directory is still being removed.
    Later,
}

/// Decides about a request.
pub(crate) fn admission(state: &ClusterState, join: &Join) -> Admission {
    let agreed = state.feature_level;
    if join.cluster_id.as_ref().is_some_and(|theirs| *theirs != state.cluster_id) {
        return Admission::Refuse(JoinRefusal::OtherCluster { ours: state.cluster_id.clone() });
    }
    if !join.feature_levels.contains(&agreed) {
        let (least, most) = (*join.feature_levels.start(), *join.feature_levels.end());
        return Admission::Refuse(JoinRefusal::FeatureLevel { agreed, least, most });
    }
    match state.nodes.of_broker(&join.broker) {
        Some((_, node)) if node.leaving => Admission::Later,
        Some((id, node)) if node.directory == join.directory => Admission::Member(id),
        Some(_) => Admission::Refuse(JoinRefusal::IdTaken { id: join.broker.clone() }),
        None if state.brokers.get(&join.broker).is_some() => {
            Admission::Refuse(JoinRefusal::IdTaken { id: join.broker.clone() })
        }
        // The founder must register first.
        None if agreed < CLUSTER_LEVEL || state.nodes.iter().len() == 0 => Admission::Later,
        None => Admission::Add(state.nodes.last_id().next()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::testing::Cluster;
    use crate::test_commands::{broker, directory, raft_id};

    fn join(number: u64) -> Join {
        Join {
            broker: broker(&number.to_string()),
            directory: directory(number),
            peer_address: format!("h:{number}"),
            cluster_id: None,
            raft_id: None,
            feature_levels: 1..=2,
        }
    }

    #[test]
    fn a_new_server_gets_the_next_number_and_a_known_one_its_own() {
        let cluster = Cluster::of(2);
        assert_eq!(admission(&cluster.state, &join(7)), Admission::Add(raft_id(3)));
        assert_eq!(admission(&cluster.state, &join(2)), Admission::Member(raft_id(2)));
        assert_eq!(admission(&cluster.state, &join(1)), Admission::Member(raft_id(1)));
    }

    #[test]
    fn a_lost_disk_is_never_believed_silently() {
        let mut cluster = Cluster::of(2);
        let again = Join { directory: directory(99), ..join(2) };
        let refusal = JoinRefusal::IdTaken { id: broker("2") };
        assert!(refusal.to_string().contains("liftbridge-admin cluster remove 2"));
        assert_eq!(admission(&cluster.state, &again), Admission::Refuse(refusal));
        cluster.fence("2");
        let remove = crate::RemoveBroker { id: broker("2"), forced: false };
        cluster.done(crate::Command::RemoveBroker(remove));
        assert_eq!(admission(&cluster.state, &again), Admission::Later);
        cluster.state.change_membership(crate::apply::MembershipChange::Remove(raft_id(2)));
        assert_eq!(admission(&cluster.state, &again), Admission::Add(raft_id(3)));
    }

    #[test]
    fn only_a_server_that_was_removed_is_told_so() {
        let mut cluster = Cluster::of(3);
        cluster.fence("2");
        cluster.done(crate::Command::RemoveBroker(crate::RemoveBroker { id: broker("2"), forced: false }));
        let asks = |number| {
            let cluster_id = Some("test".to_owned());
            Join { cluster_id, raft_id: Some(raft_id(number)), ..join(number) }
        };
        assert!(!was_removed(&cluster.state, &asks(2)), "it is only about to be");
        cluster.state.change_membership(crate::apply::MembershipChange::Remove(raft_id(2)));
        assert!(was_removed(&cluster.state, &asks(2)));
        assert!(!was_removed(&cluster.state, &asks(3)), "it is a member");
        assert!(!was_removed(&cluster.state, &asks(4)), "it may be let in by what is not applied here yet");
        assert!(!was_removed(&cluster.state, &Join { cluster_id: Some("other".to_owned()), ..asks(2) }));
        assert!(!was_removed(&cluster.state, &Join { cluster_id: None, ..asks(2) }));
        assert!(!was_removed(&cluster.state, &join(2)));
    }

    #[test]
    fn strangers_are_refused() {
        let mut cluster = Cluster::of(1);
        let other = Join { cluster_id: Some("other".to_owned()), ..join(2) };
        let ours = "test".to_owned();
        assert_eq!(admission(&cluster.state, &other), Admission::Refuse(JoinRefusal::OtherCluster { ours }));
        let newer = Join { feature_levels: 3..=4, ..join(2) };
        let refusal = JoinRefusal::FeatureLevel { agreed: 2, least: 3, most: 4 };
        assert_eq!(admission(&cluster.state, &newer), Admission::Refuse(refusal));
        cluster.state.feature_level = 1;
        assert_eq!(admission(&cluster.state, &join(2)), Admission::Later);
    }
}
