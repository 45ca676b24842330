//! `cluster drain`: moves all partitions away from a server.

use liftbridge_client::{Client, ReplicaChange, TroubledPage};

use crate::commands::replica_moves::{self, MoveArguments};
use crate::failure::Failure;
use crate::output::Output;

#[derive(Debug, clap::Args)]
pub(crate) struct DrainArguments {
    /// Id of the server.
    id: String,
    /// Let it be given partitions again; `cluster rebalance` does that.
    #[arg(long)]
    undo: bool,
    #[command(flatten)]
    moves: MoveArguments,
}

pub(super) async fn run(arguments: &DrainArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let server = arguments.id.clone();
    let change = if arguments.undo { ReplicaChange::Undrain { server } } else { ReplicaChange::Drain { server } };
    replica_moves::run(change, &arguments.moves, client, output).await?;
    if arguments.undo {
        return Ok(());
    }
    let status = client.cluster_status(TroubledPage { skipped: 0, max: 1 }).await?;
    let drained = status.members.iter().find(|member| member.id == arguments.id && member.drained);
    match drained.map_or(0, |member| member.partitions_hosted) {
        0 => Ok(()),
        partitions => Err(Failure::NotDrained { server: arguments.id.clone(), partitions }),
    }
}
