//! Starts and stops the writers of one server.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::Broker;
use liftbridge_metadata_raft::TableId;
use tokio::sync::Notify;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;

use crate::shared::{Shared, WriterConfig};
use crate::writer::write;

/// A busy cluster changes its metadata more often than the writers need to know.
const LOOK_PAUSE: Duration = Duration::from_millis(100);
const LOOK_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// The writers of one server. They stop when it is dropped, which is safe at any moment.
#[derive(Debug)]
pub struct TableWriters {
    _supervisor: AbortOnDropHandle<()>,
}

struct Running {
    task: AbortOnDropHandle<()>,
    version: u64,
    changed: Arc<Notify>,
}

impl TableWriters {
    /// Begins to write the tables that the cluster gives to this server.
    pub fn start(broker: Broker, config: WriterConfig) -> Self {
        Self { _supervisor: AbortOnDropHandle::new(tokio::spawn(supervise(Arc::new(Shared::new(broker, config))))) }
    }
}

async fn supervise(shared: Arc<Shared>) {
    let mut writers = BTreeMap::<TableId, Running>::new();
    loop {
        let wanted =
            BTreeMap::from_iter(shared.broker.tables().to_write().iter().map(|table| (table.id, table.version)));
        writers.retain(|id, running| wanted.contains_key(id) && !running.task.is_finished());
        for (id, version) in wanted {
            let running = writers.entry(id).or_insert_with(|| {
                let changed = Arc::new(Notify::new());
                let task = tokio::spawn(write(Arc::clone(&shared), id, Arc::clone(&changed)));
                Running { task: AbortOnDropHandle::new(task), version, changed }
            });
            if std::mem::replace(&mut running.version, version) != version {
                running.changed.notify_one();
            }
        }
        shared.broker.tables().until_change(LOOK_INTERVAL_MAX).await;
        sleep(LOOK_PAUSE).await;
    }
}
