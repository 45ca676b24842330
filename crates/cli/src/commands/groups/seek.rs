//! `groups seek` and `groups delete`: change or delete the positions of a group without members, of either protocol.

use std::collections::BTreeSet;

use liftbridge_client::{Client, Code, GroupSeek, LogPosition, Offset, PartitionId, PartitionMove, PartitionName};
use serde::Serialize;

use super::older_clusters::{self, IfPaused};
use super::{GroupArguments, ResolvedGroup};
use crate::commands::partitions::of_streams;
use crate::failure::Failure;
use crate::output::{Output, note, table};
use crate::values;

#[derive(Debug, clap::Args)]
pub(crate) struct SeekArguments {
    #[command(flatten)]
    positions: PositionArguments,
    /// Where to go on: earliest or start, latest, new or end, an offset, or a time such as 2026-12-24T10:00:00+01:00,
    /// 2026-12-24 (UTC), time:1798106400 or -1h. A time is that at which a message was stored.
    #[arg(long, value_parser = values::position, allow_hyphen_values = true, value_name = "POSITION")]
    to: LogPosition,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DeleteArguments {
    #[command(flatten)]
    positions: PositionArguments,
}

#[derive(Debug, clap::Args)]
struct PositionArguments {
    #[command(flatten)]
    named: GroupArguments,
    /// In this stream; repeat it, or separate several by commas.
    #[arg(long = "stream", value_name = "STREAM", value_delimiter = ',')]
    streams: Vec<String>,
    /// Only in this partition of each stream.
    #[arg(long, value_parser = values::partition, value_name = "NUMBER")]
    partition: Option<PartitionId>,
    /// Change nothing, only show the planned changes.
    #[arg(long)]
    dry_run: bool,
}

#[derive(Debug, Serialize)]
struct MoveRow {
    stream: String,
    partition: u32,
    /// The offset of the next message, before and after the change. `None` if there is no committed position.
    from: Option<u64>,
    to: Option<u64>,
}

/// A position that will be changed. All checks have passed.
struct Move {
    name: PartitionName,
    /// The next message, before and after the change. `None` if there is no committed position.
    from: Option<Offset>,
    to: Option<Offset>,
}

pub(super) async fn run(arguments: &SeekArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let SeekArguments { positions, to } = arguments;
    let resolved = positions.check(client).await?;
    let mut seek = GroupSeek::new(&positions.streams, *to);
    if let ResolvedGroup::Kafka(_) = resolved {
        seek = seek.kafka();
        if let LogPosition::Time(_) = to {
            note!(
                "note: this goes by when messages were stored; `kafka-consumer-groups` goes by their producers' times"
            );
        }
    }
    if let Some(partition) = positions.partition {
        seek = seek.partition(partition);
    }
    if positions.dry_run {
        seek = seek.dry_run();
    }
    let moves = match client.seek_group(&positions.named.group, seek).await {
        Err(error) if error.code == Code::Unimplemented => {
            return seek_in_older_cluster(arguments, &resolved, client, output).await;
        }
        answer => answer?,
    };
    let row = |PartitionMove { stream, partition, from, to, .. }| {
        MoveRow::of(Move { name: PartitionName { stream, partition }, from, to: Some(to) })
    };
    report(&Vec::from_iter(moves.into_iter().map(row)), output)
}

async fn seek_in_older_cluster(
    SeekArguments { positions, to }: &SeekArguments,
    group: &ResolvedGroup,
    client: &Client,
    output: &mut Output,
) -> Result<(), Failure> {
    let start = values::start_at(*to).map_err(Failure::usage)?;
    let if_paused = if positions.dry_run { IfPaused::Refuse } else { IfPaused::Resume };
    let mut moves = Vec::new();
    for name in positions.partitions(client).await? {
        let from = positions.find(group, &name, client).await?;
        let to = older_clusters::offset_of(client, &name, from, start, if_paused).await?;
        moves.push(Move { name, from, to: Some(to) });
    }
    positions.carry_out(group, moves, client, output).await
}

pub(super) async fn delete(arguments: &DeleteArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let DeleteArguments { positions } = arguments;
    let resolved = positions.check(client).await?;
    let mut moves = Vec::new();
    // Positions can remain after their stream was deleted.
    for name in positions.places(&resolved, client).await? {
        if positions.partition.is_none_or(|it| it == name.partition) && positions.streams.contains(&name.stream) {
            moves.push(Move { from: positions.find(&resolved, &name, client).await?, name, to: None });
        }
    }
    if moves.is_empty() {
        return Err(Failure::NoPositions { group: positions.named.group.clone() });
    }
    positions.carry_out(&resolved, moves, client, output).await
}

impl PositionArguments {
    /// Finds the group. Refuses one with members, because they would not notice a change. If the user named no stream,
    /// the error has the possible ones. So a user cannot change the positions in all streams by mistake.
    async fn check(&self, client: &Client) -> Result<ResolvedGroup, Failure> {
        let group = &self.named.group;
        let resolved = self.named.resolve(client).await?;
        let count = match &resolved {
            ResolvedGroup::Own => client.describe_group(group).await?.map(|(it, _)| it.member_count),
            ResolvedGroup::Kafka(found) => found.as_ref().map(|it| it.member_count),
        };
        if let Some(count) = count.filter(|count| *count > 0) {
            return Err(Failure::GroupHasMembers { group: group.clone(), count });
        }
        if !self.streams.is_empty() {
            return Ok(resolved);
        }
        let streams: BTreeSet<String> = self.places(&resolved, client).await?.into_iter().map(|it| it.stream).collect();
        let where_it_is = match streams.is_empty() {
            true => "no positions".to_owned(),
            false => format!("positions in {}", Vec::from_iter(streams).join(", ")),
        };
        Err(Failure::Usage(format!("name streams with --stream: group `{group}` has {where_it_is}")))
    }

