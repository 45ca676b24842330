//! The lines of a transactional producer, to partitions of any stream. They outlast a commit, so that the next
//! transaction needs no new calls.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_proto::v1;
use liftbridge_types::{PartitionId, Stamp};

use crate::client::Client;
use crate::error::PublishError;
use crate::produce::line::{Line, Shared};
use crate::produce::options::Options;
use crate::produce::record::{Record, stored_headers_of};
use crate::publish::Outgoing;

/// With more lines than this, the next transaction begins without any.
const KEPT_LINES_MAX: usize = 1024;

/// After an error the lines take no more messages, until [`TransactionLines::discard`].
pub(crate) struct TransactionLines {
    shared: Arc<Shared>,
    lines: HashMap<String, BTreeMap<PartitionId, Arc<Line>>>,
}

impl TransactionLines {
    pub(crate) fn new(client: &Client, give_up_after: Duration) -> Self {
        let options = Options { give_up_after, ..Options::of(client) };
        Self { shared: Shared::new(client.router(), options), lines: HashMap::new() }
    }

    /// Takes a message of the transaction that begins with the stamp `first` in each partition. Cancel safe.
    pub(crate) async fn push(&mut self, first: Stamp, stream: &str, message: Outgoing) -> Result<(), PublishError> {
        if message.sequence.is_some() {
            return Err(PublishError::BadRequest { message: "a transaction numbers its messages itself".to_owned() });
        }
        self.shared.memory.has_room().await;
        self.check()?;
        let found = self.shared.router.stream_of_any_broker(stream).await.map_err(PublishError::unsent)?;
        let partition = message.partition_in(found.ok_or_else(|| PublishError::no_stream(stream))?.partitioning());
        let lines = match self.lines.get_mut(stream) {
            Some(lines) => lines,
            None => self.lines.entry(stream.to_owned()).or_default(),
        };
        let line = lines.entry(partition).or_insert_with(|| Line::new(&self.shared, stream, partition));
        let (key, headers) =
            (message.key.as_deref().filter(|key| !key.is_empty()), stored_headers_of(&message.headers));
        line.enter_transaction(first);
        line.push(Record { key, value: &message.value, headers: &headers, partition: None, due: None }).map(drop)
    }

    /// Waits until all messages of the transaction are stored. Returns the last one of each partition.
    pub(crate) async fn flush(&mut self) -> Result<Vec<v1::LastMessage>, PublishError> {
        let last_messages = Vec::from_iter(self.all().filter_map(|line| {
            let sequence = line.leave_transaction()?.get();
            Some(v1::LastMessage { stream: line.stream.clone(), partition: line.partition.to_wire(), sequence })
        }));
        for line in self.all() {
            line.flushed().await;
            self.check()?;
        }
        if self.all().count() > KEPT_LINES_MAX {
            self.discard();
        }
        Ok(last_messages)
    }

    /// Gives up the messages without an outcome. Those that are under way cannot become part of a later transaction,
    /// because that has another epoch.
    pub(crate) fn discard(&mut self) {
        *self = Self { shared: Shared::new(&self.shared.router, self.shared.options.clone()), lines: HashMap::new() };
    }

    fn check(&self) -> Result<(), PublishError> {
        self.shared.transaction_failure.get().cloned().map_or(Ok(()), Err)
    }

    fn all(&self) -> impl Iterator<Item = &Arc<Line>> + Send {
        self.lines.values().flat_map(BTreeMap::values)
    }
}

impl Drop for TransactionLines {
    fn drop(&mut self) {
        self.shared.transaction_failure.get_or_init(|| PublishError::Closed);
        self.all().for_each(|line| line.end());
    }
}
