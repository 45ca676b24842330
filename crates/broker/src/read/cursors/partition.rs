//! The cursors in the partitions of `__cursors` that this broker leads. This module reads the committed records,
//! and makes requests wait until that is done. The [`CursorKeeper`] decides what the records mean. When another
//! broker leads a partition, its cursors are forgotten here.
//!
//! A new leader reads the whole partition in the background. After that there is no background work: each request
//! takes in the records committed since the last one. They are in memory, and each is read once.
//!
//! A damaged record may be whole on another replica, which is about to lead. Until then, requests for keys that the
//! damage may concern are refused. If there is no other replica, the records are lost and skipped.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_partition::{GoOn, Partition, RunState, StartPosition, StopPosition, SubscribeError, SubscriptionEnd};
use liftbridge_types::{Offset, PartitionId, StreamId};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::errors::CursorError;
use super::keeper::{CursorKeeper, LedLog};
use crate::shared_tables::{SharedTable, TableUse};

pub(crate) const CURSOR_MEMORY: SharedTable = SharedTable {
    label: "cursors",
    name: "the memory for cursors in a partition of `__cursors`",
    unit: "bytes",
    remedy: "remove some with `liftbridge-admin cursors delete` or `groups delete`; the stream has their names and owners",
};

/// How long a request waits at most until the partition's records are committed, whatever deadline the client sets.
pub(super) const PATIENCE: Duration = Duration::from_secs(5);

type PartitionKey = (StreamId, PartitionId);

/// The cursors that this broker knows.
#[derive(Debug, Default)]
pub(crate) struct Cursors {
    partitions: Mutex<BTreeMap<PartitionKey, Arc<CursorPartition>>>,
}

/// The cursors of one partition.
#[derive(Debug)]
pub(super) struct CursorPartition {
    keeper: Mutex<CursorKeeper>,
    /// Locked by the request that reads new records.
    reading: tokio::sync::Mutex<()>,
    turn_ended: Notify,
}

/// The turn to set one cursor. It ends when this is dropped.
#[derive(Debug)]
pub(super) struct Turn {
    cursors: Arc<CursorPartition>,
    key: Bytes,
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.cursors.keeper().end_turn(&self.key);
        self.cursors.turn_ended.notify_waiters();
    }
}

impl Cursors {
    /// Forgets a partition that another broker leads now.
    pub(crate) fn forget(&self, partition: PartitionKey) {
        self.partitions.lock().remove(&partition);
    }

    /// The use of each partition whose cursors are kept here.
    pub(crate) fn table_uses(&self) -> Vec<TableUse> {
        let partitions = Vec::from_iter(self.partitions.lock().values().cloned());
        partitions.iter().map(|cursors| cursors.keeper().table_use()).collect()
    }

    pub(super) fn partition(&self, partition: PartitionKey) -> Arc<CursorPartition> {
        let (_, id) = partition;
        Arc::clone(self.partitions.lock().entry(partition).or_insert_with(|| Arc::new(CursorPartition::new(id))))
    }
}

impl CursorPartition {
    fn new(partition: PartitionId) -> Self {
        let keeper = Mutex::new(CursorKeeper::new(partition));
        Self { keeper, reading: tokio::sync::Mutex::default(), turn_ended: Notify::new() }
    }

