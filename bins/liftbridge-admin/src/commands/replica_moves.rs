//! The part that all commands share that move partitions to other servers.

use std::time::Duration;

use liftbridge_client::{Client, ReplicaChange, ReplicaMove, TroubledPage};
use serde::Serialize;

use crate::failure::Failure;
use crate::output::{Output, note, table};

/// How often the command checks whether every partition has moved.
const LOOK_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Args)]
pub(crate) struct MoveArguments {
    /// Show what would move, and change nothing.
    #[arg(long)]
    dry_run: bool,
    /// Return when no partition of the cluster is moving any more. It goes on all the same when this is interrupted.
    #[arg(long, conflicts_with = "dry_run")]
    wait: bool,
}

#[derive(Debug, Serialize)]
struct MovesView {
    dry_run: bool,
    moves: Vec<MoveView>,
}

#[derive(Debug, Serialize)]
struct MoveView {
    stream: String,
    partition: u32,
    from: Vec<String>,
    to: Vec<String>,
}

pub(crate) async fn run(
    change: ReplicaChange,
    arguments: &MoveArguments,
    client: &Client,
    output: &mut Output,
) -> Result<(), Failure> {
    let moves = client.move_replicas(change, arguments.dry_run).await?;
    let moves = MovesView { dry_run: arguments.dry_run, moves: moves.into_iter().map(MoveView::from).collect() };
    output.result(&moves, || moves.text())?;
    if arguments.wait {
        until_moved(client).await?;
    }
    Ok(())
}

async fn until_moved(client: &Client) -> Result<(), Failure> {
    let mut moving_before = None;
    loop {
        let moving = client.cluster_status(TroubledPage { skipped: 0, max: 1 }).await?.counts.moving;
        if moving == 0 {
            return Ok(());
        }
        if moving_before.replace(moving) != Some(moving) {
            note!("{moving} partitions are moving");
        }
        tokio::time::sleep(LOOK_INTERVAL).await;
    }
}

impl MovesView {
    fn text(&self) -> String {
        if self.moves.is_empty() {
            return "nothing to move".to_owned();
        }
        let rows = self.moves.iter().map(|moved| {
            vec![moved.stream.clone(), moved.partition.to_string(), moved.from.join(","), moved.to.join(",")]
        });
        let (count, table) = (self.moves.len(), table(&["STREAM", "PARTITION", "FROM", "TO"], rows));
        match self.dry_run {
            true => format!("{table}\n\n{count} partitions would move"),
            false => {
                format!("{table}\n\n{count} partitions move: `liftbridge-admin cluster status` shows how many still do")
            }
        }
    }
}

impl From<ReplicaMove> for MoveView {
    fn from(moved: ReplicaMove) -> Self {
        Self { stream: moved.stream, partition: moved.partition.get(), from: moved.from, to: moved.to }
    }
}
