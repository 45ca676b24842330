//! Which server writes a table, and what that writer commits.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{ClusterState, Command, Table, TableId, TableLife, WriteTable};
use liftbridge_tiered_storage::ArchiveError;
use liftbridge_types::{BrokerId, Timestamp};

use crate::broker::TableCalls;
use crate::node::Node;
use crate::table_state::TableLag;

/// The leader of one of the stream's partitions, so that writers are spread as leaders are, and leave a server before
/// its maintenance. Else any running server with a store. Two servers may disagree for a moment: the epoch decides
/// then.
pub(super) fn writer_of(state: &ClusterState, table: &Table) -> Option<BrokerId> {
    let choose = |count: usize| usize::try_from(table.id.0.checked_rem(count as u128)?).ok();
    let can_write = |id: &&BrokerId| {
        state.archive().uploaders.contains_key(*id) && state.brokers().get(id).is_some_and(|it| !it.fenced)
    };
    let stream = state.streams().get(table.stream.as_str()).filter(|stream| stream.id == table.stream_id);
    let leader = stream.and_then(|stream| stream.partitions.get(choose(stream.partitions.len())?)?.leader.as_ref());
    let any = || {
        let servers = Vec::from_iter(state.brokers().iter().map(|(id, _)| id).filter(can_write));
        servers.get(choose(servers.len())?).copied()
    };
    leader.filter(can_write).or_else(any).cloned()
}

impl Node {
    pub(super) fn tables_to_write(&self) -> Vec<Arc<Table>> {
        let state = self.member.metadata.state();
        let is_own = |table: &&Arc<Table>| writer_of(&state, table).as_ref() == Some(&self.member.id);
        state.tables().iter().filter(is_own).cloned().collect()
    }
}

impl TableCalls<'_> {
    /// The tables that this server has to write now, with those whose files it has to remove.
    pub fn to_write(self) -> Vec<Arc<Table>> {
        if self.node.member.lifecycle.is_running() { self.node.tables_to_write() } else { Vec::new() }
    }

    /// Waits for the next change of the metadata, for this time at most.
    #[boxed]
    pub async fn until_change(self, time: Duration) {
        let seen = self.node.member.agreement.carried_out();
        self.until(time, || (self.node.member.agreement.carried_out() != seen).then_some(())).await;
    }

    /// The cluster's time, or this server's while that is not confirmed.
    pub fn now(self) -> Timestamp {
        self.node.replicas.clock.now()
    }

    /// The most bytes that this server uploads in a second. 0 = no limit.
    pub fn upload_rate(self) -> u64 {
        self.node.replicas.archive.config.upload_rate
    }

    /// Checks that this cluster may still change its tables.
    ///
    /// # Errors
    /// When its archive is missing, or another cluster has adopted it and writes the tables now.
    #[boxed]
    pub async fn check_archive(self) -> Result<(), ArchiveError> {
        let archives = self.node.replicas.archive.archives();
        archives.folder(archives.own_id())?.check_open().await
    }

    /// Commits what a writer proposes, and waits until this server knows it.
    ///
    /// # Errors
    /// Says why it has not, or may not have, been committed.
    #[boxed]
    pub async fn write(self, command: WriteTable) -> Result<(), String> {
        self.reach_for_writer(Command::WriteTable(Box::new(command))).await
    }

    /// Forgets a deleted table whose files are removed.
    ///
    /// # Errors
    /// See [`Self::write`].
    #[boxed]
    pub async fn forget(self, table: &Table) -> Result<(), String> {
        self.reach_for_writer(Command::PutTable(Box::new(Table { life: TableLife::Gone, ..table.clone() }))).await
    }

    async fn reach_for_writer(self, command: Command) -> Result<(), String> {
        let reached = self.node.member.agreement.reach(command).await;
        reached.map_err(|error| format!("the cluster has not agreed on a change of the table: {error}"))
    }

    /// Notes the lag of a table for the metrics. `None` once this server no longer writes it.
    pub fn note_lag(self, id: TableId, lag: Option<TableLag>) {
        let mut lags = self.node.tables.lags.lock();
        match lag {
            Some(lag) => lags.insert(id, lag),
            None => lags.remove(&id),
        };
    }
}
