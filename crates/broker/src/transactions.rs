//! Transactions on this server: the way of each request to its coordinator, the coordinator's two phases, and what the
//! leaders of partitions do for it. `publish/joining` has the first write to a partition.
//!
//! 1. `broker/publish/joining` has the coordinator commit the partition before its first batch.
//!    `partition/transactions/joins` admits batches and markers in the partition's turn, so that a late one cannot
//!    touch another transaction.
//! 2. `broker/transactions` collects the votes, and `crates/transactions` decides. The coordinator releases the markers
//!    when the decision is committed.
//! 3. `commitlog/transactions` follows the batches and markers on each replica. Positions of groups wait in their own
//!    records (`groups/pending`).
//!
//! `docs/internals/transactions.md` has the protocol.

mod coordinating;
mod markers;
mod metrics;
mod participating;
mod watch;

use std::sync::Arc;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{Stream, TRANSACTIONS_LEVEL};
use liftbridge_transactions::{
    ChangeName, EndTransaction, Ended, JoinTransaction, ListNames, Name, OpenName, Producer, Serial, TransactionError,
    partition_of_id, partition_of_name,
};
use liftbridge_types::PartitionId;

use crate::broker::TransactionCalls;
use crate::own_streams::NoTable;
use crate::streams::{TRANSACTIONS, definition_of};

pub(crate) use watch::watch_transactions;

/// Any server answers these calls. Each returns a [`TransactionError`] if it fails.
impl TransactionCalls<'_> {
    /// Whether all servers of the cluster know transactions.
    pub fn are_on(self) -> bool {
        self.broker.check_level(TRANSACTIONS_LEVEL).is_ok()
    }

    /// The stream `__transactions`, if it exists. The leaders of its partitions are the coordinators.
    pub fn stream(self) -> Option<Arc<Stream>> {
        self.broker.agreed(TRANSACTIONS.name).filter(|_| self.broker.is_servers_stream(TRANSACTIONS.name))
    }

    /// The same. Creates it when the first producer needs it.
    #[boxed]
    pub async fn make_stream(self) -> Result<Arc<Stream>, TransactionError> {
        self.are_on().then_some(()).ok_or(TransactionError::LevelNotReached)?;
        let definition = definition_of(TRANSACTIONS, self.node.replicas.clock.now());
        self.broker.own_streams().make_table(definition).await.map_err(|error| match error {
            NoTable::Taken => TransactionError::StreamTaken,
            NoTable::NotYet => TransactionError::Unavailable,
        })
    }

    /// The partitions of that stream that this server leads.
    pub fn coordinated(self) -> Vec<PartitionId> {
        let Some(stream) = self.stream() else { return Vec::new() };
        let led = stream.numbered_partitions().filter(|(_, it)| it.leader.as_ref() == Some(self.broker.id()));
        led.map(|(partition, _)| partition).collect()
    }

    /// Gives a name to a process. Aborts the open transaction of the process before.
    #[boxed]
    pub async fn open(self, request: Authorized<OpenName>) -> Result<Producer, TransactionError> {
        let (client, request) = request.into_parts();
        self.make_stream().await?;
        self.node.ask_coordinator(partition_of_name(&request.name), OpenName { client, ..request }).await
    }

    /// Puts partitions into a transaction before they are written. The caller has checked the right to each.
    #[boxed]
    pub async fn join(self, request: Authorized<JoinTransaction>) -> Result<Serial, TransactionError> {
        let (client, request) = request.into_parts();
        // A marker would take an offset that the stream's writer counts on.
        let mut streams = request.participants.iter().filter_map(|it| self.node.replicas.streams.get_by_id(it.stream));
        if streams.any(|stream| !stream.policy.takes_transactions()) {
            return Err(TransactionError::Unsupported);
        }
        self.node.ask_coordinator(partition_of_id(request.producer.id), JoinTransaction { client, ..request }).await
    }

    /// Ends a transaction. After an error that passes, the same request finds out the decision.
    #[boxed]
    pub async fn end(self, request: Authorized<EndTransaction>) -> Result<Ended, TransactionError> {
        let (client, request) = request.into_parts();
        self.node.ask_coordinator(partition_of_name(&request.name), EndTransaction { client, ..request }).await
    }

    /// Names of one coordinator.
    #[boxed]
    pub async fn list(self, request: Authorized<ListNames>) -> Result<Vec<Name>, TransactionError> {
        let request = request.into_request();
        if self.stream().is_none() {
            Ok(Vec::new())
        } else {
            self.node.ask_coordinator(request.partition, request).await
        }
    }

    /// Aborts the open transaction of a name, or deletes the name.
    #[boxed]
    pub async fn change(self, request: Authorized<ChangeName>) -> Result<(), TransactionError> {
        let request = request.into_request();
        self.stream().ok_or(TransactionError::UnknownName)?;
        self.node.ask_coordinator(partition_of_name(&request.name), request).await
    }
}
