//! Finds the server that keeps a cursor, and handles the requests for it there. [`Cursors`] decides.

mod elsewhere;
mod of_groups;
mod stream;

use std::sync::Arc;
use std::time::Duration;

use elsewhere::Asked;
use liftbridge_auth::Owner;
use liftbridge_coordinator::{CoordinatorError, Machine};
use liftbridge_groups::Transaction;
use liftbridge_groups::cursors::{
    CursorContext, CursorError, CursorName, Cursors, FetchCursor, FoundCursor, SetCursor,
};
use liftbridge_metadata_raft::LogIndex;
use liftbridge_partition::{JoinTicket, Partition, PublishError};
use liftbridge_transactions::{JoinTransaction, Participant, Producer, partition_of_id};
use liftbridge_types::{PartitionId, group_of_cursor};

use crate::broker::CursorCalls;
use crate::cluster::CATCHING_UP_TIMEOUT;
use crate::streams::{CURSORS, is_half_restored};

pub(crate) use of_groups::KeptPositions;
pub(crate) use stream::make_cursors_stream;

/// How often a waiting request looks whether a restore or a transaction has ended.
const POLL: Duration = Duration::from_millis(20);
/// How long a request waits for the transaction that has its cursor.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(5);

/// A coordinator's answer that a partition of `__cursors` is in a transaction.
struct Joined {
    replica: Arc<Partition>,
    ticket: JoinTicket,
    transaction: Transaction,
}

impl Joined {
    /// The marker may have overtaken the answer. Its repetition would then put the position over a newer one.
    fn unless_ended(&self) -> Result<Transaction, PublishError> {
        self.replica.joins().join(self.ticket, self.transaction.producer, self.transaction.serial, None)?;
        Ok(self.transaction)
    }
}

/// The result of a request to the machine.
struct Decided<T> {
    result: Result<T, CursorError>,
    /// Whether it depends on a record that is not committed.
    waits: bool,
}

impl<T> Decided<T> {
    /// A result that depends on the newest value of this cursor.
    fn about(name: &CursorName, result: Result<T, CursorError>, cursors: &Cursors) -> Self {
        Self { result, waits: cursors.is_being_set(name) }
    }
}