    /// The partitions that the user has named.
    async fn partitions(&self, client: &Client) -> Result<Vec<PartitionName>, Failure> {
        let mut all = of_streams(client, &self.streams).await?;
        if let Some(partition) = self.partition {
            all.retain(|name| name.partition == partition);
            let is_there = |stream: &&String| all.iter().any(|name| name.stream == **stream);
            if let Some(stream) = self.streams.iter().find(|stream| !is_there(stream)) {
                let partition = PartitionName { stream: stream.clone(), partition };
                return Err(Failure::NoSuchPartition { partition });
            }
        }
        Ok(all)
    }

    /// The partitions in which the group has a position.
    async fn places(&self, resolved: &ResolvedGroup, client: &Client) -> Result<Vec<PartitionName>, Failure> {
        Ok(match resolved {
            ResolvedGroup::Own => client.list_group_positions(&self.named.group).await?,
            ResolvedGroup::Kafka(found) => {
                found.iter().flat_map(|it| &it.offsets).map(|(name, _)| name.clone()).collect()
            }
        })
    }

    /// The group's position in a partition.
    async fn find(
        &self,
        resolved: &ResolvedGroup,
        name: &PartitionName,
        client: &Client,
    ) -> Result<Option<Offset>, Failure> {
        Ok(match resolved {
            ResolvedGroup::Own => client.fetch_group_position(&self.named.group, &name.stream, name.partition).await?,
            ResolvedGroup::Kafka(found) => {
                found.iter().flat_map(|it| &it.offsets).find(|(of, _)| of == name).map(|(_, at)| *at)
            }
        })
    }

    /// Changes all positions, after the checks have passed for every one of them.
    async fn carry_out(
        &self,
        resolved: &ResolvedGroup,
        moves: Vec<Move>,
        client: &Client,
        output: &mut Output,
    ) -> Result<(), Failure> {
        let group = &self.named.group;
        match resolved {
            _ if self.dry_run => {}
            ResolvedGroup::Kafka(_) => {
                client
                    .move_kafka_group(group, &Vec::from_iter(moves.iter().map(|it| (it.name.clone(), it.to))))
                    .await?;
            }
            ResolvedGroup::Own => {
                for Move { name: PartitionName { stream, partition }, to, .. } in &moves {
                    match to {
                        Some(to) => client.set_group_position(group, stream, *partition, *to).await?,
                        None => client.delete_group_position(group, stream, *partition).await?,
                    }
                }
            }
        }
        report(&moves.into_iter().map(MoveRow::of).collect::<Vec<_>>(), output)
    }
}

fn report(rows: &[MoveRow], output: &mut Output) -> Result<(), Failure> {
    output.result(&rows, || table(&["STREAM", "PARTITION", "FROM", "TO"], rows.iter().map(MoveRow::cells)))
}

impl MoveRow {
    fn of(Move { name, from, to }: Move) -> Self {
        let (from, to) = (from.map(Offset::get), to.map(Offset::get));
        Self { stream: name.stream, partition: name.partition.get(), from, to }
    }

    fn cells(&self) -> Vec<String> {
        let position = |position: Option<u64>| position.map_or_else(|| "-".to_owned(), |offset| offset.to_string());
        vec![self.stream.clone(), self.partition.to_string(), position(self.from), position(self.to)]
    }
}
