//! `streams list`: lists all streams.

use std::collections::HashMap;
use std::time::Duration;

use liftbridge_client::{Client, StreamInfo, StreamSize};
use liftbridge_types::internal_streams::is_bookkeeping;
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{Format, Output, table};
use crate::row_limit::RowLimit;
use crate::values;

/// The sizes need all servers. The list must not wait long for one that hangs.
const SIZES_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug, Serialize)]
struct StreamRow {
    name: String,
    subject: String,
    partitions: usize,
    replicas: usize,
    created: Option<String>,
    messages: Option<u64>,
    bytes: Option<u64>,
}

pub(super) async fn run(limit: RowLimit, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let mut streams = client.fetch_metadata(&[]).await?.streams;
    // People look for their own streams. Programs rely on the order by name.
    if output.format() == Format::Table {
        streams.sort_by_key(|stream| is_bookkeeping(&stream.name));
    }
    let measured = tokio::time::timeout(SIZES_TIMEOUT, client.stream_sizes()).await;
    let sizes: HashMap<_, _> = measured.iter().flatten().flatten().map(|size| (&size.stream, size)).collect();
    let row = |stream: &StreamInfo| StreamRow::of(stream, sizes.get(&stream.name).copied());
    let rows: Vec<_> = limit.apply(streams).iter().map(row).collect();
    let header = ["STREAM", "SUBJECT", "PARTITIONS", "REPLICAS", "CREATED", "MESSAGES AT MOST", "ON DISK"];
    output.result(&rows, || table(&header, rows.iter().map(StreamRow::cells)))
}

impl StreamRow {
    fn of(stream: &StreamInfo, size: Option<&StreamSize>) -> Self {
        Self {
            name: stream.name.clone(),
            subject: stream.subject.clone(),
            partitions: stream.partitions.len(),
            replicas: stream.partitions.iter().map(|partition| partition.replicas.len()).max().unwrap_or(0),
            created: stream.created_at.map(values::time_text),
            messages: size.map(|size| size.messages),
            bytes: size.map(|size| size.bytes),
        }
    }

    fn cells(&self) -> Vec<String> {
        vec![
            self.name.clone(),
            self.subject.clone(),
            self.partitions.to_string(),
            self.replicas.to_string(),
            self.created.clone().unwrap_or_else(|| "-".to_owned()),
            self.messages.map_or_else(|| "unknown".to_owned(), |count| count.to_string()),
            self.bytes.map_or_else(|| "unknown".to_owned(), liftbridge_types::readable_size),
        ]
    }
}