impl CursorCalls<'_> {
    /// Sets a cursor that this broker keeps. When this returns, the change is committed.
    async fn set_cursor_here(self, set: SetCursor, asked: Asked) -> Result<(), CursorError> {
        let partition = self.home_of(&set.name).await?;
        let extent = self.hear_of_position(&set).await;
        let joined = match set.transaction.map(|it| it.producer) {
            Some(producer) => Some(Box::pin(self.join(partition, producer, set.owner.clone())).await?),
            None => None,
        };
        self.ask(partition, |cursors| {
            let is_unnamed = set.member.is_none() && !set.reset;
            let allowed = if is_unnamed { check_connection(cursors, &set.name, asked, partition) } else { Ok(()) };
            let setting = |context: &CursorContext<'_>| {
                cursors.set(&set, joined.as_ref().map(Joined::unless_ended).transpose()?, extent.as_ref(), context)
            };
            Decided::about(&set.name, allowed.and_then(|()| self.with_cursor_context(&set.name, setting)), cursors)
        })
        .await
    }

    /// Puts a partition of `__cursors` into the producer's transaction.
    async fn join(
        self,
        partition: PartitionId,
        producer: Producer,
        client: Option<Owner>,
    ) -> Result<Joined, CursorError> {
        let local = self.node.replicas.streams.get(CURSORS.name).ok_or(CursorError::NoStream)?;
        let replica = local.partition(partition).and_then(|it| it.leading_replica()).cloned();
        let replica = replica.ok_or_else(|| CursorError::of_coordinator(CoordinatorError::NotLeader, partition))?;
        let (stream, ticket) = (local.id, replica.joins().ticket());
        let join = JoinTransaction {
            producer,
            client,
            grants: None,
            participants: vec![Participant { stream, partition }],
            only_checks: false,
        };
        let serial = self.node.ask_coordinator(partition_of_id(producer.id), join).await.map_err(PublishError::from)?;
        Ok(Joined { replica, ticket, transaction: Transaction { producer, serial } })
    }

    /// The position of a cursor that this broker keeps.
    async fn fetch_cursor_here(self, fetch: FetchCursor, asked: Asked) -> Result<FoundCursor, CursorError> {
        let FetchCursor { name, reader, connection_id } = fetch;
        let partition = self.home_of(&name).await?;
        if let Some(reader) = &reader {
            // The epoch of a group is the index of the change that made it.
            self.node.member.agreement.catch_up_to(LogIndex::new(reader.epoch.get()), CATCHING_UP_TIMEOUT).await;
        } else if group_of_cursor(&name.cursor).is_some() {
            // Wait for the stream first. Otherwise a position in an earlier stream of the same name would be taken
            // for one in it.
            self.node.replicas.hear_of_stream(&name.stream).await;
        }
        let restored = tokio::time::timeout(Cursors::LOAD_TIMEOUT, self.until_restored(&name.stream));
        restored.await.map_err(|_| CursorError::Late { partition })?;
        self.ask(partition, |cursors| {
            let result = self.with_cursor_context(&name, |context| {
                if reader.is_none() {
                    check_connection(cursors, &name, asked, partition)?;
                }
                let position = cursors.find(&name, reader.as_ref(), context)?;
                cursors.note_asked(&name, connection_id.clone(), context);
                Ok(FoundCursor { position, stream: context.stream })
            });
            Decided { result, waits: reader.is_some() && cursors.is_being_set(&name) }
        })
        .await
    }

    /// Makes a request to the cursors in a partition of `__cursors` that this broker leads. Repeats it for a while if
    /// its cursor waits for a transaction.
    async fn ask<T>(
        self,
        partition: PartitionId,
        request: impl Fn(&mut Cursors) -> Decided<T>,
    ) -> Result<T, CursorError> {
        let asking = async {
            let shard = self.broker.own_streams().kept(&self.node.coordinators.cursors, CURSORS, partition).await?;
            let mut waited = Duration::ZERO;
            loop {
                let (Decided { result, waits }, commit) = shard.apply(&request).await?;
                if !matches!(result, Err(CursorError::Late { .. })) || waited >= TRANSACTION_TIMEOUT {
                    return if waits { commit.wait().await } else { commit.skip() }.map(|()| result);
                }
                tokio::time::sleep(POLL).await;
                waited += POLL;
            }
        };
        asking.await.map_err(|error| CursorError::of_coordinator(error, partition))?
    }

    /// Waits while a restore may still bring positions in the stream. A client that hears "no position" before that
    /// begins elsewhere, and its next commit replaces the restored position.
    async fn until_restored(self, stream: &str) {
        while self.broker.agreed(stream).is_some_and(|stream| is_half_restored(&stream)) {
            tokio::time::sleep(POLL).await;
        }
    }

    /// Calls `decide` with the present state of the stream and the consumer group.
    fn with_cursor_context<T>(self, name: &CursorName, decide: impl FnOnce(&CursorContext<'_>) -> T) -> T {
        let agreed = self.node.member.agreement.carried_out();
        let stream = self.node.replicas.streams.get(&name.stream).map(|stream| stream.id);
        let group =
            group_of_cursor(&name.cursor).and_then(|id| self.node.member.metadata.state().groups().get(id).cloned());
        decide(&CursorContext { agreed, stream, group: group.as_deref() })
    }

    /// The partition of `__cursors` that keeps a cursor.
    async fn home_of(self, name: &CursorName) -> Result<PartitionId, CursorError> {
        let home = u32::try_from(name.kept_in(self.partition_count().await?)).ok().and_then(PartitionId::new);
        home.ok_or(CursorError::NoStream)
    }

    /// The number of partitions of `__cursors`.
    async fn partition_count(self) -> Result<usize, CursorError> {
        if !self.node.member.lifecycle.is_running() {
            return Err(CursorError::ShuttingDown);
        }
        self.node.replicas.hear_of_stream(CURSORS.name).await;
        match self.broker.agreed(CURSORS.name) {
            Some(stream) => Ok(stream.partitions.len()),
            None if self.node.member.has_opened() => Err(CursorError::NoStream),
            // The server may not have heard of the stream yet.
            None => Err(CursorError::NotLeader { partition: PartitionId::default() }),
        }
    }
}

/// Refuses a forwarded request for a group that is being replayed. Clients that do not name the member are told
/// apart by their connections to this server (see `replaying`), so they have to ask it directly.
fn check_connection(
    cursors: &Cursors,
    name: &CursorName,
    asked: Asked,
    partition: PartitionId,
) -> Result<(), CursorError> {
    match asked {
        Asked::Another if cursors.is_replayed(name) => Err(CursorError::NotLeader { partition }),
        Asked::Another | Asked::Coordinator => Ok(()),
    }
}
