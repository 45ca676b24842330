//! What a run has done, what it has left out, and why.

use std::collections::BTreeMap;

use liftbridge_types::Offset;
use liftbridge_types::internal_streams::SCHEMAS;

use super::World;
use crate::cluster::excuse::Excuse;
use crate::cluster::words::{PartitionKey, QUEUES, TRANSACTIONS};
use crate::summary::{ACKED, IDLE, REUSED_FILES, STEPS, Summary};

impl World {
    pub(super) fn count(&self, name: &'static str) {
        *self.counts.borrow_mut().entry(name).or_default() += 1;
    }

    /// Notes that the present step does nothing. Returns the sentence for the trace.
    pub(super) fn idle(&self, reason: &'static str) -> String {
        self.idleness.set(Some(reason));
        format!("nothing: {reason}")
    }

    /// Counts the excuse if it applies. Returns whether it does.
    pub(super) fn excuses(&self, excuse: Excuse, applies: bool) -> bool {
        if applies {
            self.count(excuse.name());
        }
        applies
    }

    pub(super) fn is_given_up(&self, partition: PartitionKey) -> bool {
        self.excuses(Excuse::GivenUp, self.given_up.contains(&partition))
    }

    /// Passes the uncommitted offsets at `from` that an operator has given up. Without any, it returns `from`.
    pub(super) fn end_of_gap(&self, partition: PartitionKey, from: Offset) -> Offset {
        let end = self.rules.replicas.end_of_gap(partition, from);
        if self.excuses(Excuse::UncommittedGap, end > from) { end } else { from }
    }

    /// Whether a partition of the servers' own streams was given up, except for transactions, queues or schemas.
    pub(super) fn has_given_up_positions(&self) -> bool {
        let mut streams = self.given_up.iter().map(|key| self.stream_of(*key));
        self.excuses(
            Excuse::GivenUp,
            streams.any(|name| name.starts_with("__") && ![TRANSACTIONS, QUEUES, SCHEMAS.name].contains(&name)),
        )
    }

    pub(super) fn is_rotten(&self, server: u64) -> bool {
        self.excuses(Excuse::Rot, self.rotten == Some(server))
    }

    pub(super) fn is_harmed(&self, server: u64) -> bool {
        self.excuses(Excuse::HarmedFiles, self.harmed.as_ref().is_some_and(|harmed| harmed.server == server))
    }

    /// Whether some records of a server may be unreadable.
    pub(super) fn may_be_damaged(&self, server: u64, partition: PartitionKey) -> bool {
        self.is_rotten(server) || self.is_harmed(server) || self.is_given_up(partition)
    }

    /// Whether a request that names the partition's stream may reach another stream, or none.
    pub(super) fn is_ambiguous(&self, partition: PartitionKey) -> bool {
        self.deleted.contains(&partition.stream) || self.namesakes.contains(&partition.stream)
    }

    pub(in crate::cluster) fn counted(&self) -> Summary {
        let mut counts = BTreeMap::from(Excuse::ALL.map(|excuse| (excuse.name().to_owned(), 0)));
        counts.extend(self.counts.borrow().iter().map(|(name, count)| ((*name).to_owned(), *count)));
        counts.extend(self.idle_steps.iter().map(|(reason, count)| (format!("{IDLE}: {reason}"), *count)));
        let others = [
            (ACKED, self.rules.acked.count() as u64),
            (IDLE, self.idle_steps.values().sum()),
            (STEPS, self.steps),
            (REUSED_FILES, self.servers.values().map(|server| server.power.volume.rename_count("spare")).sum()),
            ("duplicates", self.rules.duplicates.count() as u64),
            ("leaderships", self.rules.leaders.count() as u64),
            ("partitions given up", self.given_up.len() as u64),
            ("partitions", self.rules.leaders.partitions().len() as u64),
            ("positions of groups", self.rules.own_commits.count() as u64),
            ("starts", self.lives),
            ("virtual seconds", self.now.as_secs()),
        ];
        counts.extend(others.map(|(name, count)| (name.to_owned(), count)));
        Summary { fingerprint: self.trace.fingerprint(), counts }
    }
}
