//! Gives out the ids of idempotent producers, and tells what a partition knows of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_auth::{Authorized, Owner};
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{ClusterState, Command, OWNERS_LEVEL, OpenProducer, PRODUCERS_LEVEL, Rejection};
use liftbridge_partition::{AgreedProducers, ProducersQuery, ProducersReport, PublishError};
use liftbridge_types::{ProducerEpoch, ProducerId, ProducerName, StreamName};

use crate::broker::PublishCalls;
use crate::errors::{DescribeProducersError, OpenProducerError};
use crate::node::Node;
use crate::publish::producer_ids::{Naming, new_id};
use liftbridge_coordinator::SharedTable;

pub(crate) const PRODUCER_NAMES: SharedTable = SharedTable {
    label: "producer_names",
    name: "the table of producer names",
    unit: "names",
    remedy: "use the same names again, or free some with `producers free`",
};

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

impl PublishCalls<'_> {
    /// The id for a producer without a name. Its epoch is 0.
    ///
    /// The id says whose it is, so it needs no write.
    ///
    /// # Errors
    /// When some server is too old.
    pub fn new_producer(self, request: &Authorized<()>) -> Result<ProducerId, OpenProducerError> {
        self.new_producer_id(request.owner(), Naming::Unnamed)
    }

    fn new_producer_id(self, owner: Option<&Owner>, naming: Naming) -> Result<ProducerId, OpenProducerError> {
        self.broker.check_producers_level()?;
        // An id that names its user would promise a protection that older servers do not give.
        Ok(match self.has_owners() {
            true => new_id(owner.and_then(Owner::user_name), naming),
            false => ProducerId::wrapping(rand::random()),
        })
    }

    fn has_owners(self) -> bool {
        self.node.member.metadata.state().feature_level() >= OWNERS_LEVEL
    }

    /// Gives a name to a process of the asking user, and fences the process that had it.
    ///
    /// # Errors
    /// See [`OpenProducerError`].
    #[boxed]
    pub async fn open_producer(
        self,
        request: &Authorized<()>,
        name: ProducerName,
    ) -> Result<(ProducerId, ProducerEpoch), OpenProducerError> {
        let (fresh_id, at) = (self.new_producer_id(request.owner(), Naming::Named)?, self.node.replicas.clock.now());
        let owner = request.owner().and_then(Owner::user_name).unwrap_or_default().to_owned();
        let address = request.owner().filter(|_| owner.is_empty() && self.has_owners()).cloned();
        let command = Command::OpenProducer(OpenProducer { name: name.clone(), owner, address, fresh_id, at });
        self.broker.reach(command).await.map_err(|error| {
            error.translate(OpenProducerError::Metadata, |rejection| match rejection {
                Rejection::ProducerOfAnother { .. } => Some(OpenProducerError::OfAnother(rejection.clone())),
                Rejection::TooManyProducerNames { .. } | Rejection::ProducerNamesShare { .. } => {
                    self.node.shared_tables.refused(&PRODUCER_NAMES, request.owner());
                    Some(OpenProducerError::TooManyNames(rejection.clone()))
                }
                _ => None,
            })
        })?;
        let state = self.node.member.metadata.state();
        let opened = state.producers().get(&name).filter(|producer| producer.opened.fresh_id == fresh_id);
        opened.map(|producer| (producer.id, producer.epoch)).ok_or(OpenProducerError::Overtaken)
    }

    /// The first stream whose name `is_wanted` accepts.
    pub fn find_stream(self, is_wanted: impl Fn(&str) -> bool) -> Option<StreamName> {
        let streams = self.node.replicas.streams.all();
        streams.iter().map(|stream| &stream.name).find(|name| is_wanted(name.as_str())).cloned()
    }

    /// The producers and message ids of a partition that this server leads.
    ///
    /// # Errors
    /// See [`DescribeProducersError`].
    #[boxed]
    pub async fn describe_producers(
        self,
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
        // A producer asks for its own last sequence before it publishes, which would resume the partition anyway.
        if matches!(query, ProducersQuery::One(_)) && target.partition.leading_replica().is_some() {
            self.broker
                .streams()
                .resume(&target.stream, target.id)
                .await
                .map_err(|_| DescribeProducersError::Paused)?;
        }
        let replica = target.partition.leading_replica().ok_or(DescribeProducersError::NotLeader)?;
        if replica.is_paused() {
            return Err(DescribeProducersError::Paused);
        }
        let report = replica.producers(query).await.filter(|report| report.is_authoritative);
        let report = report.ok_or(DescribeProducersError::NotLeader)?;
        let state = self.node.member.metadata.state();
        let named = report.producers.iter().filter_map(|it| state.producers().with_id(it.id));
        let names = named.map(|it| (it.id, it.opened.name.clone())).collect();
        Ok(DescribedProducers { report, names })
    }
}
