//! Describes the members of the cluster and the partitions in trouble, and removes servers from the cluster.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft as metadata;
use liftbridge_metadata_raft::{BrokenLink, Command, Node as MetadataNode, Rejection, Stream};
use liftbridge_partition::MetadataUnavailable;
use liftbridge_types::BrokerId;

use crate::admin::administration::{
    ClusterDescription, MemberDescription, MemberRegistration, MemberState, PartitionCounts, PartitionTrouble,
    RemoveMember, TroubledPage, TroubledPartition,
};
use crate::admin::settling::DrainProgress;
use crate::broker::AdminCalls;
use crate::errors::{NotAgreed, RemoveMemberError};
use crate::long_work::run_long_work;
use crate::streams::LocalReplicas;

/// How long a caller waits for the removal of a server to take effect. The removal goes on after that.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(5);

impl AdminCalls<'_> {
    /// The members of the cluster, the partitions in trouble, and the problems of this broker's own storage. It
    /// names only partitions of streams that the client `sees`, and counts all.
    pub fn describe_cluster(
        self,
        _request: &Authorized<()>,
        page: TroubledPage,
        sees: impl Fn(&str) -> bool,
    ) -> ClusterDescription {
        let node = self.node;
        let is_cut_off = node.member.is_cut_off();
        let state = node.member.metadata.state();
        let streams: Vec<Arc<Stream>> = state.streams().iter().cloned().collect();
        let cluster_id = state.cluster_id().to_owned();
        let feature_level = state.feature_level();
        let members = members(&state);
        let further_move_count = moves_without_leaving_replica(&state);
        // A server that is cut off would go on naming links that have long been repaired.
        let broken_links = if is_cut_off { Vec::new() } else { state.brokers().broken_links() };
        let leaders_out_of_reach = leaders_out_of_reach(&state, &broken_links);
        let blocked_count = if broken_links.is_empty() { 0 } else { run_long_work(|| blocked_count(&state)) };
        drop(state);
        let (mut counts, mut troubled) = run_long_work(|| node.replicas.troubled(&streams));
        counts.moving += further_move_count;
        counts.blocked = blocked_count;
        let is_unreachable = |id: &&BrokerId| **id != node.member.id && !node.member.peers.is_linked(id);
        troubled.retain(|partition| sees(partition.stream.as_str()));
        // The sort is stable: partitions of equal rank stay ordered by stream and number.
        troubled.sort_by_key(|partition| partition.trouble.rank());
        ClusterDescription {
            cluster_id,
            feature_level,
            answered_by: node.member.id.clone(),
            controller: node.member.controller(),
            is_cut_off,
            unreachable: members.iter().map(|member| &member.id).filter(is_unreachable).cloned().collect(),
            broken_links: broken_links.iter().map(broken_link_line).collect(),
            outages: [counts.outages(), leaders_out_of_reach].concat(),
            members,
            counts,
            troubled: troubled.into_iter().skip(page.skipped).take(page.count_max).collect(),
            storage: node.storage_troubles(page, sees),
        }
    }

    /// Removes from the cluster a server that will never come back. Other servers take over its replicas.
    ///
    /// # Errors
    /// See [`RemoveMemberError`].
    #[boxed]
    pub async fn remove_member(self, request: Authorized<RemoveMember>) -> Result<(), RemoveMemberError> {
        let RemoveMember { id, forced } = request.into_request();
        if !self.node.member.lifecycle.is_running() {
            return Err(RemoveMemberError::Metadata(MetadataUnavailable::ShuttingDown));
        }
        let not_found = RemoveMemberError::NotFound { id: id.clone() };
        let Ok(id) = BrokerId::new(&id) else { return Err(not_found) };
        let command = Command::RemoveBroker(metadata::RemoveBroker { id: id.clone(), forced });
        self.broker.reach(command).await.map_err(|error| match error {
            NotAgreed::Rejected(Rejection::BrokerNotFound) => not_found,
            NotAgreed::Rejected(rejection) => RemoveMemberError::Refused(rejection),
            NotAgreed::Unavailable(reason) => RemoveMemberError::Metadata(reason),
        })?;
        // The cluster can safely lose another server only when the removed one no longer counts for a majority.
        let _ = tokio::time::timeout_at(self.broker.end_of(REMOVAL_TIMEOUT), self.voting_without(&id)).await;
        Ok(())
    }

    /// Waits until a majority of the other servers knows that the server `id` no longer votes.
    async fn voting_without(self, id: &BrokerId) {
        loop {
            let carried_out = self.node.member.agreement.carried_out();
            let (is_counted, feature_level) = {
                let state = self.node.member.metadata.state();
                (state.nodes().iter().any(|(_, node)| node.broker == *id), state.feature_level())
            };
            if !is_counted {
                // A server that stores the next command has learned that the removal is committed. So send one more
                // command. It changes nothing, and the metadata rejects it.
                let _ = self.broker.reach(Command::SetFeatureLevel(feature_level)).await;
                return;
            }
            if self.node.member.agreement.carried_out_after(carried_out).await.is_none() {
                return;
            }
        }
    }
}

