//! `partitions discard`: gives up the messages that a server keeps although their partition's leader lacks them.

use liftbridge_client::{Client, PartitionId};
use serde::Serialize;

use crate::confirmation::ConfirmationArguments;
use crate::failure::Failure;
use crate::output::Output;
use crate::values;

#[derive(Debug, clap::Args)]
pub(crate) struct DiscardArguments {
    /// Name of the stream.
    stream: String,
    /// Number of the partition.
    #[arg(value_parser = values::partition)]
    partition: PartitionId,
    /// Id of the server that keeps the messages. `cluster health` names it, and the command that saves them.
    server: String,
    #[command(flatten)]
    confirmation: ConfirmationArguments,
}

#[derive(Debug, Serialize)]
struct DiscardedView<'a> {
    stream: &'a str,
    partition: u32,
    server: &'a str,
    copies: u32,
}

pub(super) async fn run(arguments: &DiscardArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let DiscardArguments { stream, partition, server, confirmation } = arguments;
    confirmation.confirm(&format!(
        "delete for good the messages of partition {partition} of stream `{stream}` that `{server}` has and the leader \
         lacks"
    ))?;
    let copies = client.discard_copies(stream, *partition, server).await?;
    let discarded = DiscardedView { stream, partition: partition.get(), server, copies };
    output.result(&discarded, || {
        format!("discarded: `{server}` has no messages of partition {partition} of `{stream}` that the leader lacks")
    })
}
