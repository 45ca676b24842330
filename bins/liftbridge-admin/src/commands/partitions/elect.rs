//! `partitions elect`: chooses a leader if no replica is left that has every committed message.

use liftbridge_client::{Client, PartitionId};
use serde::Serialize;

use crate::confirmation::ConfirmationArguments;
use crate::failure::Failure;
use crate::output::Output;
use crate::values;

#[derive(Debug, clap::Args)]
pub(crate) struct ElectArguments {
    /// Name of the stream.
    stream: String,
    /// Number of the partition.
    #[arg(value_parser = values::partition)]
    partition: PartitionId,
    /// Id of the server, which must keep a replica of it. `liftbridge-admin log stats`, run on each server, shows
    /// which has most messages.
    server: String,
    #[command(flatten)]
    confirmation: ConfirmationArguments,
}

#[derive(Debug, Serialize)]
struct ElectedView<'a> {
    stream: &'a str,
    partition: u32,
    leader: Option<String>,
}

pub(super) async fn run(arguments: &ElectArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let ElectArguments { stream, partition, server, confirmation } = arguments;
    confirmation.confirm(&format!(
        "have `{server}` lead partition {partition} of stream `{stream}` and lose every committed message that it lacks"
    ))?;
    let leader = client.elect_leader(stream, *partition, Some(server.as_str())).await?;
    let elected = ElectedView { stream, partition: partition.get(), leader };
    output.result(&elected, || match &elected.leader {
        Some(leader) => format!("elected: `{leader}` leads partition {partition} of stream `{stream}`"),
        None => format!("elected, and gone again: partition {partition} of stream `{stream}` has no leader"),
    })
}
