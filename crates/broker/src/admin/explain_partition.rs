//! Explains why a partition commits records or does not. Combines the committed metadata with what the partition's
//! leader knows. The reasons themselves come from the leader.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{ClusterState, Partition as AgreedPartition, Stream};
use liftbridge_partition::{Partition, PartitionStatus, RunState};
use liftbridge_replication::{Explanation, Wait};
use liftbridge_types::{BrokerId, PartitionId};

use crate::admin::administration::{
    ExplainedFollower, ExplainedLog, ExplainedReplica, Obstacle, PartitionExplanation, ReplicaStorage,
};
use crate::admin::awaited_records::AwaitedRecords;
use crate::admin::storage_troubles::storage_of;
use crate::broker::AdminCalls;
use crate::errors::ExplainError;

/// How long a leader's worker may take to answer before it counts as stuck.
const WORKER_TIMEOUT: Duration = Duration::from_secs(2);

impl AdminCalls<'_> {
    /// Explains why a partition commits records or does not. Only its leader can explain everything. Any broker can
    /// explain what the committed metadata shows, and that is all there is for a partition without a leader.
    ///
    /// # Errors
    /// Fails if the partition does not exist. Also fails if another broker leads it, unless `agreed_only` is set.
    #[boxed]
    pub async fn explain_partition(
        self,
        _request: &Authorized<()>,
        stream: &str,
        partition: i32,
        agreed_only: bool,
    ) -> Result<PartitionExplanation, ExplainError> {
        let stream = self.broker.agreed(stream).ok_or(ExplainError::NotFound)?;
        let id = PartitionId::from_wire(partition).ok_or(ExplainError::NotFound)?;
        let agreed = stream.partition(id).ok_or(ExplainError::NotFound)?;
        let mut explanation = self.explain_agreed(&stream, id, agreed);
        let replica = self.node.replicas.streams.replica(stream.id, id);
        explanation.storage = replica.as_ref().map(|replica| storage_of(replica)).unwrap_or_default();
        let readable = replica.as_ref().filter(|_| explanation.storage.offline.is_none());
        explanation.own_log_end = readable.map(|replica| replica.status().log_end);
        match &agreed.leader {
            Some(leader) if *leader == self.node.member.id && !agreed_only && !agreed.paused => {
                self.node.look_for_newest((stream.id, id)).await;
                explanation.add_leaders(self.explain_led(replica).await);
                let is_lapsed = explanation.obstacles.contains(&Obstacle::Leader(Wait::Lapsed));
                let why = self.node.member.no_majority().filter(|_| is_lapsed);
                explanation.obstacles.splice(0..0, why.map(Obstacle::NoMajority));
            }
            // No worker runs for a paused partition. Its log ends where it ended when the files were closed.
            Some(leader) if *leader == self.node.member.id && !agreed_only => {
                let status = replica.map(|replica| replica.status()).filter(|status| status.state == RunState::Paused);
                explanation.log = status.as_ref().map(log_of);
            }
            Some(leader) if *leader != self.node.member.id && !agreed_only => {
                return Err(ExplainError::NotLeader { leader: leader.clone(), address: self.address_of(leader) });
            }
            Some(_) | None => {}
        }
        // A server that is cut off would go on naming links that have long been repaired.
        if !self.node.member.is_cut_off() {
            explanation.obstacles.extend(broken_links_of(&self.node.member.metadata.state(), agreed));
        }
        Ok(explanation)
    }

    /// The explanation that the committed metadata gives.
    fn explain_agreed(self, stream: &Stream, id: PartitionId, agreed: &AgreedPartition) -> PartitionExplanation {
        let state = self.node.member.metadata.state();
        let replica = |id: &BrokerId| ExplainedReplica {
            id: id.clone(),
            is_in_sync: agreed.isr.contains(id),
            is_proposed: false,
            is_eligible: agreed.eligible.contains(id),
            is_leaving: agreed.leaving.contains(id),
            is_fenced: state.brokers().get(id).is_none_or(|broker| broker.fenced),
            durable_end: None,
            following: None,
        };
        let in_sync_min = agreed.minimum_in_sync(self.node.replicas.min_isr(stream, agreed));
        let in_sync_count = agreed.isr.len();
        let electable = || agreed.isr.iter().chain(agreed.eligible.iter()).cloned().collect();
        let lost = AwaitedRecords::of(stream, id, state.brokers()).map(Obstacle::LostRecords);
        let no_leader = lost.or_else(|| agreed.leader.is_none().then(|| Obstacle::NoLeader { electable: electable() }));
        let too_few = Obstacle::Leader(Wait::TooFewInSync { in_sync_count, minimum: in_sync_min });
        let obstacles =
            [no_leader, agreed.paused.then_some(Obstacle::Paused), (in_sync_count < in_sync_min).then_some(too_few)];
        PartitionExplanation {
            stream: stream.name.clone(),
            partition: id,
            answered_by: self.node.member.id.clone(),
            leader: agreed.leader.clone(),
            leader_epoch: agreed.leader_epoch,
            epoch: agreed.epoch,
            paused: agreed.paused,
            readonly: agreed.readonly,
            in_sync_min,
            replicas: agreed.replicas.iter().map(replica).collect(),
            log: None,
            storage: ReplicaStorage::default(),
            own_log_end: None,
            obstacles: obstacles.into_iter().flatten().collect(),
        }
    }

    /// The explanation of the leader, which is this broker.
    async fn explain_led(self, replica: Option<Arc<Partition>>) -> Result<(ExplainedLog, Explanation), Obstacle> {
        if !self.node.member.has_opened() {
            return Err(Obstacle::Starting { why: self.node.member.no_majority() });
        }
        let replica = replica.ok_or(Obstacle::NotBegun)?;
        let status = replica.status();
        if let RunState::Offline { reason } = status.state {
            return Err(Obstacle::Offline { reason });
        }
        let asked = tokio::time::timeout(WORKER_TIMEOUT, replica.explain());
        let said = asked.await.map_err(|_| Obstacle::Busy)?.ok_or(Obstacle::NotBegun)?;
        let Explanation { high_watermark, log_end, .. } = said;
        Ok((ExplainedLog { high_watermark, log_end, ..log_of(&status) }, said))
    }

    /// The address at which clients reach a broker.
    pub(crate) fn address_of(self, id: &BrokerId) -> Option<String> {
        let state = self.node.member.metadata.state();
        state.brokers().get(id).map(|broker| format!("{}:{}", broker.host, broker.port))
    }
}

