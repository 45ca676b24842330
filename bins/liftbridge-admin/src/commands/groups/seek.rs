//! `groups seek` and `groups delete`: change or delete the positions of a group without members.

use std::collections::BTreeSet;

use futures_util::StreamExt;
use liftbridge_client::{Client, Offset, PartitionId, PartitionName, Start, Stop, Subscribe, SubscribeError};
use serde::Serialize;

use super::log_of;
use crate::commands::partitions::of_streams;
use crate::failure::Failure;
use crate::output::{Output, table};
use crate::values;

#[derive(Debug, clap::Args)]
pub(crate) struct SeekArguments {
    #[command(flatten)]
    positions: PositionArguments,
    /// Where to go on: earliest, latest, new, offset:N, or a time such as 2026-12-24T10:00:00+01:00, 2026-12-24
    /// (UTC), time:1798106400 or -1h.
    #[arg(long, value_parser = values::start, allow_hyphen_values = true, value_name = "POSITION")]
    to: Start,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DeleteArguments {
    #[command(flatten)]
    positions: PositionArguments,
}

#[derive(Debug, clap::Args)]
struct PositionArguments {
    /// The group. It must have no members: they would not notice.
    group: String,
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
    let mut moves = Vec::new();
    for (name, from) in positions.present(client).await? {
        let to = Some(positions.resolve(client, &name, *to).await?);
        moves.push(Move { name, from, to });
    }
    positions.carry_out(moves, client, output).await
}

pub(super) async fn delete(arguments: &DeleteArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let DeleteArguments { positions } = arguments;
    positions.refuse_members(client).await?;
    positions.want_streams(client).await?;
    // Positions can remain after their stream was deleted.
    let mut names = client.list_group_positions(&positions.group).await?;
    names.retain(|name| {
        let is_meant = positions.partition.is_none_or(|partition| partition == name.partition);
        is_meant && positions.streams.contains(&name.stream)
    });
    if names.is_empty() {
        return Err(Failure::NoPositions { group: positions.group.clone() });
    }
    let moves = positions.find(names, client).await?.into_iter().map(|(name, from)| Move { name, from, to: None });
    positions.carry_out(moves.collect(), client, output).await
}

impl PositionArguments {
    /// The partitions to change, with the group's position in each of them. Returns an error if the group has
    /// members.
    async fn present(&self, client: &Client) -> Result<Vec<(PartitionName, Option<Offset>)>, Failure> {
        self.refuse_members(client).await?;
        self.want_streams(client).await?;
        let mut all = of_streams(client, &self.streams).await?;
        if let Some(partition) = self.partition {
            all.retain(|name| name.partition == partition);
            let is_there = |stream: &&String| all.iter().any(|name| name.stream == **stream);
            if let Some(stream) = self.streams.iter().find(|stream| !is_there(stream)) {
                let partition = PartitionName { stream: stream.clone(), partition };
                return Err(Failure::NoSuchPartition { partition });
            }
        }
        self.find(all, client).await
    }

    async fn refuse_members(&self, client: &Client) -> Result<(), Failure> {
        match client.describe_group(&self.group).await? {
            Some((group, _)) => Err(Failure::GroupHasMembers { group: group.id, count: group.member_count }),
            None => Ok(()),
        }
    }

    /// Returns an error with the possible streams if the user named none. So a user cannot change the positions in
    /// all streams by mistake.
    async fn want_streams(&self, client: &Client) -> Result<(), Failure> {
        if !self.streams.is_empty() {
            return Ok(());
        }
        let group = &self.group;
        let positions = client.list_group_positions(group).await?;
        let streams: BTreeSet<String> = positions.into_iter().map(|name| name.stream).collect();
        let where_it_is = match streams.is_empty() {
            true => "no positions".to_owned(),
            false => format!("positions in {}", Vec::from_iter(streams).join(", ")),
        };
        Err(Failure::Usage(format!("name streams with --stream: group `{group}` has {where_it_is}")))
    }

    /// The group's position in each of these partitions.
    async fn find(
        &self,
        names: Vec<PartitionName>,
        client: &Client,
    ) -> Result<Vec<(PartitionName, Option<Offset>)>, Failure> {
        let mut present = Vec::new();
        for name in names {
            let from = client.fetch_group_position(&self.group, &name.stream, name.partition).await?;
            present.push((name, from));
        }
        Ok(present)
    }

    /// The offset of the first message after the requested position. A dry run does not resume paused partitions.
    async fn resolve(&self, client: &Client, name: &PartitionName, to: Start) -> Result<Offset, Failure> {
        let end = async || Ok::<_, Failure>(log_of(client, name).await?.high_watermark);
        match to {
            Start::Earliest => Ok(Offset::ZERO),
            Start::Offset(offset) => match log_of(client, name).await?.log_end {
                end if offset > end => Err(Failure::BeyondEnd { partition: name.clone(), offset, end }),
                _ => Ok(offset),
            },
            Start::NewOnly => end().await,
            Start::Latest => Ok(end().await?.previous().unwrap_or_default()),
            Start::Time(_) => {
                let PartitionName { stream, partition } = name;
                let mut subscribe = Subscribe::new(stream.clone()).partition(*partition).start(to).stop(Stop::Latest);
                if !self.dry_run {
                    subscribe = subscribe.resume();
                }
                let first = match client.subscribe(subscribe).await {
                    Ok(mut messages) => messages.next().await.transpose()?,
                    // All messages are older than this time.
                    Err(SubscribeError::NothingToRead { .. }) => None,
                    Err(SubscribeError::Paused(partition)) => return Err(Failure::PausedTimes { partition }),
                    Err(error) => return Err(error.into()),
                };
                match first {
                    Some(first) => Ok(first.offset),
                    None => end().await,
                }
            }
        }
    }

    /// Changes all positions, after the checks have passed for every one of them.
    async fn carry_out(&self, moves: Vec<Move>, client: &Client, output: &mut Output) -> Result<(), Failure> {
        for Move { name: PartitionName { stream, partition }, to, .. } in moves.iter().filter(|_| !self.dry_run) {
            match to {
                Some(to) => client.set_group_position(&self.group, stream, *partition, *to).await?,
                None => client.delete_group_position(&self.group, stream, *partition).await?,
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
