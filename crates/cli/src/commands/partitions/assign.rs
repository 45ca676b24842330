//! `partitions assign`: chooses the servers that keep a partition.

use liftbridge_client::{Client, PartitionId, ReplicaChange};

use crate::commands::replica_moves::{self, MoveArguments};
use crate::failure::Failure;
use crate::output::Output;
use crate::values;

#[derive(Debug, clap::Args)]
pub(crate) struct AssignArguments {
    /// Name of the stream.
    stream: String,
    /// Number of the partition.
    #[arg(value_parser = values::partition)]
    partition: PartitionId,
    /// Ids of the servers, as many as the stream has replicas; the first is to lead.
    #[arg(required = true, value_name = "SERVER", value_delimiter = ',')]
    servers: Vec<String>,
    #[command(flatten)]
    moves: MoveArguments,
}

pub(super) async fn run(arguments: &AssignArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let AssignArguments { stream, partition, servers, moves } = arguments;
    let change = ReplicaChange::Partition { stream: stream.clone(), partition: *partition, servers: servers.clone() };
    replica_moves::run(change, moves, client, output).await
}
