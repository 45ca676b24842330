//! `cluster drain`: moves all partitions away from a server.

use liftbridge_client::{Client, ReplicaChange};

use crate::commands::replica_moves::{self, MoveArguments};
use crate::failure::Failure;
use crate::output::{Output, note};

#[derive(Debug, clap::Args)]
pub(crate) struct DrainArguments {
    /// Id of the server.
    id: String,
    /// Cancel the moves of its drain, and let it be given partitions again.
    #[arg(long)]
    undo: bool,
    #[command(flatten)]
    moves: MoveArguments,
}

pub(super) async fn run(arguments: &DrainArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let server = arguments.id.clone();
    let change = if arguments.undo { ReplicaChange::Undrain { server } } else { ReplicaChange::Drain { server } };
    replica_moves::run(change, &arguments.moves, client, output).await?;
    if arguments.undo && !arguments.moves.dry_run {
        note!("note: `{}` can be given partitions again", arguments.id);
    }
    Ok(())
}
