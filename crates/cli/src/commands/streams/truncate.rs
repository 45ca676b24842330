//! `streams truncate`: permanently removes the oldest messages of partitions.

use liftbridge_client::{Client, Code, LogPosition, PartitionId, TrimPoint};
use serde::Serialize;

use super::name::StreamNameArguments;
use crate::commands::backup;
use crate::commands::partitions::of_stream;
use crate::confirmation::ConfirmationArguments;
use crate::failure::Failure;
use crate::jobs_at_stake::{JobsAtStake, Scope};
use crate::output::{Output, note, table};
use crate::values;

#[derive(Debug, clap::Args)]
pub(crate) struct TruncateArguments {
    #[command(flatten)]
    name: StreamNameArguments,
    /// What stays: messages from this offset on, or those stored since a time such as 2026-12-24T10:00:00+01:00,
    /// 2026-12-24 (UTC), time:1798106400 or -7d. With latest only the newest message stays, and end empties the stream.
    #[arg(long, value_parser = values::position, allow_hyphen_values = true, value_name = "POSITION")]
    before: LogPosition,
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
    if partitions.len() > 1 && matches!(before, LogPosition::Offset(_)) {
        let count = partitions.len();
        return Err(Failure::Usage(format!("stream `{name}` has {count} partitions: name one with --partition")));
    }
    JobsAtStake::new(client).of_removal(Scope { partition, ..Scope::of_stream(name) }, before).await;
    confirmation.confirm(&format!("remove {} from stream `{name}`", meant(before, partition)))?;
    let rows = match trim_point(before) {
        // The leader's refusal says more, such as the name of an open transaction.
        Some(point) if partitions.len() == 1 => trim_each(client, name, &partitions, point).await?,
        point => match client.trim_stream(name, partition, before).await {
            Ok(moves) => {
                moves.iter().map(|it| TruncatedRow { partition: it.partition.get(), earliest: it.to.get() }).collect()
            }
            Err(error) if error.code == Code::Unimplemented => {
                let point = point.ok_or_else(|| Failure::usage("this older server needs an offset or a time"))?;
                trim_each(client, name, &partitions, point).await?
            }
            Err(error) => return Err(error.into()),
        },
    };
    warn_of_archive(client).await;
    let cells = |row: &TruncatedRow| vec![row.partition.to_string(), row.earliest.to_string()];
    output.result(&rows, || table(&["PARTITION", "EARLIEST"], rows.iter().map(cells)))
}

/// Asks one leader after the other. If one refuses, the partitions before it stay trimmed.
async fn trim_each(
    client: &Client,
    stream: &str,
    partitions: &[PartitionId],
    point: TrimPoint,
) -> Result<Vec<TruncatedRow>, Failure> {
    let mut rows = Vec::new();
    for &partition in partitions {
        let earliest = client.trim_partition(stream, partition, point).await?;
        rows.push(TruncatedRow { partition: partition.get(), earliest: earliest.get() });
    }
    Ok(rows)
}

/// Operators truncate to get rid of messages, so they have to know of the copies.
async fn warn_of_archive(client: &Client) {
    let Some(backups) = backup::listed_soon(client).await else { return };
    note!("the archive keeps removed messages for two days or more, and a bucket with versions keeps them longer");
    if let Some(names) = backup::names(&backups) {
        note!("these backups may still have them: {names}");
    }
}

fn meant(before: LogPosition, partition: Option<PartitionId>) -> String {
    let messages = match before {
        LogPosition::Offset(offset) => format!("every message before offset {offset}"),
        LogPosition::Time(time) => format!("every message stored before {}", values::time_text(time)),
        LogPosition::End => "every message".to_owned(),
        _ => format!("every message before the {before} one"),
    };
    partition.map_or(messages.clone(), |partition| format!("{messages} of partition {partition}"))
}

/// The positions that the leader of a partition finds by itself, in every release.
fn trim_point(position: LogPosition) -> Option<TrimPoint> {
    match position {
        LogPosition::Offset(offset) => Some(TrimPoint::Offset(offset)),
        LogPosition::Time(time) => Some(TrimPoint::Time(time)),
        _ => None,
    }
}
