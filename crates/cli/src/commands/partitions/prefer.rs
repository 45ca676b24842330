//! `partitions prefer`: chooses the server that leads a partition.

use liftbridge_client::{Client, PartitionId};
use serde::Serialize;

use crate::failure::Failure;
use crate::output::Output;
use crate::values;

#[derive(Debug, clap::Args)]
pub(crate) struct PreferArguments {
    /// Name of the stream.
    stream: String,
    /// Number of the partition.
    #[arg(value_parser = values::partition)]
    partition: PartitionId,
    /// Id of the server, which must keep a replica of it.
    server: String,
}

#[derive(Debug, Serialize)]
struct PreferredView<'a> {
    stream: &'a str,
    partition: u32,
    preferred: &'a str,
}

pub(super) async fn run(arguments: &PreferArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let PreferArguments { stream, partition, server } = arguments;
    client.prefer_leader(stream, *partition, server).await?;
    let preferred = PreferredView { stream, partition: partition.get(), preferred: server };
    output.result(&preferred, || {
        format!("preferred: `{server}` leads partition {partition} of stream `{stream}` whenever it is in sync")
    })
}
