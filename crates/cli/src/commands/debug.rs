//! `debug`: log levels, and the bundle for a report.

mod bundle;

use std::time::Duration;

use clap::Subcommand;
use futures_util::future::join_all;
use liftbridge_client::Client;
use liftbridge_types::readable_duration;

use super::servers;
use crate::failure::Failure;
use crate::output::Output;
use crate::values;

#[derive(Debug, Subcommand)]
pub(crate) enum DebugCommand {
    /// Change log levels for a while. The change ends by itself.
    Level(LevelArguments),
    /// Write the settings, metrics, logs and state of all servers into one archive.
    ///
    /// It has no messages and no secrets. It has the names of streams, groups, users and hosts.
    Bundle(bundle::BundleArguments),
}

#[derive(Debug, clap::Args)]
pub(crate) struct LevelArguments {
    /// A level for everything (debug, info, warn, error), or PART=LEVEL. The parts are api, broker, commitlog, gate,
    /// kafka, nats, partition and raft.
    #[arg(value_name = "[PART=]LEVEL", required_unless_present = "reset")]
    levels: Vec<String>,
    /// For how long, at most 24h.
    #[arg(long = "for", value_name = "DURATION", default_value = "10m", value_parser = values::duration)]
    time: Duration,
    /// Go back to the configured levels now.
    #[arg(long, conflicts_with = "levels")]
    reset: bool,
    /// Only on this server. Default: on all.
    #[arg(long, value_name = "ID")]
    server: Option<String>,
}

pub(super) async fn run(command: &DebugCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    match command {
        DebugCommand::Level(arguments) => level(arguments, client, output).await,
        DebugCommand::Bundle(arguments) => bundle::run(arguments, client, output).await,
    }
}

async fn level(arguments: &LevelArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let LevelArguments { levels, time, reset, server } = arguments;
    let members = servers::chosen(client, server.as_deref()).await?;
    let outcomes =
        join_all(members.iter().map(async |member| client.server(member).set_log_levels(levels, *time).await)).await;
    let changed: Vec<&str> =
        members.iter().zip(&outcomes).filter(|(_, it)| it.is_ok()).map(|(it, _)| it.id.as_str()).collect();
    if !changed.is_empty() {
        let what = if *reset {
            "the configured levels".to_owned()
        } else {
            format!("{} for {}", levels.join(" "), readable_duration(*time))
        };
        output.result(&changed, || format!("{what} on {}", changed.join(", ")))?;
    }
    Ok(outcomes.into_iter().collect::<Result<(), _>>()?)
}
