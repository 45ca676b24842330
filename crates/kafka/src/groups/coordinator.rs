//! Finds the groups of a request. A partition of `__kafka_groups` is loaded when a client first asks for it.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::{Broker, partition_of_kafka_group};
use liftbridge_commitlog::kafka_time;
use liftbridge_kafka_codec::ErrorCode;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::group::{Deferred, Group, Ticket};
use super::operators::ForOperators;
use super::room::MEMORY;
use super::shard::Shard;
use super::state::Groups;
use crate::config::GroupRules;

/// The pause before groups are loaded again after a failed write. On a full disk, every write fails.
const RELOAD_PAUSE: Duration = Duration::from_millis(200);

#[derive(Debug)]
pub(crate) struct Coordinator {
    pub(super) broker: Broker,
    rules: GroupRules,
    shards: Mutex<HashMap<i32, Arc<Shard>>>,
    stopping: CancellationToken,
}

impl Coordinator {
    pub(crate) fn start(broker: Broker, rules: GroupRules, stopping: CancellationToken) -> Arc<Self> {
        let rules = GroupRules { record_bytes_max: broker.kafka().message_bytes_max(), ..rules };
        let coordinator = Arc::new(Self { broker, rules, shards: Mutex::default(), stopping });
        coordinator.broker.kafka().attach_groups(Arc::new(ForOperators(Arc::downgrade(&coordinator))));
        let watched = Arc::downgrade(&coordinator);
        coordinator.broker.shared_tables().watch(&MEMORY, move || {
            let Some(coordinator) = watched.upgrade() else { return Vec::new() };
            let shards = Vec::from_iter(coordinator.shards.lock().values().cloned());
            shards.iter().filter_map(|shard| shard.table_use(coordinator.rules.bytes_max)).collect()
        });
        coordinator
    }

    /// Applies `change` to the groups among which this one is. Returns when the result is durable.
    pub(crate) async fn with<T>(
        self: &Arc<Self>,
        id: &str,
        change: impl FnOnce(&mut Groups) -> T,
    ) -> Result<T, ErrorCode> {
        self.shard_of(id)?.with(change).await
    }

    /// Like [`Self::with`], for a request that waits for other members.
    pub(crate) async fn deferred(
        self: &Arc<Self>,
        id: &str,
        change: impl FnOnce(&mut Groups, Ticket),
    ) -> Result<Deferred, ErrorCode> {
        self.shard_of(id)?.deferred(change).await
    }

    /// Calls `visit` with every group that this server coordinates.
    pub(crate) async fn visit_all(self: &Arc<Self>, mut visit: impl FnMut(&Group)) -> Result<(), ErrorCode> {
        let Some(stream) = self.broker.kafka().groups_stream() else { return Ok(()) };
        for (partition, agreed) in stream.numbered_partitions() {
            if agreed.leader.as_ref() == Some(self.broker.id()) {
                let shard = self.shard(partition.to_wire()).map_err(|_| ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)?;
                let visited = shard.with(|groups| groups.iter().for_each(&mut visit)).await;
                visited.map_err(|_| ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)?;
            }
        }
        Ok(())
    }

    fn shard_of(self: &Arc<Self>, id: &str) -> Result<Arc<Shard>, ErrorCode> {
        let stream = self.broker.kafka().groups_stream().ok_or(ErrorCode::NOT_COORDINATOR)?;
        self.shard(partition_of_kafka_group(id, &stream))
    }

    pub(super) fn shard(self: &Arc<Self>, partition: i32) -> Result<Arc<Shard>, ErrorCode> {
        let log = self.broker.kafka().group_log(partition).map_err(|_| ErrorCode::NOT_COORDINATOR)?;
        match self.shards.lock().entry(partition) {
            Entry::Occupied(known) if known.get().log.partition().epoch == log.partition().epoch => {
                Ok(Arc::clone(known.get()))
            }
            Entry::Occupied(former) => {
                former.get().wake();
                Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)
            }
            Entry::Vacant(free) => {
                let now = kafka_time(self.broker.kafka().now());
                let shard = free.insert(Arc::new(Shard::new(log, self.broker.clone(), now)));
                tokio::spawn(Arc::clone(self).run(partition, Arc::clone(shard)));
                Ok(Arc::clone(shard))
            }
        }
    }

    async fn run(self: Arc<Self>, partition: i32, shard: Arc<Shard>) {
        self.stopping.run_until_cancelled(shard.run(self.rules.clone())).await;
        shard.end();
        if shard.log.partition().is_still_led() {
            tokio::time::sleep(RELOAD_PAUSE).await;
        }
        self.shards.lock().remove(&partition);
    }
}
