//! `groups lag`: shows how many messages of each partition a group has not processed yet.
//!
//! The server counts the messages, as it does for its metrics and the console. The rows are the partitions of each
//! stream that the members read, or in which the group has a position.

use std::collections::BTreeSet;

use liftbridge_client::{Client, Code, Offset, PartitionName};
use serde::Serialize;

use super::older_clusters::LogOfGroup;
use super::{GroupArguments, existing};
use crate::commands::partitions::of_streams;
use crate::failure::Failure;
use crate::output::{Output, table};

/// Shown instead of a lag that is currently unknown.
const UNKNOWN: &str = "unknown";
/// Shown instead of the lag if the group's position lies after the end of the partition. When the group reads again,
/// it begins with the messages that exist.
const BEYOND_END: &str = "beyond-end";

#[derive(Debug, clap::Args)]
pub(crate) struct LagArguments {
    #[command(flatten)]
    named: GroupArguments,
    /// Only this stream; repeat it, or separate several by commas. Default: those its members read, and those where
    /// it has positions.
    #[arg(long = "stream", value_name = "STREAM", value_delimiter = ',')]
    streams: Vec<String>,
}

#[derive(Debug, Serialize)]
struct LagRow {
    #[serde(skip)]
    name: PartitionName,
    stream: String,
    partition: u32,
    /// The offset of the next message. `None` if the group has committed no position.
    position: Option<u64>,
    /// The end of the committed messages in the partition. `None` if it is unknown.
    end: Option<u64>,
    /// The number of messages from the position to the end, without those that are already deleted. `None` if the
    /// position lies after the end, or if something is unknown.
    lag: Option<u64>,
    consumer: Option<String>,
    /// The reason why something is unknown: the partition has no leader, or the partition that stores the group's
    /// positions has none.
    failure: Option<String>,
}

pub(super) async fn run(arguments: &LagArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let LagArguments { named: named @ GroupArguments { group, .. }, streams } = arguments;
    let (members, kafka_offsets) = match named.kafka_group(client).await? {
        Some(group) => (group.members, Some(group.offsets)),
        None => (client.describe_group(group).await?.map(|(_, members)| members).unwrap_or_default(), None),
    };
    let read = BTreeSet::from_iter(members.iter().flat_map(|member| &member.partitions).map(|it| it.stream.clone()));
    let are_named = !streams.is_empty();
    let streams: BTreeSet<String> = match are_named {
        true => streams.iter().cloned().collect(),
        false => {
            let places = match &kafka_offsets {
                Some(offsets) => offsets.iter().map(|(name, _)| name.clone()).collect(),
                None => client.list_group_positions(group).await?,
            };
            existing(client, places.into_iter().map(|name| name.stream).chain(read.iter().cloned()).collect()).await?
        }
    };
    if streams.is_empty() {
        return Err(Failure::NoSuchGroup { group: group.clone() });
    }
    let mut rows = Vec::new();
    for name in of_streams(client, &Vec::from_iter(streams)).await? {
        let found = match &kafka_offsets {
            Some(offsets) => Ok(offsets.iter().find(|(of, _)| *of == name).map(|(_, offset)| *offset)),
            None => client.fetch_group_position(group, &name.stream, name.partition).await,
        };
        rows.push(LagRow {
            consumer: members.iter().find(|member| member.partitions.contains(&name)).map(|member| member.id.clone()),
            // An error in one partition must not hide the others.
            failure: found.as_ref().err().map(ToString::to_string),
            position: found.ok().flatten().map(Offset::get),
            end: None,
            lag: None,
            stream: name.stream.clone(),
            partition: name.partition.get(),
            name,
        });
    }
    for of_stream in rows.chunk_by_mut(|one, next| one.stream == next.stream) {
        measure(client, of_stream).await;
    }
    // A position in an earlier stream of the same name is listed, and does not count.
    let used = rows.iter().filter(|row| row.position.is_some() || row.failure.is_some()).map(|row| row.stream.clone());
    let used = BTreeSet::from_iter(used.chain(read));
    rows.retain(|row| are_named || used.contains(&row.stream));
    let header = ["STREAM", "PARTITION", "POSITION", "END", "LAG", "CONSUMER"];
    output.result(&rows, || table(&header, rows.iter().map(LagRow::cells)))
}

/// Asks for the ends and the lags of the rows of one stream.
async fn measure(client: &Client, rows: &mut [LagRow]) {
    let Some(stream) = rows.first().map(|row| row.stream.clone()) else { return };
    let positions = rows.iter().filter_map(|row| Some((row.name.partition, Offset::new(row.position?)))).collect();
    match client.measure_lag(&stream, &positions).await {
        Ok(lags) => {
            for row in rows {
                match lags.get(&row.name.partition) {
                    Some(lag) => row.set(lag.end, lag.messages),
                    None => row.fail(&Failure::NoLeader { partition: row.name.clone() }),
                }
            }
        }
        Err(error) if error.code == Code::Unimplemented => measure_in_older_cluster(client, &stream, rows).await,
        Err(error) => rows.iter_mut().for_each(|row| row.fail(&error)),
    }
}

async fn measure_in_older_cluster(client: &Client, stream: &str, rows: &mut [LagRow]) {
    // A server may be too old for links, and a client that may not read the stream does not learn of its gaps.
    let gaps = client.links().gaps(stream).await.unwrap_or_default();
    for row in rows {
        let gaps = gaps.get(&row.partition).map_or(&[][..], Vec::as_slice);
        match LogOfGroup::fetch(client, &row.name).await {
            Ok(log) => row.set(log.offsets.high_watermark, log.lag(row.position.map(Offset::new), gaps)),
            Err(failure) => row.fail(&failure),
        }
    }
}

impl LagRow {
    fn set(&mut self, end: Offset, lag: Option<u64>) {
        self.end = Some(end.get());
        // Without its position, the lag of the group is unknown.
        self.lag = lag.filter(|_| self.failure.is_none());
    }

    fn fail(&mut self, reason: &impl ToString) {
        self.failure.get_or_insert_with(|| reason.to_string());
    }

    fn cells(&self) -> Vec<String> {
        let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
        let without_lag = if self.failure.is_some() { UNKNOWN } else { BEYOND_END };
        vec![
            self.stream.clone(),
            self.partition.to_string(),
            or_dash(self.position.map(|position| position.to_string())),
            or_dash(self.end.map(|end| end.to_string())),
            self.lag.map_or_else(|| without_lag.to_owned(), |lag| lag.to_string()),
            or_dash(self.consumer.clone()),
        ]
    }
}
