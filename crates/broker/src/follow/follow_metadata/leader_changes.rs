//! Sums up for the log which replicas here get another leader by one entry of the metadata log.

use liftbridge_metadata_raft::{LogIndex, Partition as AgreedPartition};
use liftbridge_types::BrokerId;

use crate::streams::LocalPartition;

/// How many partitions the summary names.
const NAMED_MAX: usize = 5;

/// Counts of partitions with another leader. Each one is in one count.
#[derive(Debug, Default)]
pub(super) struct LeaderChanges {
    /// This broker leads them now.
    gained: usize,
    /// This broker led them, and another one does now.
    lost: usize,
    /// This broker follows another leader than before.
    followed: usize,
    leaderless: usize,
    named: Vec<String>,
}

impl LeaderChanges {
    pub(super) fn note(&mut self, me: &BrokerId, before: &LocalPartition, agreed: &AgreedPartition) {
        let former = before.leader();
        let has_led = former.as_ref() == Some(me);
        if former == agreed.leader || !(has_led || agreed.replicas.contains(me)) {
            return;
        }
        match &agreed.leader {
            None => self.leaderless += 1,
            Some(leader) if leader == me => self.gained += 1,
            Some(_) if has_led => self.lost += 1,
            Some(_) => self.followed += 1,
        }
        if self.named.len() < NAMED_MAX {
            self.named.push(format!("{}/{}", before.route().stream, before.route().partition));
        }
    }

    /// Logs one line, if a leader has changed. The index of the entry is the new leader epoch.
    pub(super) fn log(self, index: LogIndex) {
        let Self { gained, lost, followed, leaderless, named } = self;
        if !named.is_empty() {
            tracing::info!(gained, lost, followed, leaderless, leader_epoch = %index, first = named.join(" "),
                "partitions change hands");
        }
    }
}
