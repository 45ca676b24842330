//! Cursors: positions that clients and consumer groups have reached in a partition, kept by the servers. Each is a
//! record of the stream `__cursors`, which is written and read like any other stream. This module finds the server
//! that keeps a cursor and handles the requests for it there.
//!
//! A position belongs to one stream, not to its name. A client can name the id of the stream it has read. Then its
//! commit does not count for a later stream of the same name. Without the id, a commit for a consumer group is
//! refused if it is beyond the messages that the group can have read.

mod circumstances;
mod elsewhere;
mod errors;
mod group_place;
mod group_position;
mod index;
mod keeper;
mod of_groups;
mod partition;
mod read_ahead;
mod record;
mod replaying;
mod requests;
pub(crate) mod stored_cursor;
mod stream;

use std::sync::Arc;
use std::time::Duration;

use elsewhere::Asked;
use liftbridge_auth::Owner;
use liftbridge_metadata_raft::{Group, LogIndex};
use liftbridge_partition::{Partition, PublishError, PublishReply};
use liftbridge_types::{LeaderEpoch, Message, PartitionId, group_of_cursor};
use of_groups::CATCHING_UP_PATIENCE;
use partition::{CursorPartition, PATIENCE, Turn};
use tokio::sync::oneshot;

use crate::broker::CursorCalls;
use crate::streams::is_half_restored;
use crate::streams::{CURSORS, LocalPartition};

pub use circumstances::Circumstances;
pub use errors::CursorError;
pub use group_place::GroupPlace;
pub use keeper::{CursorKeeper, LedLog};
pub(crate) use of_groups::KeptPositions;
pub(crate) use partition::{CURSOR_MEMORY, Cursors};
pub(crate) use read_ahead::read_ahead;
pub use replaying::ConnectionId;
pub use requests::{CursorName, FetchCursor, FoundCursor, InvalidCursorName, SetCursor};
pub(crate) use stream::make_cursors_stream;

/// How often a waiting request looks whether a restore has ended.
const RESTORE_POLL: Duration = Duration::from_millis(20);

/// The partition of `__cursors` that keeps a cursor.
struct CursorHome {
    partition: PartitionId,
    local: Arc<LocalPartition>,
    replica: Arc<Partition>,
    /// The epoch of this broker's leadership when the partition was looked up.
    under: LeaderEpoch,
    cursors: Arc<CursorPartition>,
}

