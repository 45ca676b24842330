//! Whether the cluster has a majority that can decide, as far as this server can tell from its links.

use liftbridge_metadata_raft::Unavailable;
use liftbridge_partition::{MetadataUnavailable, NoMajority, PublishError};
use liftbridge_types::BrokerId;

use crate::cluster::member::ClusterMember;

impl ClusterMember {
    /// The voters that are missing for a majority. `None` also if enough voters are linked and are about to elect a
    /// controller.
    pub(crate) fn no_majority(&self) -> Option<NoMajority> {
        let voters: Vec<BrokerId> = {
            let state = self.metadata.state();
            state.nodes().iter().filter(|(_, node)| node.voter).map(|(_, node)| node.broker.clone()).collect()
        };
        let is_missing = |id: &&BrokerId| **id != self.id && !self.peers.is_linked(id);
        let mut missing: Vec<BrokerId> = voters.iter().filter(is_missing).cloned().collect();
        missing.sort();
        let present_count = voters.len() - missing.len();
        (!missing.is_empty() && present_count <= voters.len() / 2).then_some(NoMajority { missing })
    }

    /// Fails with the reason while this server has lost its cluster.
    pub(crate) fn check_contact(&self) -> Result<(), String> {
        if !self.contact.is_lost() {
            return Ok(());
        }
        let state = self.metadata.state();
        let brokers = state.brokers();
        let works = |id: &BrokerId| self.contact.link_to(id).is_some() && brokers.are_linked(&self.id, id);
        let is_missed = |id: &&BrokerId| **id != self.id && !works(id);
        let missed = Vec::from_iter(brokers.iter().map(|(id, _)| id).filter(is_missed).map(BrokerId::as_str));
        Err(if missed.is_empty() {
            "this server has lost its cluster: no controller answers".to_owned()
        } else {
            format!("this server has lost its cluster: it has no working link to `{}`", missed.join("`, `"))
        })
    }

    /// Translates the metadata's reason into the broker's.
    pub(crate) fn unavailable(&self, reason: Unavailable) -> MetadataUnavailable {
        match reason {
            Unavailable::Busy => MetadataUnavailable::NoLeader { why: None },
            Unavailable::NotController { .. } => MetadataUnavailable::NoLeader { why: self.no_majority() },
            Unavailable::LeadershipLost => MetadataUnavailable::LogFailed {
                reason: match self.no_majority() {
                    Some(why) => format!("{reason}: {why}"),
                    None => reason.to_string(),
                },
            },
            Unavailable::LogFailed { reason } => MetadataUnavailable::LogFailed { reason },
            Unavailable::TooLarge { bytes, limit } => MetadataUnavailable::TooLarge { bytes, limit },
            Unavailable::Closed => MetadataUnavailable::ShuttingDown,
        }
    }

    /// Why a partition that this broker does not lead accepts nothing.
    pub(crate) fn no_leader_error(&self) -> PublishError {
        self.no_majority().map_or(PublishError::NotLeader, PublishError::NoMajority)
    }
}
