//! Lists, previews, starts and cancels moves of replicas.

use std::time::Duration;

use liftbridge_auth::{Action, Resource};
use liftbridge_broker::{CancelMoves, MoveProgress, MoveReplicas, MoveStage, ReplicaChange, ReplicaMove};
use liftbridge_gate::Need;
use liftbridge_types::BrokerId;
use serde::{Deserialize, Serialize};

use super::Page;
use crate::context::Caller;
use crate::parameters::Parameters;
use crate::refusal::{Code, Refusal};

/// The moves that the answer to a change names.
const NAMED_MOVES: Page = Page { skip: 0, limit: 10_000 };

#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "lowercase", deny_unknown_fields)]
pub(super) enum NewMoves {
    Rebalance {
        #[serde(default)]
        preview: bool,
    },
    Drain {
        server: String,
        #[serde(default)]
        preview: bool,
    },
    Undrain {
        server: String,
        #[serde(default)]
        preview: bool,
    },
    Assign {
        stream: String,
        partition: i32,
        replicas: Vec<String>,
        #[serde(default)]
        preview: bool,
    },
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct MoveChoice {
    #[serde(default)]
    all: bool,
    stream: Option<String>,
    partition: Option<i32>,
}

#[derive(Serialize)]
pub(super) struct MoveList {
    count: usize,
    rows: Vec<ProgressRow>,
    running: u64,
    queued: u64,
    bytes_left: Option<u64>,
    bytes_per_second: Option<u64>,
    seconds_left: Option<u64>,
}

#[derive(Serialize)]
struct ProgressRow {
    #[serde(flatten)]
    planned: MoveRow,
    stage: &'static str,
    bytes_copied: Option<u64>,
    seconds_left: Option<u64>,
    waits_for: String,
}

#[derive(Serialize)]
pub(super) struct ChangedMoves {
    count: usize,
    bytes: Option<u64>,
    rows: Vec<MoveRow>,
}

#[derive(Serialize)]
struct MoveRow {
    stream: String,
    partition: i32,
    from: Vec<String>,
    to: Vec<String>,
    reason: &'static str,
    bytes: Option<u64>,
}

pub(super) async fn list(caller: &Caller, mut parameters: Parameters) -> Result<MoveList, Refusal> {
    let Caller { broker, gate } = caller;
    let question = gate.ask(Need::on_cluster(Action::ClusterStatus))?;
    let page = Page::of(&mut parameters)?;
    let mut report = broker.admin().list_moves(&question).await;
    report.moves.retain(|it| gate.sees(Resource::stream(it.stream.as_str())));
    Ok(MoveList {
        count: report.moves.len(),
        rows: page.rows(report.moves, |it| progress_row(caller, it)),
        running: report.running_count,
        queued: report.queued_count,
        bytes_left: report.bytes_left,
        bytes_per_second: report.bytes_per_second,
        seconds_left: report.time_left.map(seconds_rounded_up),
    })
}

pub(super) async fn start(caller: &Caller, wanted: NewMoves) -> Result<ChangedMoves, Refusal> {
    let request = |change, is_dry_run| MoveReplicas { change, is_dry_run };
    let request = match wanted {
        NewMoves::Rebalance { preview } => request(ReplicaChange::OfAll, preview),
        NewMoves::Drain { server, preview } => request(ReplicaChange::OfServer { id: server, drained: true }, preview),
        NewMoves::Undrain { server, preview } => {
            request(ReplicaChange::OfServer { id: server, drained: false }, preview)
        }
        NewMoves::Assign { stream, partition, replicas, preview } => {
            request(ReplicaChange::OfPartition { stream, partition, replicas }, preview)
        }
    };
    let outcome = caller.gate.change(request, |it| caller.broker.admin().move_replicas(it)).await?;
    Ok(changed(caller, &outcome.map_err(|error| Refusal::of_change(&error))?))
}

pub(super) async fn cancel(caller: &Caller, choice: MoveChoice) -> Result<ChangedMoves, Refusal> {
    let request = match choice {
        MoveChoice { all: true, stream: None, partition: None } => CancelMoves::All,
        MoveChoice { all: false, stream: Some(stream), partition: None } => CancelMoves::OfStream { stream },
        MoveChoice { all: false, stream: Some(stream), partition: Some(partition) } => {
            CancelMoves::OfPartition { stream, partition }
        }
        _ => return Err(Refusal::new(Code::BadBody, "give either `all`, or `stream` with or without `partition`")),
    };
    let outcome = caller.gate.change(request, |it| caller.broker.admin().cancel_moves(it)).await?;
    Ok(changed(caller, &outcome.map_err(|error| Refusal::of_change(&error))?))
}

fn changed(caller: &Caller, moves: &[ReplicaMove]) -> ChangedMoves {
    let bytes_of =
        |it: &ReplicaMove| it.bytes.filter(|_| caller.gate.sees_figures(Resource::stream(it.stream.as_str())));
    let visible = moves.iter().filter(|it| caller.gate.sees(Resource::stream(it.stream.as_str())));
    let rows = NAMED_MOVES.rows(visible, |it| MoveRow {
        stream: it.stream.as_str().to_owned(),
        partition: it.partition.to_wire(),
        from: names(&it.from),
        to: names(&it.to),
        reason: it.reason.name(),
        bytes: bytes_of(it),
    });
    ChangedMoves { count: moves.len(), bytes: moves.iter().map(bytes_of).sum(), rows }
}

fn progress_row(caller: &Caller, progress: MoveProgress) -> ProgressRow {
    let sees_figures = caller.gate.sees_figures(Resource::stream(progress.stream.as_str()));
    ProgressRow {
        planned: MoveRow {
            stream: progress.stream.as_str().to_owned(),
            partition: progress.partition.to_wire(),
            from: names(&progress.from),
            to: names(&progress.to),
            reason: progress.reason.name(),
            bytes: progress.bytes_total.filter(|_| sees_figures),
        },
        stage: match progress.stage {
            MoveStage::Queued => "queued",
            MoveStage::Running => "running",
        },
        bytes_copied: progress.bytes_copied.filter(|_| sees_figures),
        seconds_left: progress.time_left.filter(|_| sees_figures).map(seconds_rounded_up),
        waits_for: progress.waits_for,
    }
}

fn names(servers: &[BrokerId]) -> Vec<String> {
    servers.iter().map(|id| id.as_str().to_owned()).collect()
}

fn seconds_rounded_up(time: Duration) -> u64 {
    time.as_secs().saturating_add((time.subsec_nanos() > 0).into())
}