    /// Locks the keeper. Unlock it at once after the decision.
    pub(super) fn keeper(&self) -> MutexGuard<'_, CursorKeeper> {
        self.keeper.lock()
    }

    /// Waits for the turn to set the cursor of this key.
    pub(super) async fn turn(self: &Arc<Self>, key: Bytes) -> Turn {
        loop {
            let mut ended = pin!(self.turn_ended.notified());
            ended.as_mut().enable();
            if self.keeper().take_turn(&key) {
                return Turn { cursors: Arc::clone(self), key };
            }
            ended.await;
        }
    }

    /// Takes in all records that are committed now.
    pub(super) async fn catch_up(&self, replica: &Arc<Partition>) -> Result<(), CursorError> {
        let committed = self.committed(replica).await?;
        if self.next() < committed {
            let _reading = self.reading.lock().await;
            while self.next() < committed {
                self.read(replica, committed).await?;
            }
        }
        Ok(())
    }

    fn next(&self) -> Offset {
        self.keeper().next()
    }

    /// Waits until the log is committed up to the end that it had when this leadership began. Returns the high
    /// watermark.
    async fn committed(&self, replica: &Partition) -> Result<Offset, CursorError> {
        let partition = replica.route().partition;
        let end = Instant::now() + PATIENCE;
        loop {
            let mut changed = pin!(replica.published_state().changed());
            changed.as_mut().enable();
            let seen = replica.published_state().seen();
            match &seen.state {
                RunState::Offline { reason } => {
                    return Err(CursorError::Unreadable { partition, reason: reason.clone() });
                }
                RunState::Stopped => return Err(CursorError::ShuttingDown),
                RunState::Open | RunState::Paused | RunState::Released | RunState::Deleted => {}
            }
            if seen.leads && seen.state == RunState::Open {
                let (leadership, log_end, high_watermark) = (seen.leadership, seen.log_end, seen.high_watermark);
                if let Some(committed) = self.keeper().committed(LedLog { leadership, log_end, high_watermark }) {
                    return Ok(committed);
                }
            }
            let in_time = tokio::time::timeout_at(end, changed).await;
            in_time.map_err(|_| CursorError::Late { partition })?;
        }
    }

    /// Takes in the records up to `end`, or up to the end of the next damaged ones.
    async fn read(&self, replica: &Arc<Partition>, end: Offset) -> Result<(), CursorError> {
        let partition = replica.route().partition;
        let unreadable = |reason: String| CursorError::Unreadable { partition, reason };
        let inclusive = |offset: Offset| i64::try_from(offset.get()).unwrap_or(i64::MAX);
        let start = StartPosition::Offset(inclusive(self.next()));
        let stop = StopPosition::Offset(inclusive(end) - 1);
        let mut subscription = match replica.subscribe_unbounded(start, stop).await {
            Ok(subscription) => subscription,
            // All records before `end` were compacted away.
            Err(SubscribeError::StopBeforeStart { .. }) => {
                self.keeper().reach(end);
                return Ok(());
            }
            Err(error) => return Err(unreadable(error.to_string())),
        };
        loop {
            match subscription.next().await {
                Ok(records) => self.keeper().take_in(&records),
                Err(SubscriptionEnd::StopReached | SubscriptionEnd::ReadonlyEnd) => {
                    self.keeper().reach(end);
                    return Ok(());
                }
                Err(SubscriptionEnd::DataLoss { start, last, go_on: GoOn::Upward(next), .. }) => {
                    if replica.is_replicated() {
                        self.keeper().pass_damage(next);
                    } else {
                        // The records are lost for good, and requests for cursors have to go on.
                        tracing::error!(%partition, first = %start, %last, "cursors that were set at these offsets of `__cursors` are lost: a reader without a newer \
                             cursor returns to its previous one, or starts over");
                        self.keeper().reach(next);
                    }
                    return Ok(());
                }
                Err(ended) => return Err(unreadable(ended.to_string())),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_auth::Authorized;
    use liftbridge_commitlog::MemoryVolume;
    use liftbridge_types::BrokerId;

    use super::*;
    use crate::broker::Broker;
    use crate::config::BrokerConfig;
    use crate::config::CursorsConfig;
    use crate::read::cursors::{CursorName, SetCursor};
    use crate::requests::Shutdown;

    async fn start(volume: &MemoryVolume) -> Broker {
        let config = BrokerConfig::new(Arc::new(volume.clone()), BrokerId::new("a").unwrap());
        let cursors = CursorsConfig { partitions: 1, replicas: 1 };
        Broker::start(BrokerConfig { cursors, ..config }).await.unwrap()
    }

    #[tokio::test]
    async fn a_broker_that_begins_to_lead_reads_the_stored_cursors_without_being_asked() {
        let volume = MemoryVolume::new();
        let broker = start(&volume).await;
        let name = CursorName { cursor: "c".to_owned(), stream: "orders".to_owned(), partition: 0 };
        let ada = liftbridge_auth::Owner::user("ada");
        broker
            .cursors()
            .set_cursor(Authorized::by_gate(
                SetCursor {
                    name,
                    position: 7,
                    stream: None,
                    reset: false,
                    member: None,
                    connection_id: None,
                    owner: None,
                },
                &ada,
            ))
            .await
            .unwrap();
        broker.shutdown(Shutdown::Graceful(PATIENCE)).await;
        let broker = start(&volume).await;
        let known = || {
            let partitions = broker.node.cursors.partitions.lock();
            partitions.values().any(|cursors| cursors.next() == Offset::new(1))
        };
        let is_read = async {
            while !known() {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(PATIENCE, is_read).await.expect("it is read ahead");
        assert_eq!(broker.node.cursors.table_uses()[0].owner, Some(ada));
        broker.shutdown(Shutdown::Fast).await;
    }
}
