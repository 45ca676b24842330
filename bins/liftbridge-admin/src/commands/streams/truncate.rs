//! `streams truncate`: permanently removes the oldest messages of partitions.

use liftbridge_client::{Client, PartitionId, TrimPoint};
use liftbridge_types::InvalidTime;
use serde::Serialize;

use super::name::StreamNameArguments;
use crate::commands::backup;
use crate::commands::partitions::of_stream;
use crate::confirmation::ConfirmationArguments;
use crate::failure::Failure;
use crate::output::{Output, note, table};
use crate::values;

#[derive(Debug, clap::Args)]
pub(crate) struct TruncateArguments {
    #[command(flatten)]
    name: StreamNameArguments,
    /// What stays: messages from this offset on, or those stored since a time such as 2026-12-24T10:00:00+01:00,
    /// 2026-12-24 (UTC), time:1798106400 or -7d.
    #[arg(long, value_parser = trim_point, allow_hyphen_values = true, value_name = "OFFSET|TIME")]
    before: TrimPoint,
    /// Only this partition. An offset is always one of a single partition.
    #[arg(long, value_parser = values::partition, value_name = "NUMBER")]
    partition: Option<PartitionId>,
    #[command(flatten)]
    confirmation: ConfirmationArguments,
}

#[derive(Debug, Serialize)]
struct TruncatedRow {
    partition: u32,
    /// The oldest offset that is kept.
    earliest: u64,
}

pub(super) async fn run(arguments: TruncateArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let TruncateArguments { name, before, partition, confirmation } = arguments;
    let name = name.get();
    let mut partitions = of_stream(client, name).await?;
    partitions.retain(|id| partition.is_none_or(|only| only == *id));
    if partitions.is_empty() {
        return Err(Failure::Usage(format!("stream `{name}` has no such partition")));
    }
    if partitions.len() > 1 && matches!(before, TrimPoint::Offset(_)) {
        let count = partitions.len();
        return Err(Failure::Usage(format!("stream `{name}` has {count} partitions: name one with --partition")));
    }
    confirmation.confirm(&format!("remove {} from stream `{name}`", meant(before, partition)))?;
    let mut rows = Vec::new();
    for partition in partitions {
        let earliest = client.trim_partition(name, partition, before).await?;
        rows.push(TruncatedRow { partition: partition.get(), earliest: earliest.get() });
    }
    warn_of_archive(client).await;
    let cells = |row: &TruncatedRow| vec![row.partition.to_string(), row.earliest.to_string()];
    output.result(&rows, || table(&["PARTITION", "EARLIEST"], rows.iter().map(cells)))
}

/// Operators truncate to get rid of messages, so they have to know of the copies.
async fn warn_of_archive(client: &Client) {
    let Some(backups) = backup::listed_soon(client).await else { return };
    note!("the archive keeps removed messages for two days or more, and a bucket with versions keeps them longer");
    if let Some(names) = backup::names(&backups) {
        note!("these backups may still have them: {names}");
    }
}

fn meant(before: TrimPoint, partition: Option<PartitionId>) -> String {
    let messages = match before {
        TrimPoint::Offset(offset) => format!("every message before offset {offset}"),
        TrimPoint::Time(time) => format!("every message stored before {}", values::time_text(time)),
    };
    partition.map_or(messages.clone(), |partition| format!("{messages} of partition {partition}"))
}

fn trim_point(text: &str) -> Result<TrimPoint, String> {
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return values::offset(text).map(TrimPoint::Offset);
    }
    let time = text.strip_prefix("time:").unwrap_or(text);
    values::timestamp(time).map(TrimPoint::Time).map_err(|error| match error {
        InvalidTime::Unreadable => {
            "it is an offset, or a time such as 2026-12-24T10:00:00+01:00, 2026-12-24 (UTC) or -7d".to_owned()
        }
        error => error.to_string(),
    })
}

#[cfg(test)]
mod tests {
    use liftbridge_client::{Offset, Timestamp};

    use super::*;

    #[test]
    fn a_number_is_an_offset_and_everything_else_a_time() {
        let time = TrimPoint::Time(Timestamp::from_nanos(1_798_106_400_000_000_000));
        assert_eq!(trim_point("1798106400"), Ok(TrimPoint::Offset(Offset::new(1_798_106_400))));
        for text in ["time:1798106400", "time:1798106400000000000", "2026-12-24T11:00:00+01:00", "2026-12-24 10:00"] {
            assert_eq!(trim_point(text), Ok(time), "{text:?}");
        }
        for text in ["", "time:", "time:7", "offset", "tomorrow"] {
            assert!(trim_point(text).is_err(), "{text:?}");
        }
    }
}
