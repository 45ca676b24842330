//! What operators see of transactions, and how they end them.

use std::time::Duration;

use liftbridge_proto::v1;
use liftbridge_types::{Offset, PartitionId, Timestamp};

use crate::client::Client;
use crate::cluster::{AdminClient, TransactionsClient};
use crate::error::{AbortCause, CallError, PartitionName};
use crate::retry::RetryFor;

/// How far the messages of a partition reach. The ends differ only in a partition with transactions or gaps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MessageEnds {
    /// The offset after the newest message that a reader of committed messages gets.
    pub visible_end: Offset,
    /// Where the oldest open transaction begins, or else the high watermark. The offsets from `visible_end` to here
    /// have no message.
    pub decided_end: Offset,
    /// The offset after the newest message that is not aborted, even if an open transaction holds it back.
    pub message_end: Offset,
}

/// A transactional name with its newest transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TransactionInfo {
    /// In [`Client::transactions_open_in`] it is empty if the caller may not see it, or its coordinator is away.
    pub name: String,
    /// As in `user:ada`.
    pub owner: Option<String>,
    /// The id in its batches.
    pub id: u64,
    /// The producer's epoch.
    pub epoch: u32,
    /// How far the transaction is.
    pub state: TransactionState,
    /// How long it may be open.
    pub timeout: Duration,
    /// `None` if the name had no transaction.
    pub began_at: Option<Timestamp>,
    /// When the name last changed.
    pub changed_at: Option<Timestamp>,
    /// Only from [`Client::describe_transaction`], and only until the transaction is complete.
    pub partitions: Vec<PartitionName>,
    /// Only from [`Client::transactions_open_in`]: its first offset there.
    pub first_offset: Option<Offset>,
}

/// How far a transaction is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TransactionState {
    /// The present process has begun none.
    Empty,
    /// It takes messages.
    Open,
    /// It is committed, and some partitions may not know that yet.
    Committing,
    /// It is aborted, and some partitions may not know that yet.
    Aborting(AbortCause),
    /// All partitions know that it is committed.
    Committed,
    /// All partitions know that it is aborted.
    Aborted(AbortCause),
}

