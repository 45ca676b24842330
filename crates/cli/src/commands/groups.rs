//! `groups`: consumer groups and their positions.

mod describe;
mod lag;
mod list;
mod older_clusters;
mod seek;

use std::collections::BTreeSet;
use std::time::Duration;

use clap::Subcommand;
use liftbridge_client::{Client, KafkaGroupInfo};

use crate::confirmation::optional_yes;
use crate::failure::Failure;
use crate::output::{Output, note, printable};
use crate::row_limit::RowLimit;

/// How long a command about one of Liftbridge's groups looks for a Kafka group of the same name.
const NAMESAKE_TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Subcommand)]
pub(crate) enum GroupsCommand {
    /// List the groups that have members or positions, those of Kafka's clients included.
    List(RowLimit),
    /// Show the members of a group and the partitions that each reads.
    Describe(describe::DescribeArguments),
    /// Show how much a group has still to process.
    Lag(lag::LagArguments),
    /// Have a group without members go on somewhere else.
    #[command(arg = optional_yes())]
    Seek(seek::SeekArguments),
    /// Forget how far a group without members has come.
    #[command(arg = optional_yes())]
    Delete(seek::DeleteArguments),
}

pub(crate) async fn run(command: &GroupsCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    match command {
        GroupsCommand::List(limit) => list::run(*limit, client, output).await,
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
    /// The group of Kafka's clients. Needed if Liftbridge's clients have a group of the same name, or to create one.
    #[arg(long)]
    kafka: bool,
}

/// The group that a command is about.
enum ResolvedGroup {
    /// One of Liftbridge's groups. It may not exist.
    Own,
    /// A group of Kafka's clients. `None` if it does not exist.
    Kafka(Option<KafkaGroupInfo>),
}

impl GroupArguments {
    /// Without `--kafka`, a name means Kafka's group only if Liftbridge's clients have none. If that is not known, this
    /// fails, so that no command creates a second group of the name.
    async fn resolve(&self, client: &Client) -> Result<ResolvedGroup, Failure> {
        let Self { group, kafka } = self;
        if *kafka {
            return Ok(ResolvedGroup::Kafka(client.describe_kafka_group(group).await?));
        }
        if client.describe_group(group).await?.is_none() && client.list_group_positions(group).await?.is_empty() {
            return Ok(client
                .describe_kafka_group(group)
                .await?
                .map_or(ResolvedGroup::Own, |it| ResolvedGroup::Kafka(Some(it))));
        }
        if let Ok(Ok(Some(_))) = tokio::time::timeout(NAMESAKE_TIMEOUT, client.describe_kafka_group(group)).await {
            note!(
                "note: this is Liftbridge's group `{}`. Kafka's clients have one too: choose it with --kafka",
                printable(group)
            );
        }
        Ok(ResolvedGroup::Own)
    }

    /// The Kafka group, if that is the one that is meant.
    async fn kafka_group(&self, client: &Client) -> Result<Option<KafkaGroupInfo>, Failure> {
        match self.resolve(client).await? {
            ResolvedGroup::Own => Ok(None),
            ResolvedGroup::Kafka(None) => Err(Failure::NoSuchGroup { group: self.group.clone() }),
            ResolvedGroup::Kafka(found) => Ok(found),
        }
    }
}

/// Those of the streams that exist.
async fn existing(client: &Client, mut streams: BTreeSet<String>) -> Result<BTreeSet<String>, Failure> {
    let names: Vec<&str> = streams.iter().map(String::as_str).collect();
    // An empty list of names would ask for all streams.
    if !names.is_empty() {
        let there = client.fetch_metadata(&names).await?.streams;
        streams.retain(|name| there.iter().any(|stream| stream.name == *name));
    }
    Ok(streams)
}
