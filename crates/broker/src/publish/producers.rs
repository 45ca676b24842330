//! Gives out the ids of idempotent producers, and tells what a partition knows of them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use liftbridge_auth::Authorized;
use liftbridge_metadata_raft::{ClusterState, Command, OpenProducer, PRODUCERS_LEVEL, Rejection};
use liftbridge_partition::{AgreedProducers, MetadataUnavailable, ProducersQuery, ProducersReport, PublishError};
use liftbridge_types::{BrokerIncarnation, ProducerEpoch, ProducerId, ProducerName, StreamName};

use crate::broker::Broker;
use crate::errors::{DescribeProducersError, OpenProducerError};
use crate::node::Node;

/// Each run of a server has 2 to the power of this many ids.
const COUNTER_BITS: u32 = 34;

/// Counts the ids that this run of the server has given out.
#[derive(Debug, Default)]
pub(crate) struct ProducerIds(AtomicU64);

impl ProducerIds {
    /// An id that no other producer of the cluster gets. This needs no write, because no two runs of servers have the
    /// same incarnation. Each cluster begins at another number, so that copied logs do not have its ids.
    fn next(&self, cluster_id: &str, incarnation: BrokerIncarnation) -> ProducerId {
        let fnv = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        let first = cluster_id.bytes().fold(0xcbf2_9ce4_8422_2325, fnv).wrapping_add(incarnation.get() << COUNTER_BITS);
        ProducerId::wrapping(first.wrapping_add(self.0.fetch_add(1, Ordering::Relaxed)))
    }
}

/// What the leader of a partition knows of its producers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedProducers {
    /// The partition's answer.
    pub report: ProducersReport,
    /// The names of the listed producers that have one.
    pub names: BTreeMap<ProducerId, ProducerName>,
}

/// What partitions need to know of `state` to judge stamps and ids.
pub(crate) fn agreed_producers(state: &ClusterState) -> AgreedProducers {
    AgreedProducers {
        compares_ids: state.feature_level() >= PRODUCERS_LEVEL,
        epochs: Arc::clone(state.producers().epochs()),
    }
}

impl Node {
    /// Gives the partitions the newest epochs of producers.
    pub(crate) fn tell_of_producers(&self) {
        let agreed = agreed_producers(&self.member.metadata.state());
        self.replicas.host.set_agreed_producers(agreed);
    }
}

impl Broker {
    /// The id for a producer without a name. Its epoch is 0.
    ///
    /// # Errors
    /// When some server is too old, or this one has not registered yet.
    pub fn new_producer(&self, _request: &Authorized<()>) -> Result<ProducerId, OpenProducerError> {
        let unregistered = OpenProducerError::Metadata(MetadataUnavailable::NoLeader { why: None });
        let incarnation = self.node.member.incarnation().ok_or(unregistered)?;
        self.check_producers_level()?;
        Ok(self.node.producer_ids.next(self.node.member.metadata.state().cluster_id(), incarnation))
    }

    /// Gives a name to a process of the user `owner`, and fences the process that had it.
    ///
    /// # Errors
    /// See [`OpenProducerError`].
    pub async fn open_producer(
        &self,
        request: &Authorized<()>,
        name: ProducerName,
        owner: String,
    ) -> Result<(ProducerId, ProducerEpoch), OpenProducerError> {
        let (fresh_id, at) = (self.new_producer(request)?, self.node.replicas.clock.now());
        let command = Command::OpenProducer(OpenProducer { name: name.clone(), owner, fresh_id, at });
        self.reach(command).await.map_err(|error| {
            error.translate(OpenProducerError::Metadata, |rejection| match rejection {
                Rejection::ProducerOfAnother { .. } => Some(OpenProducerError::OfAnother(rejection.clone())),
                Rejection::TooManyProducerNames { .. } => Some(OpenProducerError::TooManyNames(rejection.clone())),
                _ => None,
            })
        })?;
        let state = self.node.member.metadata.state();
        let opened = state.producers().get(&name).filter(|producer| producer.opened.fresh_id == fresh_id);
        opened.map(|producer| (producer.id, producer.epoch)).ok_or(OpenProducerError::Overtaken)
    }

    /// The first stream whose name `is_wanted` accepts.
    pub fn find_stream(&self, is_wanted: impl Fn(&str) -> bool) -> Option<StreamName> {
        let streams = self.node.replicas.streams.all();
        streams.iter().map(|stream| &stream.name).find(|name| is_wanted(name.as_str())).cloned()
    }

    /// The producers and message ids of a partition that this server leads.
    ///
    /// # Errors
    /// See [`DescribeProducersError`].
    pub async fn describe_producers(
        &self,
        _request: &Authorized<()>,
        (stream, partition): (&str, i32),
        query: ProducersQuery,
    ) -> Result<DescribedProducers, DescribeProducersError> {
        let target = self.awaited_target(stream, partition).await.map_err(|error| match error {
            PublishError::NoStream | PublishError::StreamNotFound { .. } | PublishError::PartitionNotFound { .. } => {
                DescribeProducersError::NotFound
            }
            _ => DescribeProducersError::NotLeader,
        })?;
        let replica = target.partition.leading_replica().ok_or(DescribeProducersError::NotLeader)?;
        if replica.is_paused() {
            return Err(DescribeProducersError::Paused);
        }
        let report = replica.producers(query).await.filter(|report| report.is_authoritative);
        let report = report.ok_or(DescribeProducersError::NotLeader)?;
        let state = self.node.member.metadata.state();
        let mut all: BTreeMap<_, _> = state.producers().iter().map(|it| (it.id, &it.opened.name)).collect();
        let names = report.producers.iter().filter_map(|it| Some((it.id, all.remove(&it.id)?.clone()))).collect();
        Ok(DescribedProducers { report, names })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn runs_of_servers_and_clusters_give_out_different_ids() {
        let mut given = BTreeSet::new();
        for (cluster, incarnation) in [("a", 2), ("a", 3), ("b", 2), ("b", 3)] {
            let ids = ProducerIds::default();
            assert!((0..1000).all(|_| given.insert(ids.next(cluster, BrokerIncarnation::new(incarnation)))));
        }
    }
}