impl Client {
    /// The caller's transactional names, or all with the right `ClusterStatus`, sorted. With `older_than`, only those
    /// whose transaction began at least that long ago and is not complete.
    ///
    /// # Errors
    /// When a coordinator does not answer.
    pub async fn list_transactions(&self, older_than: Option<Duration>) -> Result<Vec<TransactionInfo>, CallError> {
        let older_than_ms = older_than.map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX));
        let mut all: Vec<TransactionInfo> = Vec::new();
        loop {
            let after = all.last().map(|last| last.name.clone()).unwrap_or_default();
            let request = v1::ListTransactionsRequest { after, older_than_ms, ..Default::default() };
            let (page, _) = self.router().call_any(request, list).await?;
            let is_last = !page.has_more || page.transactions.is_empty();
            all.extend(page.transactions.into_iter().map(info));
            if is_last {
                return Ok(all);
            }
        }
    }

    /// One name, with the partitions of its transaction. `None` if there is none that the caller may see.
    ///
    /// # Errors
    /// When its coordinator does not answer.
    pub async fn describe_transaction(&self, name: &str) -> Result<Option<TransactionInfo>, CallError> {
        let request = v1::ListTransactionsRequest { name: Some(name.to_owned()), ..Default::default() };
        Ok(self.router().call_any(request, list).await?.0.transactions.pop().map(info))
    }

    /// The transactions that are open in a partition, oldest first. The first one holds its readers back.
    ///
    /// # Errors
    /// When there is no such partition, or its leader does not answer.
    pub async fn transactions_open_in(
        &self,
        stream: &str,
        partition: PartitionId,
    ) -> Result<Vec<TransactionInfo>, CallError> {
        let open_in = Some(v1::TransactionPartition { stream: stream.to_owned(), partition: partition.to_wire() });
        let request = v1::ListTransactionsRequest { open_in, ..Default::default() };
        let listed = self.router().call_leader((stream, partition), RetryFor::Full, request, list).await?;
        Ok(listed.transactions.into_iter().map(info).collect())
    }

    /// The offset after the newest message that a reader of committed messages gets, also of a paused partition. `None`
    /// if its leader knows no transactions, or has not opened the log.
    ///
    /// # Errors
    /// When there is no such partition, or its leader does not answer.
    pub async fn visible_end(&self, stream: &str, partition: PartitionId) -> Result<Option<Offset>, CallError> {
        Ok(self.log_of_leader(stream, partition).await?.and_then(|log| log.visible_end).map(Offset::new))
    }

    /// How far the messages of a partition reach. Unlike [`Self::visible_end`], this also tells of the messages in and
    /// behind an open transaction. `None` if the partition has no leader, or its leader knows no transactions.
    ///
    /// # Errors
    /// When there is no such partition, or its leader does not answer.
    pub async fn message_ends(&self, stream: &str, partition: PartitionId) -> Result<Option<MessageEnds>, CallError> {
        let Some(log) = self.log_of_leader(stream, partition).await? else { return Ok(None) };
        Ok(log.visible_end.map(|visible_end| MessageEnds {
            visible_end: Offset::new(visible_end),
            decided_end: Offset::new(log.decided_end.unwrap_or(visible_end)),
            message_end: Offset::new(log.message_end.unwrap_or(visible_end)),
        }))
    }

    async fn log_of_leader(&self, stream: &str, partition: PartitionId) -> Result<Option<v1::ExplainedLog>, CallError> {
        let request = v1::ExplainPartitionRequest {
            stream: stream.to_owned(),
            partition: partition.to_wire(),
            agreed_only: false,
        };
        let call = |mut it: AdminClient, request| async move { it.explain_partition(request).await };
        let explained = self.router().call_leader((stream, partition), RetryFor::Brief, request, call).await?;
        Ok(explained.log)
    }

    /// Aborts the open transaction of a name. Its producer can go on with the next one.
    ///
    /// # Errors
    /// When none is open. Another user's name needs the right `MaintainCluster`.
    pub async fn abort_transaction(&self, name: &str) -> Result<(), CallError> {
        let call = |mut it: TransactionsClient, request| async move { it.abort_transaction(request).await };
        self.router().call_any(v1::TransactionalNameRequest { name: name.to_owned() }, call).await.map(drop)
    }

    /// Forgets a name, so that any user can open it. A producer that still has it is refused.
    ///
    /// # Errors
    /// When its transaction is open. Another user's name needs the right `MaintainCluster`.
    pub async fn delete_transactional_name(&self, name: &str) -> Result<(), CallError> {
        let call = |mut it: TransactionsClient, request| async move { it.delete_transactional_name(request).await };
        self.router().call_any(v1::TransactionalNameRequest { name: name.to_owned() }, call).await.map(drop)
    }
}

async fn list(
    mut client: TransactionsClient,
    request: tonic::Request<v1::ListTransactionsRequest>,
) -> Result<tonic::Response<v1::ListTransactionsResponse>, tonic::Status> {
    client.list_transactions(request).await
}

fn info(described: v1::DescribedTransaction) -> TransactionInfo {
    let cause = AbortCause::of(described.cause());
    let state = match described.state() {
        v1::TransactionState::Empty => TransactionState::Empty,
        v1::TransactionState::Open => TransactionState::Open,
        v1::TransactionState::Committing => TransactionState::Committing,
        v1::TransactionState::Aborting => TransactionState::Aborting(cause),
        v1::TransactionState::Committed => TransactionState::Committed,
        v1::TransactionState::Aborted => TransactionState::Aborted(cause),
    };
    let time = |millis: i64| (millis > 0).then(|| Timestamp::from_nanos(millis.saturating_mul(1_000_000)));
    let partition = |it: v1::TransactionPartition| {
        Some(PartitionName { stream: it.stream, partition: PartitionId::from_wire(it.partition)? })
    };
    let v1::TransactionalProducer { id, epoch } = described.producer.unwrap_or_default();
    TransactionInfo {
        name: described.name,
        owner: Some(described.owner).filter(|owner| !owner.is_empty()),
        id,
        epoch,
        state,
        timeout: Duration::from_millis(described.timeout_ms),
        began_at: time(described.began_at),
        changed_at: time(described.changed_at),
        partitions: described.partitions.into_iter().filter_map(partition).collect(),
        first_offset: described.first_offset.map(Offset::new),
    }
}
