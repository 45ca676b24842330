//! Transactions for operators: the names of all coordinators, what holds a partition back, and what is overdue.

use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_commitlog::kafka_time;
use liftbridge_coordinator::Millis;
use liftbridge_transactions::{
    LIST_NAMES_MAX, ListNames, Name, Phase, TransactionError, partition_of_id, partition_of_name,
};
use liftbridge_types::{Offset, PartitionId, ProducerId, StreamName};

use crate::admin::metrics::TransactionGauges;
use crate::broker::AdminCalls;
use crate::errors::DescribeProducersError;
use crate::node::Node;
use crate::publish::producer_of;
use crate::streams::{Purpose, TRANSACTIONS};

/// For this long after its time-out a transaction may still lack markers. That covers an election.
const OVERDUE_AFTER: Millis = 30_000;
/// The most open transactions of one partition that are described. Each takes a question to its coordinator.
const HOLDING_MAX: usize = 100;

/// A transaction that is open in a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HoldingTransaction {
    /// The offset of its first message there.
    pub first_offset: Offset,
    /// It has only the producer and the time if its coordinator does not answer, or the client may not see it.
    pub name: Name,
}

impl AdminCalls<'_> {
    /// The first [`LIST_NAMES_MAX`] names of all coordinators, whatever partition the request has.
    ///
    /// # Errors
    /// When a coordinator does not answer.
    #[boxed]
    pub async fn list_transactions(self, request: &Authorized<ListNames>) -> Result<Vec<Name>, TransactionError> {
        let request = request.request();
        let only = request.name.as_deref().map(partition_of_name).or(request.id.map(partition_of_id));
        let all = (0..TRANSACTIONS.partitions).filter_map(PartitionId::new);
        let lists = all.filter(|it| only.is_none_or(|only| only == *it)).map(|partition| {
            self.broker.transactions().list(Authorized::internal(ListNames { partition, ..request.clone() }))
        });
        let mut names = Vec::from_iter(try_join_all(lists).await?.into_iter().flatten());
        names.sort_unstable_by(|one, other| one.name.cmp(&other.name));
        names.truncate(LIST_NAMES_MAX);
        Ok(names)
    }

    /// The partitions of a name's transaction, without those of deleted streams.
    pub fn partitions_in(self, name: &Name) -> Vec<(StreamName, PartitionId)> {
        let (streams, all) = (&self.node.replicas.streams, name.participants.iter());
        all.filter_map(|it| Some((streams.get_by_id(it.stream)?.name.clone(), it.partition))).collect()
    }

    /// The oldest open transactions of a partition. The first one holds its readers back. `names` says which names
    /// the client may learn.
    ///
    /// # Errors
    /// When this server does not lead such a partition.
    #[boxed]
    pub async fn holding_transactions(
        self,
        names: &Authorized<ListNames>,
        stream: &str,
        partition: i32,
    ) -> Result<Vec<HoldingTransaction>, DescribeProducersError> {
        let (known, _) = self.broker.agreed_partition(stream, partition).ok_or(DescribeProducersError::NotFound)?;
        let stream = self.node.replicas.streams.get_by_id(known.stream_id);
        let replica = stream.as_ref().and_then(|it| it.partition(known.partition)?.replica_for(Purpose::Answer));
        let open = replica.ok_or(DescribeProducersError::NotLeader)?.open_transactions();
        let described = open.into_iter().take(HOLDING_MAX).map(|open| async move {
            let (producer, began_at) = (producer_of(&open), kafka_time(open.first_time));
            let unnamed = Name { producer, writer: producer, phase: Phase::Open, began_at, ..Name::default() };
            let name = self.name_of(producer.id, names.request()).await.unwrap_or(unnamed);
            HoldingTransaction { first_offset: open.first_offset, name }
        });
        Ok(join_all(described).await)
    }

    /// `None` also if the coordinator does not answer.
    pub(super) async fn name_of(self, id: ProducerId, among: &ListNames) -> Option<Name> {
        let request = ListNames {
            id: Some(id),
            of_client: among.of_client.clone(),
            grants: among.grants.clone(),
            ..ListNames::default()
        };
        self.list_transactions(&Authorized::internal(request)).await.ok()?.pop()
    }
}

impl Node {
    /// The transactions of the coordinators on this server.
    pub(super) fn transaction_gauges(&self) -> TransactionGauges {
        let (now, stream) = (kafka_time(self.replicas.clock.now()), self.replicas.streams.get(TRANSACTIONS.name));
        let is_led = |id| stream.as_ref().and_then(|stream| stream.partition(id)?.leading_replica()).is_some();
        let each = self.coordinators.transactions.look(|coordinator| {
            let now = coordinator.own_time(now);
            coordinator.under_way().map(|name| gauges_of(name, now)).fold(TransactionGauges::default(), together)
        });
        each.into_iter().filter_map(|(id, it)| is_led(id).then_some(it)).fold(TransactionGauges::default(), together)
    }

    /// A line for operators, if a time-out has had no effect.
    pub(super) fn transaction_trouble(&self) -> Option<String> {
        let count = Some(self.transaction_gauges().overdue_count).filter(|count| *count > 0)?;
        Some(format!(
            "{count} of its transactions have not ended after their time-out, and hold readers back: see \
             `liftbridge-admin transactions list --older-than 30s`"
        ))
    }
}

fn gauges_of(name: &Name, now: Millis) -> TransactionGauges {
    TransactionGauges {
        open_count: 1,
        overdue_count: (now.saturating_sub(name.timeout_at()) >= OVERDUE_AFTER).into(),
        age_max: Duration::from_millis(now.saturating_sub(name.began_at).try_into().unwrap_or_default()),
    }
}

fn together(one: TransactionGauges, other: TransactionGauges) -> TransactionGauges {
    TransactionGauges {
        open_count: one.open_count + other.open_count,
        overdue_count: one.overdue_count + other.overdue_count,
        age_max: one.age_max.max(other.age_max),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_overdue_30_seconds_after_its_own_time_out() {
        let of = |(began_at, timeout)| gauges_of(&Name { began_at, timeout, ..Name::default() }, 100_000);
        // The last one has begun at a coordinator whose clock was ahead.
        let each = [(60_000, 10_000), (60_001, 10_000), (0, 900_000), (200_000, 1)].map(of);
        assert_eq!(each.map(|it| it.overdue_count), [1, 0, 0, 0]);
        let all = each.into_iter().reduce(together).unwrap();
        assert_eq!((all.open_count, all.overdue_count, all.age_max.as_secs()), (4, 1, 100));
    }
}
