//! `partitions`: commands for single partitions.

mod assign;
mod discard;
mod elect;
mod explain;
mod prefer;
mod producers;

use clap::Subcommand;
use liftbridge_client::{Client, Offset, PartitionId, PartitionInfoError, PartitionName, RouteError};

use crate::confirmation::optional_yes;
use crate::failure::Failure;
use crate::output::Output;
pub(super) use explain::explain_one;
pub(super) use producers::ids_text;

#[derive(Debug, Subcommand)]
pub(crate) enum PartitionsCommand {
    /// Show why a partition commits messages, or why not.
    Explain(explain::ExplainArguments),
    /// List the idempotent producers of a partition, and count its message ids.
    Producers(producers::ProducersArguments),
    /// Move a partition to other servers. The old ones leave once the new ones have every message.
    #[command(arg = optional_yes())]
    Assign(assign::AssignArguments),
    /// Have a server lead a partition: within seconds if it is in sync, and from now on whenever it is.
    #[command(arg = optional_yes())]
    Prefer(prefer::PreferArguments),
    /// Have a server lead a partition without a leader. Committed messages that this server lacks are lost.
    Elect(elect::ElectArguments),
    /// Delete the messages that a server keeps although the leader lacks them, as after a forced election.
    Discard(discard::DiscardArguments),
}

pub(crate) async fn run(command: &PartitionsCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    match command {
        PartitionsCommand::Explain(arguments) => explain::run(arguments, client, output).await,
        PartitionsCommand::Producers(arguments) => producers::run(arguments, client, output).await,
        PartitionsCommand::Assign(arguments) => assign::run(arguments, client, output).await,
        PartitionsCommand::Prefer(arguments) => prefer::run(arguments, client, output).await,
        PartitionsCommand::Discard(arguments) => discard::run(arguments, client, output).await,
        PartitionsCommand::Elect(arguments) => elect::run(arguments, client, output).await,
    }
}

/// Every partition of these streams.
pub(super) async fn of_streams(client: &Client, streams: &[String]) -> Result<Vec<PartitionName>, Failure> {
    let names: Vec<&str> = streams.iter().map(String::as_str).collect();
    let metadata = client.fetch_metadata(&names).await?;
    if let Some(missing) = names.iter().find(|name| metadata.streams.iter().all(|stream| stream.name != **name)) {
        return Err(Failure::NoSuchStream { name: (*missing).to_owned() });
    }
    let of_stream = |stream: &liftbridge_client::StreamInfo| {
        let stream_name = stream.name.clone();
        let numbers = stream.partitions.iter().map(|partition| partition.id);
        numbers.map(move |partition| PartitionName { stream: stream_name.clone(), partition }).collect::<Vec<_>>()
    };
    Ok(metadata.streams.iter().flat_map(of_stream).collect())
}

/// The numbers of a stream's partitions.
pub(super) async fn of_stream(client: &Client, stream: &str) -> Result<Vec<PartitionId>, Failure> {
    let metadata = client.fetch_metadata(&[stream]).await?;
    match metadata.streams.iter().find(|info| info.name == stream) {
        Some(info) => Ok(info.partitions.iter().map(|partition| partition.id).collect()),
        None => Err(Failure::NoSuchStream { name: stream.to_owned() }),
    }
}

/// The offset after the newest message that readers get.
pub(super) async fn readable_end(client: &Client, stream: &str, partition: PartitionId) -> Result<Offset, Failure> {
    match client.fetch_partition_metadata(stream, partition).await {
        Ok(info) => Ok(info.high_watermark),
        // A paused partition has no leader, but every broker that keeps it knows its high watermark.
        Err(error @ (PartitionInfoError::NotLeader(_) | PartitionInfoError::Route(RouteError::NoLeader(_)))) => {
            let metadata = client.fetch_metadata(&[stream]).await?;
            let info = metadata.streams.first().and_then(|stream| stream.partition(partition));
            match info.filter(|info| info.paused) {
                Some(info) => Ok(info.high_watermark),
                None => Err(why_unread(client, stream, partition).await.unwrap_or_else(|| error.into())),
            }
        }
        Err(error) => Err(error.into()),
    }
}

/// The reason why a partition that is not paused has no leader to read from. `None` if no server reports one.
async fn why_unread(client: &Client, stream: &str, partition: PartitionId) -> Option<Failure> {
    let explained = client.explain_partition(stream, partition).await.ok()?;
    let unanswered = explained.leader_failure.map(|failure| format!("its leader does not answer: {failure}"));
    let reason = unanswered.or_else(|| explained.waits_for.into_iter().next())?;
    Some(Failure::NotLed { partition: PartitionName { stream: stream.to_owned(), partition }, reason })
}
