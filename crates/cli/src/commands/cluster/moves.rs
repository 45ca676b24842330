//! `cluster moves`: watches, limits and cancels the moves of replicas.

use clap::Subcommand;
use liftbridge_client::{BalancingChange, Client, MoveProgress, MoveSelection, MovesReport, PartitionId};
use serde::Serialize;

use super::balancing::{self, SettingsView};
use crate::commands::replica_moves::view::{
    MoveView, Outcome, PlanView, limit_text, progress_text, size_text, time_text, whole_seconds,
};
use crate::commands::replica_moves::{Goal, wait_for};
use crate::confirmation::optional_yes;
use crate::failure::Failure;
use crate::output::{Output, note, table};
use crate::values;

#[derive(Debug, Subcommand)]
pub(crate) enum MovesCommand {
    /// Show the running and queued moves, with their bytes, the time that is left, and what each waits for.
    List,
    /// Return when all moves are done. Fail if one ends without reaching its goal.
    Wait,
    /// Limit all present and future moves. Without arguments, show the limits.
    Limit {
        /// The bytes per second that each server sends and receives for moves, such as 50MiB. `none` or 0: no limit.
        #[arg(value_parser = values::rate_limit)]
        rate: Option<u64>,
        /// The most running moves in which one server takes part. Further moves are queued.
        #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..))]
        per_server: Option<u32>,
    },
    /// End moves, so that the old replicas stay. Moves that change the number of replicas go on.
    #[command(arg = optional_yes())]
    Cancel(CancelArguments),
}

#[derive(Debug, clap::Args)]
pub(crate) struct CancelArguments {
    /// The moves of this stream.
    #[arg(required_unless_present = "all")]
    stream: Option<String>,
    /// Only the move of this partition.
    #[arg(value_parser = values::partition)]
    partition: Option<PartitionId>,
    /// The moves of all streams.
    #[arg(long, conflicts_with = "stream")]
    all: bool,
}

#[derive(Debug, Serialize)]
struct ListView {
    moves: Vec<ProgressView>,
    running: u64,
    queued: u64,
    bytes_left: Option<u64>,
    bytes_per_second: Option<u64>,
    seconds_left: Option<u64>,
    balancing: SettingsView,
}

#[derive(Debug, Serialize)]
struct ProgressView {
    #[serde(flatten)]
    plan: MoveView,
    stage: &'static str,
    bytes_copied: Option<u64>,
    seconds_left: Option<u64>,
    waits_for: String,
}

pub(super) async fn run(command: &MovesCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    match command {
        MovesCommand::List => list(client, output).await,
        MovesCommand::Wait => {
            wait_for(&Goal::AllMoves, Vec::new(), client).await?;
            output.result(&serde_json::json!({ "running": 0, "queued": 0 }), || "all moves are done".to_owned())
        }
        MovesCommand::Limit { rate: None, per_server: None } => balancing::show_status(client, output).await,
        MovesCommand::Limit { rate, per_server } => {
            let mut change = BalancingChange::default();
            change.bytes_per_second = *rate;
            change.moves_per_server = *per_server;
            balancing::set(change, client, output).await
        }
        MovesCommand::Cancel(arguments) => cancel(arguments, client, output).await,
    }
}

async fn list(client: &Client, output: &mut Output) -> Result<(), Failure> {
    let report = client.list_moves().await?;
    let view = ListView {
        moves: report.moves.iter().map(ProgressView::of).collect(),
        running: report.running_count,
        queued: report.queued_count,
        bytes_left: report.bytes_left,
        bytes_per_second: report.bytes_per_second,
        seconds_left: report.time_left.filter(|_| report.running_count > 0).map(whole_seconds),
        balancing: SettingsView::of(report.settings),
    };
    output.result(&view, || list_text(&view.moves, &report))
}

fn list_text(listed: &[ProgressView], report: &MovesReport) -> String {
    let count = report.running_count.saturating_add(report.queued_count);
    let mut lines = Vec::new();
    if !listed.is_empty() {
        let header = [&MoveView::HEADER[..], &["COPIED", "TIME LEFT", "STAGE", "WAITS FOR"]].concat();
        lines.push(table(&header, listed.iter().map(ProgressView::cells)) + "\n");
    }
    let unlisted = count.saturating_sub(listed.len() as u64);
    lines.extend((unlisted > 0).then(|| format!("{unlisted} moves are not listed")));
    lines.push(if count == 0 { "no move is running or queued".to_owned() } else { progress_text(report) });
    lines.push(format!("rate limit: {}", limit_text(report.settings.bytes_per_second)));
    lines.join("\n")
}

async fn cancel(arguments: &CancelArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let selection = match (arguments.stream.clone(), arguments.partition) {
        (None, _) => MoveSelection::All,
        (Some(stream), None) => MoveSelection::Stream { stream },
        (Some(stream), Some(partition)) => MoveSelection::Partition { stream, partition },
    };
    let cancelled = client.cancel_moves(selection).await?;
    let view = PlanView::of(&cancelled, Outcome::Cancelled);
    output.result(&view, || view.text())?;
    // The rest is advice, which a user without the right to see the cluster does not get.
    let Ok(report) = client.list_moves().await else { return Ok(()) };
    for server in report.drains.iter().map(|drain| &drain.server) {
        if cancelled.unlisted_count > 0 || cancelled.moves.iter().any(|it| it.replicas.from.contains(server)) {
            note!("note: `{server}` stays drained until `liftbridge-admin cluster drain {server} --undo`");
        }
    }
    let is_selected = |it: &&MoveProgress| {
        arguments.stream.as_ref().is_none_or(|stream| *stream == it.plan.replicas.stream)
            && arguments.partition.is_none_or(|partition| partition == it.plan.replicas.partition)
    };
    if report.moves.iter().filter(is_selected).any(|it| it.plan.replicas.from.len() != it.plan.replicas.to.len()) {
        note!("note: moves that change the number of replicas go on: `streams alter --replication-factor` sets it");
    }
    if report.settings.is_on && view.count() > 0 {
        note!("note: automatic balancing may plan moves again, until `liftbridge-admin cluster balancing off`");
    }
    Ok(())
}

impl ProgressView {
    fn of(progress: &MoveProgress) -> Self {
        Self {
            plan: MoveView::of(&progress.plan),
            stage: progress.stage.name(),
            bytes_copied: progress.bytes_copied,
            seconds_left: progress.time_left.map(whole_seconds),
            waits_for: progress.waits_for.clone(),
        }
    }

    fn cells(&self) -> Vec<String> {
        let mut cells = self.plan.cells();
        cells.extend([size_text(self.bytes_copied), time_text(self.seconds_left)]);
        cells.extend([self.stage.to_owned(), self.waits_for.clone()]);
        cells
    }
}
