//! Counts the messages that a table still lacked when its stream was deleted.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::Table;
use liftbridge_types::{Offset, PartitionId};

use crate::broker::TableCalls;

/// A table, and the ends of the partitions in which it is behind.
#[derive(Debug)]
pub(crate) struct TableBehind {
    table: Arc<Table>,
    ends: BTreeMap<PartitionId, Offset>,
}

impl TableCalls<'_> {
    /// The tables that lack messages of a stream. Ask before its deletion, because no server knows its ends afterwards.
    #[boxed]
    pub(crate) async fn behind(self, stream: &str) -> Vec<TableBehind> {
        let mut found = Vec::new();
        for table in self.all().into_iter().filter(|table| table.stream.as_str() == stream) {
            let logs = self.source_of(&table).await.0.into_iter();
            let ends = logs.filter_map(|(partition, log)| Some((partition, log?.visible_end)));
            let ends = BTreeMap::from_iter(ends.filter(|(partition, end)| *end > table.next_offset(*partition)));
            if !ends.is_empty() {
                found.push(TableBehind { table, ends });
            }
        }
        found
    }

    /// Lets these tables skip to the ends of their deleted stream, so that the messages before count as missed.
    #[boxed]
    pub(crate) async fn count_as_missed(self, tables: Vec<TableBehind>) {
        for TableBehind { table, ends } in tables {
            let skipped = self.change(&table, |changed| {
                changed.skips.extend(&ends);
                Ok(())
            });
            if let Err(error) = skipped.await {
                tracing::warn!(table = table.name, %error, "a table misses the last messages of its deleted stream");
            }
        }
    }
}
