//! `partitions producers`: lists the idempotent producers of a partition, and counts its message ids.

use std::time::Duration;

use liftbridge_client::{Client, PartitionId, PartitionProducers, ProducerInfo};
use liftbridge_types::duration_text;
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{Output, table};
use crate::values;

#[derive(Debug, clap::Args)]
pub(crate) struct ProducersArguments {
    /// Name of the stream.
    stream: String,
    /// Number of the partition.
    #[arg(value_parser = values::partition)]
    partition: PartitionId,
}

#[derive(Debug, Serialize)]
struct ProducersView {
    /// Those that have published last, at most 1,000.
    producers: Vec<ProducerView>,
    producer_count: u64,
    message_id_count: u64,
    duplicate_window_ms: u128,
    /// The part of that window for which the server has memory.
    kept_window_ms: u128,
}

#[derive(Debug, Serialize)]
struct ProducerView {
    /// As text, because many readers of JSON round numbers of this size.
    id: String,
    epoch: u16,
    name: Option<String>,
    last_sequence: u32,
    last_offset: u64,
    last_time: String,
    committed: bool,
}

pub(super) async fn run(arguments: &ProducersArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let known = client.describe_producers(&arguments.stream, arguments.partition).await.map_err(Failure::Call)?;
    let view = ProducersView {
        producers: known.producers.iter().map(ProducerView::of).collect(),
        producer_count: known.producer_count,
        message_id_count: known.message_id_count,
        duplicate_window_ms: known.duplicate_window.as_millis(),
        kept_window_ms: known.kept_window.as_millis(),
    };
    output.result(&view, || {
        let summary = format!("producers    {}\nmessage ids  {}", known.producer_count, ids_text(&known));
        let header = ["ID", "EPOCH", "NAME", "LAST SEQUENCE", "LAST OFFSET", "LAST MESSAGE"];
        match view.producers.is_empty() {
            true => summary,
            false => format!("{summary}\n\n{}", table(&header, view.producers.iter().map(ProducerView::cells))),
        }
    })
}

/// How many message ids a partition knows, and for how long.
pub(crate) fn ids_text(known: &PartitionProducers) -> String {
    let (count, window) = (known.message_id_count, duration_text(known.duplicate_window));
    if known.duplicate_window.is_zero() {
        return "not compared".to_owned();
    }
    if known.kept_window >= known.duplicate_window {
        return format!("{count}, each kept for {window}");
    }
    let kept = duration_text(Duration::from_secs(known.kept_window.as_secs()));
    format!("{count}, kept for only {kept} instead of {window}: raise `limits.message.ids.bytes`")
}

impl ProducerView {
    fn of(producer: &ProducerInfo) -> Self {
        Self {
            id: producer.id.to_string(),
            epoch: producer.epoch.get(),
            name: producer.name.clone(),
            last_sequence: producer.last_sequence.get(),
            last_offset: producer.last_offset.get(),
            last_time: values::time_text(producer.last_time),
            committed: producer.committed,
        }
    }

    fn cells(&self) -> Vec<String> {
        let offset = format!("{}{}", self.last_offset, if self.committed { "" } else { " (not committed)" });
        let name = self.name.clone().unwrap_or_else(|| "-".to_owned());
        vec![
            self.id.clone(),
            self.epoch.to_string(),
            name,
            self.last_sequence.to_string(),
            offset,
            self.last_time.clone(),
        ]
    }
}
