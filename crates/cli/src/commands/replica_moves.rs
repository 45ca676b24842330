//! The part that all commands share that move partitions to other servers.

mod goal;
mod throttle;
pub(crate) mod view;
mod wait;

use liftbridge_client::{Client, ReplicaChange};

use crate::failure::Failure;
use crate::output::Output;
pub(crate) use goal::Goal;
pub(crate) use throttle::ThrottleArguments;
use view::{Outcome, PlanView};
use wait::Snapshot;
pub(crate) use wait::wait_for;

#[derive(Debug, clap::Args)]
pub(crate) struct MoveArguments {
    /// Show what would move, with its size and reason, and change nothing.
    #[arg(long, conflicts_with = "throttle")]
    pub(crate) dry_run: bool,
    /// Return when the moves are done, and the new replicas are in sync. Fail if the moves end without reaching their
    /// goal. They go on when this is interrupted.
    #[arg(long, conflicts_with = "dry_run")]
    wait: bool,
    #[command(flatten)]
    throttle: ThrottleArguments,
}

pub(crate) async fn run(
    change: ReplicaChange,
    arguments: &MoveArguments,
    client: &Client,
    output: &mut Output,
) -> Result<(), Failure> {
    let goal = Goal::of(&change);
    let outcome = match (&goal, arguments.dry_run) {
        (Goal::Undrain, true) => Outcome::WouldBeCancelled,
        (Goal::Undrain, false) => Outcome::Cancelled,
        (_, true) => Outcome::WouldMove,
        (_, false) => Outcome::Started,
    };
    let plan = match arguments.dry_run {
        true => client.preview_moves(change).await?,
        false => arguments.throttle.limit(client, client.start_moves(change)).await?,
    };
    let mut view = PlanView::of(&plan, outcome);
    if view.count() == 0 && goal != Goal::Undrain {
        // A user who may move the replicas of one stream need not have the right to see the cluster.
        view.under_way = Snapshot::take(client).await.ok().map(|snapshot| snapshot.under_way_count(&goal));
    }
    output.result(&view, || view.text())?;
    match &goal {
        Goal::Undrain if arguments.wait => wait_for(&goal, Vec::new(), client).await,
        Goal::Balance if arguments.wait && plan.unlisted_count > 0 => {
            wait_for(&goal, plan.moves, client).await?;
            check_balanced(client).await
        }
        _ if arguments.wait => wait_for(&goal, plan.moves, client).await,
        Goal::Drain { server } if !arguments.dry_run => Snapshot::take(client).await?.check_nothing_stays(server),
        _ => Ok(()),
    }
}

/// Only a new plan tells what has become of moves that the server has not named.
async fn check_balanced(client: &Client) -> Result<(), Failure> {
    match PlanView::of(&client.preview_moves(ReplicaChange::Rebalance).await?, Outcome::WouldMove).count() {
        0 => Ok(()),
        count => Err(Failure::GoalMissed { reason: format!("another rebalance would move {count} partitions") }),
    }
}
