//! `groups`: consumer groups and their positions.

mod describe;
mod lag;
mod list;
mod seek;

use std::collections::BTreeSet;

use clap::Subcommand;
use liftbridge_client::{Client, ExplainedLog, KafkaGroupInfo, PartitionName};

use crate::failure::Failure;
use crate::output::Output;

#[derive(Debug, Subcommand)]
pub(crate) enum GroupsCommand {
    /// List the groups that have members or positions, those of Kafka's clients included.
    List,
    /// Show the members of a group and the partitions that each reads.
    Describe(describe::DescribeArguments),
    /// Show how much a group has still to process.
    Lag(lag::LagArguments),
    /// Have a group without members go on somewhere else.
    Seek(seek::SeekArguments),
    /// Forget how far a group without members has come.
    Delete(seek::DeleteArguments),
}

pub(crate) async fn run(command: &GroupsCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    match command {
        GroupsCommand::List => list::run(client, output).await,
        GroupsCommand::Describe(arguments) => describe::run(arguments, client, output).await,
        GroupsCommand::Lag(arguments) => lag::run(arguments, client, output).await,
        GroupsCommand::Seek(arguments) => seek::run(arguments, client, output).await,
        GroupsCommand::Delete(arguments) => seek::delete(arguments, client, output).await,
    }
}

/// Names a group of either protocol.
#[derive(Debug, clap::Args)]
struct GroupArguments {
    /// The group.
    group: String,
    /// Show the group of Kafka's clients, even if another group has the same name.
    #[arg(long)]
    kafka: bool,
}

impl GroupArguments {
    /// The Kafka group, if that is the one that is meant.
    async fn kafka_group(&self, client: &Client) -> Result<Option<KafkaGroupInfo>, Failure> {
        let Self { group, kafka } = self;
        if !kafka
            && (client.describe_group(group).await?.is_some() || !client.list_group_positions(group).await?.is_empty())
        {
            return Ok(None);
        }
        match client.describe_kafka_group(group).await? {
            None if *kafka => Err(Failure::NoSuchGroup { group: group.clone() }),
            found => Ok(found),
        }
    }
}

/// The existing streams in which a group has positions.
async fn streams_with_positions(client: &Client, group: &str) -> Result<BTreeSet<String>, Failure> {
    let positions = client.list_group_positions(group).await?;
    let mut streams: BTreeSet<String> = positions.into_iter().map(|name| name.stream).collect();
    let names: Vec<&str> = streams.iter().map(String::as_str).collect();
    // An empty list of names would ask for all streams.
    if !names.is_empty() {
        let there = client.fetch_metadata(&names).await?.streams;
        streams.retain(|name| there.iter().any(|stream| stream.name == *name));
    }
    Ok(streams)
}

/// The start and the end of a partition's log. Reading them does not resume a paused partition.
async fn log_of(client: &Client, name: &PartitionName) -> Result<ExplainedLog, Failure> {
    let explained = client.explain_partition(&name.stream, name.partition).await?;
    if let Some(failure) = explained.leader_failure {
        return Err(failure.into());
    }
    explained.log.ok_or_else(|| Failure::NoLeader { partition: name.clone() })
}
