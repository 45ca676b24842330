//! Reads the stream of a table for its writer. Each read needs the owner's right at that moment, and counts for the
//! owner's quota.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::{Action, Authorized, Owner};
use liftbridge_boxed::boxed;
use liftbridge_commitlog::Record;
use liftbridge_metadata_raft::{Stream, Table, TableSettings};
use liftbridge_partition::{Isolation, StartPosition, record_bytes};
use liftbridge_types::{Offset, PartitionId};

use crate::access_follower::{AbsentOwner, Principal};
use crate::broker::{Broker, TableCalls};
use crate::errors::TableError;
use crate::reports::CommittedOffsets;
use crate::requests::{Fetch, FetchGoal, Fetched};
use crate::schemas::Decoding;
use crate::streams::Inflow;

const TAKE_OWNERSHIP: &str = "choose another owner with `tables alter --take-ownership`";

/// The ends of the partitions of a table's stream. `None` where the leader has not answered. A deleted stream has no
/// partition.
#[derive(Clone, Debug, Default)]
pub struct TableSource(pub BTreeMap<PartitionId, Option<CommittedOffsets>>);

/// Reads the stream of one table.
pub struct SourceReader {
    broker: Broker,
    table: Arc<Table>,
    /// `None` for a table without an owner.
    user: Option<Arc<dyn Principal>>,
}

impl TableCalls<'_> {
    /// `None` if it is deleted.
    pub(super) fn stream_of(self, table: &Table) -> Option<Arc<Stream>> {
        self.broker.agreed(table.stream.as_str()).filter(|stream| stream.id == table.stream_id)
    }

    /// The ends of a table's stream. This resumes no paused partition.
    #[boxed]
    pub async fn source_of(self, table: &Table) -> TableSource {
        let Some(stream) = self.stream_of(table) else { return TableSource::default() };
        let partitions = || stream.numbered_partitions().map(|(id, _)| id);
        let logs = BTreeMap::from_iter(self.node.ask_committed(partitions().map(|id| (stream.id, id)).collect()).await);
        TableSource(partitions().map(|id| (id, logs.get(&(stream.id, id)).copied())).collect())
    }

    /// The messages that a table lacks. `None` if that is not known.
    pub fn lag_of(self, table: &Table, source: &TableSource) -> Option<u64> {
        let lag_in = |(id, log): (&PartitionId, &Option<CommittedOffsets>)| {
            self.node.lag(table.stream.as_str(), *id, log.as_ref()?, Some(table.next_offset(*id)))
        };
        source.0.iter().map(lag_in).sum()
    }

    /// How many of these offsets can have had a message.
    pub fn count_of(self, table: &Table, partition: PartitionId, offsets: Range<Offset>) -> u64 {
        self.node.count_of(table.stream.as_str(), partition, &offsets)
    }

    /// A reader of a table's stream.
    ///
    /// # Errors
    /// Says why the table has to wait.
    #[boxed]
    pub async fn reader_for(self, table: &Arc<Table>) -> Result<SourceReader, String> {
        let mut reader = SourceReader { broker: self.broker.clone(), table: Arc::clone(table), user: None };
        if let Some(owner) = &table.owner {
            let name = owner.name().escape_debug();
            let gate = self.node.access.follower().ok_or("the server is starting")?;
            let user = gate.principal_of(owner.clone()).await.map_err(|absent| match absent {
                AbsentOwner::Removed => format!("its owner `{name}` can no longer log in: {TAKE_OWNERSHIP}"),
                AbsentOwner::Unknown(reason) => format!("its owner `{name}` cannot be looked up: {reason}"),
            });
            reader.user = Some(user?.into());
        }
        reader.check().map(|()| reader)
    }

    pub(super) fn check_encryption(self, stream: &Stream, settings: &TableSettings) -> Result<(), TableError> {
        let is_encrypted =
            stream.overrides.encryption.unwrap_or(self.node.replicas.defaults.applied().streams.encryption);
        if is_encrypted && !settings.allows_unencrypted {
            let reason = "the stream is encrypted, and the files of a table are not: allow that with `--unencrypted`";
            return Err(TableError::Refused(reason.to_owned()));
        }
        Ok(())
    }
}

impl SourceReader {
    /// Whose turns the conversion takes.
    pub fn owner(&self) -> Option<&Owner> {
        self.user.as_ref().map(|user| user.owner())
    }

    /// Reads committed messages once. That resumes a partition that has paused itself.
    ///
    /// # Errors
    /// Says why the partition has to wait.
    #[boxed]
    pub async fn fetch(&self, partition: PartitionId, start: Offset, goal: FetchGoal) -> Result<Fetched, String> {
        self.check()?;
        let is_deleted = self.broker.tables().stream_of(&self.table).is_none();
        if !is_deleted && !self.broker.node.replicas.has_paused_itself(self.table.stream.as_str(), partition) {
            return Err(format!("an operator has paused partition {partition}"));
        }
        let fetch = Fetch {
            stream: self.table.stream.clone(),
            stream_id: self.table.stream_id,
            partition,
            start: StartPosition::Offset(start.get().cast_signed()),
            isolation: Isolation::ReadCommitted,
            goal,
        };
        let fetched = self.broker.reading().fetch(Authorized::on_behalf_of(fetch, self.owner())).await;
        fetched.map_err(|error| format!("partition {partition} cannot be read: {error}"))
    }

    /// Counts messages for the owner's quota. Returns how long the next read has to wait.
    pub fn count(&self, records: &[Record]) -> Duration {
        self.user.as_ref().map_or(Duration::ZERO, |user| user.count_read(records.iter().map(record_bytes).sum()))
    }

    /// The schemas for some messages, as far as the owner may read them.
    #[boxed]
    pub async fn decoding(&self, records: &Arc<[Record]>) -> Decoding {
        let user = self.user.clone();
        let may_read = move |subject: &str| user.as_ref().is_none_or(|user| user.may_read_subject(subject));
        let request = Authorized::on_behalf_of((), self.owner());
        self.broker.schemas().decoding(&request, self.table.stream.as_str(), records, may_read).await
    }

    fn check(&self) -> Result<(), String> {
        let Table { stream, owner, settings, .. } = &*self.table;
        if self.user.as_ref().is_some_and(|user| !user.may(Action::Subscribe, stream.as_str())) {
            let name = owner.as_ref().map_or("", |owner| owner.name()).escape_debug();
            return Err(format!(
                "its owner `{name}` lacks `Subscribe` on `{stream}`: add that right, or {TAKE_OWNERSHIP}"
            ));
        }
        let Some(stream) = self.broker.tables().stream_of(&self.table) else { return Ok(()) };
        // A log that is still being filled would look like one that has lost its end.
        if matches!(Inflow::of(&stream.overrides.topic_configs), Some(Inflow::Restore | Inflow::Copy)) {
            return Err("its stream is being restored".to_owned());
        }
        self.broker.tables().check_encryption(&stream, settings).map_err(|error| error.to_string())
    }
}

impl fmt::Debug for SourceReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SourceReader").field("table", &self.table.name).finish_non_exhaustive()
    }
}