/// The broken links between the partition's leader and its other replicas.
fn broken_links_of(state: &ClusterState, agreed: &AgreedPartition) -> Vec<Obstacle> {
    let Some(leader) = &agreed.leader else { return Vec::new() };
    let links = state.brokers().broken_links();
    let is_behind_link = |id: &&BrokerId| links.iter().any(|link| link.ends_at(leader) && link.ends_at(id));
    let followers = agreed.replicas.iter().filter(|id| *id != leader).filter(is_behind_link);
    followers.map(|follower| Obstacle::BrokenLink { leader: leader.clone(), follower: follower.clone() }).collect()
}

fn log_of(status: &PartitionStatus) -> ExplainedLog {
    ExplainedLog {
        log_start: status.log_start,
        high_watermark: status.high_watermark,
        log_end: status.log_end,
        visible_end: status.visible_end(),
        decided_end: status.decided.decided_end,
        message_end: status.message_end(),
    }
}

impl PartitionExplanation {
    /// Adds what the leader says, or why it says nothing. The leader's reasons replace those from the metadata,
    /// because they are newer.
    fn add_leaders(&mut self, said: Result<(ExplainedLog, Explanation), Obstacle>) {
        let (log, said) = match said {
            Ok(said) => said,
            Err(obstacle) => return self.obstacles.insert(0, obstacle),
        };
        self.log = Some(log);
        self.obstacles = said.waits.into_iter().map(Obstacle::Leader).collect();
        for replica in &mut self.replicas {
            replica.is_proposed = said.proposed.contains(&replica.id);
            if replica.id == self.answered_by {
                replica.durable_end = Some(said.durable_end);
            } else if let Some(follower) = said.followers.iter().find(|follower| follower.id == replica.id) {
                replica.durable_end = follower.durable_end;
                replica.following = Some(ExplainedFollower {
                    behind_for: follower.behind_for,
                    silent_for: follower.silent_for,
                    is_linked: follower.is_linked,
                    is_damaged: follower.is_damaged,
                    is_full: follower.is_full,
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::test_links::LinkedCluster;

    #[test]
    fn only_a_broken_link_of_the_leader_is_an_obstacle() {
        let mut cluster = LinkedCluster::new();
        let [leader, follower, other] = cluster.servers();
        cluster.break_link(&follower, &other);
        assert!(broken_links_of(&cluster.state, cluster.partition()).is_empty());
        cluster.break_link(&follower, &leader);
        assert_eq!(broken_links_of(&cluster.state, cluster.partition()), [Obstacle::BrokenLink { leader, follower }]);
    }
}