impl LocalReplicas {
    fn troubled(&self, streams: &[Arc<Stream>]) -> (PartitionCounts, Vec<TroubledPartition>) {
        let mut counts = PartitionCounts { streams: streams.len(), ..PartitionCounts::default() };
        let mut troubled = Vec::new();
        for stream in streams {
            for (partition, agreed) in stream.numbered_partitions() {
                let min_isr = self.min_isr(stream, agreed);
                let trouble = PartitionTrouble::of(agreed, stream.replicas_wanted(), min_isr);
                counts.add(agreed, trouble);
                if trouble.is_any() {
                    troubled.push(TroubledPartition {
                        stream: stream.name.clone(),
                        partition,
                        trouble,
                        leader: agreed.leader.clone(),
                        replicas: agreed.replicas.to_vec(),
                        in_sync: agreed.isr.to_vec(),
                        in_sync_min: agreed.minimum_in_sync(min_isr),
                    });
                }
            }
        }
        (counts, troubled)
    }
}

fn broken_link_line(BrokenLink { one, other }: &BrokenLink) -> String {
    format!("the link between `{one}` and `{other}` is broken: check the network, and the logs of both")
}

/// One line for each leader to which another server cannot forward its clients' requests. A server that sends its
/// clients away does not count.
fn leaders_out_of_reach(state: &metadata::ClusterState, broken_links: &[BrokenLink]) -> Vec<String> {
    let brokers = state.brokers();
    let line = |(forwarder, leader): (&BrokerId, &BrokerId)| {
        let count = brokers.get(leader)?.load.led;
        (count > 0 && !brokers.is_worst_linked(forwarder)).then(|| {
            format!(
                "`{leader}` leads {count} partitions behind a broken link: clients of `{forwarder}` cannot use them"
            )
        })
    };
    broken_links.iter().flat_map(|BrokenLink { one, other }| [(one, other), (other, one)]).filter_map(line).collect()
}

/// The number of writable partitions whose leaders cannot commit because of broken links.
fn blocked_count(state: &metadata::ClusterState) -> usize {
    let of_stream = |stream: &Arc<Stream>| {
        stream
            .partitions
            .iter()
            .filter(|agreed| !agreed.readonly && state.brokers().is_blocked_by_links(stream, agreed))
            .count()
    };
    state.streams().iter().map(of_stream).sum()
}

/// The number of moves that do not show in their partitions: queued ones, and those that only add replicas.
fn moves_without_leaving_replica(state: &metadata::ClusterState) -> usize {
    let partitions = state
        .moves()
        .iter()
        .filter_map(|moved| state.streams().get(moved.partition.stream.as_str())?.partition(moved.partition.partition));
    partitions.filter(|partition| partition.leaving.is_empty()).count()
}

/// All members: the registered brokers, and the servers of the raft group that have not registered.
fn members(state: &metadata::ClusterState) -> Vec<MemberDescription> {
    // A cluster of one has no table of nodes until this software registers its broker for the first time.
    let is_alone = state.nodes().iter().len() == 0;
    let registered = state.brokers().iter().map(|(id, broker)| {
        let node = state.nodes().of_broker(id).map(|(_, node)| node);
        MemberDescription {
            id: id.clone(),
            state: if broker.fenced { MemberState::Fenced } else { MemberState::Live },
            is_voter: node.map_or(is_alone, |node| node.voter),
            peer_address: node.and_then(|node| node.peer_address.clone()),
            registration: Some(registration(state, id, broker)),
        }
    });
    let is_unregistered = |node: &&MetadataNode| state.brokers().get(&node.broker).is_none();
    let unregistered =
        state.nodes().iter().map(|(_, node)| node).filter(is_unregistered).map(|node| MemberDescription {
            id: node.broker.clone(),
            state: if node.leaving { MemberState::Leaving } else { MemberState::Joining },
            is_voter: node.voter,
            peer_address: node.peer_address.clone(),
            registration: None,
        });
    let mut members: Vec<MemberDescription> = registered.chain(unregistered).collect();
    members.sort_by(|a, b| a.id.cmp(&b.id));
    members
}

fn registration(state: &metadata::ClusterState, id: &BrokerId, broker: &metadata::Broker) -> MemberRegistration {
    let drain = broker.drained.then(|| DrainProgress::of(state, id));
    MemberRegistration {
        host: broker.host.clone(),
        port: broker.port,
        rack: broker.rack.clone(),
        incarnation: broker.incarnation,
        feature_level_max: broker.feature_level,
        hosted_count: drain.as_ref().map_or(broker.load.hosted, |drain| drain.kept_count),
        staying_count: drain.map_or(broker.load.hosted, |drain| drain.staying_count),
        led_count: broker.load.led,
        is_drained: broker.drained,
        is_in_maintenance: broker.is_in_maintenance,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::admin::test_links::LinkedCluster;

    #[test]
    fn a_partition_is_blocked_once_its_leader_reaches_too_few_followers() {
        let mut cluster = LinkedCluster::new();
        let [leader, follower, other] = cluster.servers();
        cluster.break_link(&leader, &follower);
        assert_eq!(blocked_count(&cluster.state), 0);
        cluster.break_link(&other, &leader);
        assert_eq!(blocked_count(&cluster.state), 1);
    }

    #[test]
    fn a_leader_is_out_of_reach_only_for_a_server_that_keeps_its_clients() {
        let lines = |it: &LinkedCluster| leaders_out_of_reach(&it.state, &it.state.brokers().broken_links());
        let mut cluster = LinkedCluster::new();
        let [leader, follower, other] = cluster.servers();
        cluster.break_link(&follower, &leader);
        let expected = format!("`{leader}` leads 1 partitions behind a broken link: clients of `{follower}` cannot");
        assert!(matches!(&lines(&cluster)[..], [line] if line.starts_with(&expected)), "{:?}", lines(&cluster));
        cluster.break_link(&follower, &other);
        assert_eq!(lines(&cluster), [""; 0]);
    }
}
