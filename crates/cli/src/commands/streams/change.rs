//! `streams alter`, `streams delete`, `streams pause` and `streams set-readonly`.

use clap::builder::{PossibleValuesParser, TypedValueParser};
use liftbridge_client::{
    Client, LogPosition, PartitionId, Partitions, ReplicaChange, SchemaSettings, SettingDefinition,
};
use serde::Serialize;

use super::checks::warn_of_refusals;
use super::name::StreamNameArguments;
use super::settings::SettingArguments;
use crate::commands::replica_moves::ThrottleArguments;
use crate::confirmation::TerminalConfirmationArguments;
use crate::failure::{self, Failure};
use crate::jobs_at_stake::{JobsAtStake, Scope};
use crate::output::Output;
use crate::values;

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("throttled").arg("throttle").requires("replication_factor"))]
pub(crate) struct AlterArguments {
    #[command(flatten)]
    name: StreamNameArguments,
    #[command(flatten)]
    settings: SettingArguments,
    /// Go by the servers' configuration again in these settings; repeat it, or separate them by commas.
    #[arg(long, value_name = "SETTING", value_delimiter = ',')]
    #[arg(value_parser = PossibleValuesParser::new(SettingDefinition::all().map(|it| it.name))
        .try_map(|name| SettingDefinition::named(&name)))]
    unset: Vec<&'static SettingDefinition>,
    /// Set the number of replicas of each partition. Surplus replicas are removed once the others have caught up.
    #[arg(long, value_name = "NUMBER")]
    replication_factor: Option<u32>,
    #[command(flatten)]
    throttle: ThrottleArguments,
    /// Add partitions, so that the stream has this many. Later messages with a key may go to another partition than
    /// earlier ones with the same key.
    #[arg(long, value_name = "NUMBER")]
    partitions: Option<u32>,
    /// Decode all messages with this cluster's registry, also those that a link has copied from a cluster with another
    /// one. While that link still copies, give the flag to `links mirror` or `links merge` instead.
    #[arg(long)]
    same_schema_ids: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DeleteArguments {
    #[command(flatten)]
    name: StreamNameArguments,
    #[command(flatten)]
    confirmation: TerminalConfirmationArguments,
}

#[derive(Debug, clap::Args)]
pub(crate) struct PauseArguments {
    #[command(flatten)]
    name: StreamNameArguments,
    #[command(flatten)]
    partitions: PartitionArguments,
    /// A publish to one of them wakes all, not only that one.
    #[arg(long)]
    resume_all: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct SetReadonlyArguments {
    #[command(flatten)]
    name: StreamNameArguments,
    #[command(flatten)]
    partitions: PartitionArguments,
    /// Make them writable again.
    #[arg(long)]
    off: bool,
}

#[derive(Debug, clap::Args)]
struct PartitionArguments {
    /// Only these partitions; repeat it, or separate them by commas. Default: all.
    #[arg(long = "partition", visible_alias = "partitions", value_name = "NUMBER")]
    #[arg(value_parser = values::partition, value_delimiter = ',')]
    numbers: Vec<PartitionId>,
}

#[derive(Debug, Serialize)]
struct ChangedView<'a> {
    stream: &'a str,
    change: &'static str,
}

pub(super) async fn alter(arguments: AlterArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let mut settings = arguments.settings.check()?;
    for setting in arguments.unset {
        settings.changes.reset(setting);
    }
    if arguments.same_schema_ids {
        settings.changes.set.topic_configs.set(SchemaSettings::OTHER_REGISTRIES, "");
    }
    if settings.changes.is_empty() && arguments.replication_factor.is_none() && arguments.partitions.is_none() {
        return Err(Failure::Usage("name a setting to change, see `streams alter --help`".to_owned()));
    }
    let jobs = JobsAtStake::new(client);
    jobs.of_settings(arguments.name.get(), &settings.changes).await;
    if arguments.partitions.is_some() {
        jobs.of_new_partitions(arguments.name.get()).await;
    }

    let has_checks = settings.has_checks();
    // First, so that an older server changes nothing.
    if let Some(configs) = settings.take_configs() {
        client.alter_stream_checks(arguments.name.get(), configs).await?;
    }
    if has_checks {
        warn_of_refusals(client, arguments.name.get()).await;
    }
    if let Some(factor) = arguments.replication_factor {
        let change = ReplicaChange::ReplicationFactor { stream: arguments.name.get().to_owned(), factor };
        arguments.throttle.limit(client, client.start_moves(change)).await?;
    }
    if let Some(partitions) = arguments.partitions {
        client.add_partitions(arguments.name.get(), partitions).await?;
    }
    if !settings.changes.is_empty() {
        client.alter_stream(arguments.name.get(), settings.changes.set, &settings.changes.unset).await?;
    }
    report(arguments.name.get(), "altered", output)
}

pub(super) async fn delete(arguments: DeleteArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let name = arguments.name.get();
    JobsAtStake::new(client).of_removal(Scope::of_stream(name), LogPosition::End).await;
    warn_of_tables_behind(client, name).await;
    arguments.confirmation.confirm(&format!("delete stream `{name}` and every message in it"))?;
    client.delete_stream(name).await?;
    report(name, "deleted", output)
}

/// No failure stops the deletion. Older servers have no tables.
async fn warn_of_tables_behind(client: &Client, stream: &str) {
    for table in client.list_tables().await.unwrap_or_default() {
        if let Some(lag @ 1..) = table.lag.filter(|_| table.stream == stream) {
            failure::warn(&format!("the table `{}` still lacks {lag} of the messages in `{stream}`", table.name));
        }
    }
}

pub(super) async fn pause(arguments: PauseArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    client.pause_stream(arguments.name.get(), &arguments.partitions.into(), arguments.resume_all).await?;
    report(arguments.name.get(), "paused", output)
}

pub(super) async fn set_readonly(
    arguments: SetReadonlyArguments,
    client: &Client,
    output: &mut Output,
) -> Result<(), Failure> {
    client.set_stream_readonly(arguments.name.get(), &arguments.partitions.into(), !arguments.off).await?;
    report(arguments.name.get(), if arguments.off { "made writable" } else { "made read-only" }, output)
}

fn report(stream: &str, change: &'static str, output: &mut Output) -> Result<(), Failure> {
    output.result(&ChangedView { stream, change }, || format!("{change}: stream `{stream}`"))
}

impl From<PartitionArguments> for Partitions {
    fn from(given: PartitionArguments) -> Self {
        if given.numbers.is_empty() { Self::All } else { Self::Only(given.numbers) }
    }
}
