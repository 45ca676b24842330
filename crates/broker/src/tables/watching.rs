//! Shows tables to operators: in the health of the cluster, among what needs attention, and in the metrics.

use liftbridge_metadata_raft::{Table, TableLife};
use liftbridge_partition::as_gauge;
use liftbridge_types::BrokerId;
use metrics::{Label, Unit};

use super::writing::writer_of;
use crate::attention::{AttentionItem, AttentionKind};
use crate::broker::TableCalls;
use crate::node::Node;
use crate::viewer::Viewer;

const WAITING: &str = "liftbridge_table_waiting";
const LAG_MESSAGES: &str = "liftbridge_table_lag_messages";
const LAG_SECONDS: &str = "liftbridge_table_lag_seconds";
const ROWS: &str = "liftbridge_table_rows";
const FILES: &str = "liftbridge_table_files";
const BYTES: &str = "liftbridge_table_bytes";
const UNDECODED: &str = "liftbridge_table_undecoded_rows_total";
const WITH_REST: &str = "liftbridge_table_rows_with_rest_total";
const MISSED: &str = "liftbridge_table_missed_offsets_total";
const REUSED: &str = "liftbridge_table_reused_offsets_total";

/// The line of a server begins with this.
pub(crate) const TABLES_WAIT: &str = "tables that wait or fall behind";

/// Why a table with this writer waits.
pub(super) fn trouble_of(table: &Table, writer: Option<&BrokerId>) -> Option<String> {
    match (&table.progress.trouble, table.life) {
        _ if writer.is_none() => Some("no running server has `storage.tiered.remote`".to_owned()),
        (Some(trouble), TableLife::Deleting) => Some(format!(
            "it is deleted, but its files cannot be removed: {trouble}. `tables delete {} --keep-files` gives them up",
            table.id
        )),
        (trouble, _) => trouble.clone(),
    }
}

impl Node {
    /// The line for the tables that this server writes. It names none, because the operator may not see all.
    pub(crate) fn table_trouble(&self) -> Option<String> {
        let count = self.tables_to_write().iter().filter(|table| table.progress.trouble.is_some()).count();
        (count > 0).then(|| format!("{TABLES_WAIT}: {count}. `liftbridge-admin tables list` says why"))
    }
}

impl TableCalls<'_> {
    pub(crate) fn attention(self, viewer: &dyn Viewer) -> Vec<AttentionItem> {
        let mut tables = Vec::from_iter(self.node.member.metadata.state().tables().iter().cloned());
        tables.retain(|table| viewer.may_read_stream(table.stream.as_str()));
        let state = self.node.member.metadata.state();
        let item_of = |table: &Table| {
            let trouble = trouble_of(table, writer_of(&state, table).as_ref())?;
            Some(AttentionKind::Table.item(&table.name, format!("Table `{}` is in trouble: {trouble}.", table.name)))
        };
        tables.iter().filter_map(|table| item_of(table)).collect()
    }

    /// Shows the tables that this server writes to the recorder of one scrape.
    pub(crate) fn show_metrics(self) {
        describe();
        let lags = self.node.tables.lags.lock().clone();
        for table in self.to_write().iter().filter(|table| table.life == TableLife::Alive) {
            let labels = vec![Label::new("table", table.name.clone()), Label::new("stream", table.stream.to_string())];
            let lag = lags.get(&table.id);
            let messages = lag.and_then(|lag| lag.messages).map_or(f64::NAN, as_gauge);
            let seconds = lag.and_then(|lag| lag.complete_until).map_or(f64::NAN, |time| time.elapsed().as_secs_f64());
            metrics::gauge!(WAITING, labels.clone()).set(f64::from(table.progress.trouble.is_some()));
            metrics::gauge!(LAG_MESSAGES, labels.clone()).set(messages);
            metrics::gauge!(LAG_SECONDS, labels.clone()).set(seconds);
            let Some(contents) = &table.progress.contents else { continue };
            for (name, amount) in [(ROWS, contents.rows), (FILES, contents.files), (BYTES, contents.bytes)] {
                metrics::gauge!(name, labels.clone()).set(as_gauge(amount));
            }
            for (name, count) in [
                (UNDECODED, contents.undecoded_rows),
                (WITH_REST, contents.rows_with_rest),
                (MISSED, contents.missed_offsets),
                (REUSED, contents.reused_offsets),
            ] {
                metrics::counter!(name, labels.clone()).absolute(count);
            }
        }
    }
}

fn describe() {
    metrics::describe_gauge!(WAITING, Unit::Count, "1 while a table waits for something, or falls behind.");
    metrics::describe_gauge!(
        LAG_MESSAGES,
        Unit::Count,
        "Messages that a table lacked after its last round. NaN if unknown."
    );
    metrics::describe_gauge!(LAG_SECONDS, Unit::Seconds, "Time since a table last had all messages. NaN if unknown.");
    metrics::describe_gauge!(ROWS, Unit::Count, "Rows in the current snapshot of a table.");
    metrics::describe_gauge!(FILES, Unit::Count, "Data files in the current snapshot of a table.");
    metrics::describe_gauge!(BYTES, Unit::Bytes, "Size of the data files in the current snapshot of a table.");
    metrics::describe_counter!(UNDECODED, Unit::Count, "Rows that a table has got with an `_error`.");
    metrics::describe_counter!(WITH_REST, Unit::Count, "Rows that a table has got with a value in `_rest`.");
    metrics::describe_counter!(
        MISSED,
        Unit::Count,
        "Offsets that a table has skipped, or that were removed too early."
    );
    metrics::describe_counter!(REUSED, Unit::Count, "Offsets that a table has read again after a loss of messages.");
}