impl CursorCalls<'_> {
    /// Sets a cursor that this broker keeps. When this returns, the change is committed.
    async fn set_cursor_here(self, set: SetCursor, asked: Asked) -> Result<(), CursorError> {
        let place = self.place_of(&set.name).await?;
        let extent = self.hear_of_position(&set).await;
        let setting = async {
            let turn = place.cursors.turn(set.name.key()).await;
            place.cursors.catch_up(&place.replica).await?;
            let decided = self.with_circumstances(&set.name, |around| {
                // The keeper is locked here, so this closure must not wait.
                let mut keeper = place.cursors.keeper();
                if set.member.is_none() && !set.reset {
                    check_connection(&keeper, &set.name, asked, place.partition)?;
                }
                keeper.decide(&set, extent.as_ref(), around)
            });
            match decided.inspect_err(|error| self.note_if_full(error, set.owner.as_ref()))? {
                Some(message) => self.store_cursor(&place, turn, message).await,
                None => Ok(()),
            }
        };
        let late = CursorError::Late { partition: place.partition };
        tokio::time::timeout(PATIENCE, setting).await.unwrap_or(Err(late))
    }

    /// The position of a cursor that this broker keeps.
    async fn fetch_cursor_here(self, fetch: FetchCursor, asked: Asked) -> Result<FoundCursor, CursorError> {
        let FetchCursor { name, reader, connection_id } = fetch;
        let place = self.place_of(&name).await?;
        if let Some(reader) = &reader {
            // The epoch of a group is the index of the change that made it.
            self.node.member.agreement.catch_up_to(LogIndex::new(reader.epoch.get()), CATCHING_UP_PATIENCE).await;
        } else if group_of_cursor(&name.cursor).is_some() {
            // Wait for the stream first. Otherwise a position in an earlier stream of the same name would be taken
            // for one in it.
            self.node.replicas.hear_of_stream(&name.stream).await;
        }
        let turn = async {
            self.until_restored(&name.stream).await;
            match reader {
                Some(_) => Some(place.cursors.turn(name.key()).await),
                None => None,
            }
        };
        let late = CursorError::Late { partition: place.partition };
        let _turn = tokio::time::timeout(PATIENCE, turn).await.map_err(|_| late)?;
        place.cursors.catch_up(&place.replica).await?;
        let found = self.with_circumstances(&name, |around| {
            let mut keeper = place.cursors.keeper();
            if reader.is_none() {
                check_connection(&keeper, &name, asked, place.partition)?;
            }
            keeper.note_asked(&name, connection_id, around);
            let position = keeper.find(&name, reader.as_ref(), around);
            position.map(|position| FoundCursor { position, stream: around.stream })
        })?;
        // The lease may have ended while the partition was read.
        self.check_lease(&place.replica, place.partition)?;
        Ok(found)
    }

    /// Waits while a restore may still bring positions in the stream. A client that hears "no position" before that
    /// begins elsewhere, and its next commit replaces the restored position.
    async fn until_restored(self, stream: &str) {
        while self.broker.agreed(stream).is_some_and(|stream| is_half_restored(&stream)) {
            tokio::time::sleep(RESTORE_POLL).await;
        }
    }

    /// Calls `decide` with the present state of the stream and the consumer group.
    fn with_circumstances<T>(self, name: &CursorName, decide: impl FnOnce(&Circumstances<'_>) -> T) -> T {
        let agreed = self.node.member.agreement.carried_out();
        let stream = self.node.replicas.streams.get(&name.stream).map(|stream| stream.id);
        let group = group_of_cursor(&name.cursor).and_then(|group| self.group(group));
        decide(&Circumstances { agreed, stream, group: group.as_deref() })
    }

    /// Stores a cursor under the leadership in which the change was decided. If that leadership is over, nothing is
    /// stored, because the next leader decides anew. The turn ends only when the outcome of the record is known,
    /// even if the client stops waiting earlier.
    async fn store_cursor(self, place: &CursorHome, turn: Turn, message: Message) -> Result<(), CursorError> {
        let (sender, stored) = oneshot::channel();
        let reply = PublishReply::calling(move |outcome| {
            drop(turn);
            // The client may have stopped waiting.
            let _ = sender.send(outcome);
        });
        self.broker.publish_own_under(&place.local, place.under, message, reply).await;
        stored.await.unwrap_or(Err(PublishError::Closed))?;
        Ok(())
    }

    fn note_if_full(self, error: &CursorError, owner: Option<&Owner>) {
        if matches!(error, CursorError::Full { .. }) {
            self.node.shared_tables.refused(&CURSOR_MEMORY, owner);
        }
    }

    fn group(self, id: &str) -> Option<Arc<Group>> {
        self.node.member.metadata.state().groups().get(id).cloned()
    }

    /// The partition that keeps a cursor, if this broker leads it and its lease is valid.
    async fn place_of(self, name: &CursorName) -> Result<CursorHome, CursorError> {
        self.place(|partition_count| name.kept_in(partition_count)).await
    }

    /// A partition of `__cursors`, if this broker leads it and its lease is valid. `choose` gets the number of
    /// partitions and returns the number of one.
    async fn place(self, choose: impl FnOnce(usize) -> usize) -> Result<CursorHome, CursorError> {
        if !self.node.member.lifecycle.is_running() {
            return Err(CursorError::ShuttingDown);
        }
        self.node.replicas.hear_of_stream(CURSORS.name).await;
        if !self.node.member.has_opened() {
            let partition_count = self.broker.agreed(CURSORS.name).map_or(0, |stream| stream.partitions.len());
            let partition = u32::try_from(choose(partition_count.max(1))).ok().and_then(PartitionId::new);
            return Err(CursorError::NotLeader { partition: partition.unwrap_or_default() });
        }
        let stream = self.node.replicas.streams.get(CURSORS.name).ok_or(CursorError::NoStream)?;
        let local = stream.partitions.get(choose(stream.partitions.len())).ok_or(CursorError::NoStream)?;
        let partition = local.route().partition;
        let elsewhere = CursorError::NotLeader { partition };
        let (Some(under), Some(replica)) = (local.leadership_here(), local.leading_replica()) else {
            return Err(elsewhere);
        };
        self.check_lease(replica, partition)?;
        if replica.is_pausing() {
            let resumed = self.broker.resume(&stream, partition).await;
            resumed.map_err(|error| error.translate_deletion(CursorError::Resume, CursorError::NoStream))?;
        }
        let cursors = self.node.cursors.partition((stream.id, partition));
        Ok(CursorHome { partition, local: Arc::clone(local), replica: Arc::clone(replica), under, cursors })
    }

    /// Without a valid lease another broker may lead the partition, and know newer cursors.
    fn check_lease(self, replica: &Partition, partition: PartitionId) -> Result<(), CursorError> {
        match replica.is_lapsed() {
            true => Err(CursorError::NotLeader { partition }),
            false => Ok(()),
        }
    }
}

/// Refuses a forwarded request for a group that is being replayed. Clients that do not name the member are told
/// apart by their connections to this server (see `replaying`), so they have to ask it directly.
fn check_connection(
    keeper: &CursorKeeper,
    name: &CursorName,
    asked: Asked,
    partition: PartitionId,
) -> Result<(), CursorError> {
    match asked {
        Asked::Another if keeper.is_replayed(name) => Err(CursorError::NotLeader { partition }),
        Asked::Another | Asked::Keeper => Ok(()),
    }
}
