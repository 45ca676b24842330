//! How moves are printed.

use std::time::Duration;

use liftbridge_client::{MovePlan, MovesReport, PlannedMove, ReplicaMove};
use liftbridge_types::{readable_duration, readable_size};
use serde::Serialize;

use crate::output::table;

const UNKNOWN: &str = "unknown";
const WATCH_ADVICE: &str = "`liftbridge-admin cluster moves list` shows the progress";

/// What a command has done with the moves that it prints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Started,
    WouldMove,
    Cancelled,
    WouldBeCancelled,
}

#[derive(Debug, Serialize)]
pub(crate) struct PlanView {
    #[serde(skip)]
    outcome: Outcome,
    dry_run: bool,
    moves: Vec<MoveView>,
    cancelled: Vec<MoveView>,
    /// The number of further moves that the server has not named.
    unlisted: u64,
    /// What `moves` copy in all, if that is known of each.
    bytes: Option<u64>,
    /// The number of earlier moves that have not ended. Only for a command that has added none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) under_way: Option<u64>,
}

#[derive(Debug, Serialize)]
pub(crate) struct MoveView {
    stream: String,
    partition: u32,
    from: Vec<String>,
    to: Vec<String>,
    reason: Option<String>,
    bytes: Option<u64>,
}

impl PlanView {
    pub(crate) fn of(plan: &MovePlan, outcome: Outcome) -> Self {
        let listed = plan.moves.iter().map(MoveView::of).collect();
        let empty = Self {
            outcome,
            dry_run: matches!(outcome, Outcome::WouldMove | Outcome::WouldBeCancelled),
            moves: Vec::new(),
            cancelled: Vec::new(),
            unlisted: plan.unlisted_count,
            bytes: None,
            under_way: None,
        };
        match outcome {
            Outcome::Cancelled | Outcome::WouldBeCancelled => Self { cancelled: listed, ..empty },
            Outcome::Started | Outcome::WouldMove => {
                let bytes = plan.moves.iter().try_fold(0_u64, |sum, planned| sum.checked_add(planned.bytes?));
                Self { moves: listed, bytes: bytes.filter(|_| plan.unlisted_count == 0), ..empty }
            }
        }
    }

    pub(crate) fn count(&self) -> u64 {
        self.unlisted.saturating_add((self.moves.len() + self.cancelled.len()) as u64)
    }

    pub(crate) fn text(&self) -> String {
        let mut lines = Vec::new();
        if !self.moves.is_empty() {
            lines.push(table(&MoveView::HEADER, self.moves.iter().map(MoveView::cells)) + "\n");
        }
        if !self.cancelled.is_empty() {
            let header = ["STREAM", "PARTITION", "STAYS ON", "NOT MOVED TO", "REASON"];
            let cells = |it: &MoveView| it.cells().into_iter().take(header.len()).collect::<Vec<_>>();
            lines.push(table(&header, self.cancelled.iter().map(cells)) + "\n");
        }
        lines.extend((self.unlisted > 0).then(|| format!("{} moves are not listed", self.unlisted)));
        lines.push(self.summary());
        lines.join("\n")
    }

    fn summary(&self) -> String {
        let size = self.bytes.map(|bytes| format!("{} to copy, ", with_unit(bytes))).unwrap_or_default();
        match (self.outcome, self.count()) {
            (Outcome::Cancelled | Outcome::WouldBeCancelled, 0) => "no move to cancel".to_owned(),
            (Outcome::Cancelled, 1) => "1 move is cancelled".to_owned(),
            (Outcome::WouldBeCancelled, 1) => "1 move would be cancelled".to_owned(),
            (Outcome::Cancelled, count) => format!("{count} moves are cancelled"),
            (Outcome::WouldBeCancelled, count) => format!("{count} moves would be cancelled"),
            (_, 0) => match self.under_way {
                None | Some(0) => "nothing to move".to_owned(),
                Some(1) => format!("no new move, and 1 move is under way: {WATCH_ADVICE}"),
                Some(count) => format!("no new move, and {count} moves are under way: {WATCH_ADVICE}"),
            },
            (Outcome::WouldMove, 1) => format!("{size}1 partition would move"),
            (Outcome::Started, 1) => format!("{size}1 partition moves: {WATCH_ADVICE}"),
            (Outcome::WouldMove, count) => format!("{size}{count} partitions would move"),
            (Outcome::Started, count) => format!("{size}{count} partitions move: {WATCH_ADVICE}"),
        }
    }
}

impl MoveView {
    pub(crate) const HEADER: [&str; 6] = ["STREAM", "PARTITION", "FROM", "TO", "REASON", "SIZE"];

    pub(crate) fn of(planned: &PlannedMove) -> Self {
        let ReplicaMove { stream, partition, from, to } = planned.replicas.clone();
        Self { stream, partition: partition.get(), from, to, reason: planned.reason.clone(), bytes: planned.bytes }
    }

    pub(crate) fn cells(&self) -> Vec<String> {
        vec![
            self.stream.clone(),
            self.partition.to_string(),
            self.from.join(","),
            self.to.join(","),
            self.reason.as_deref().unwrap_or(UNKNOWN).to_owned(),
            size_text(self.bytes),
        ]
    }
}

/// One line about all moves. It leaves out the figures that are not known.
pub(crate) fn progress_text(report: &MovesReport) -> String {
    let parts = [
        Some(format!("{} running and {} queued moves", report.running_count, report.queued_count)),
        report.bytes_left.map(|bytes| format!("{} to copy", with_unit(bytes))),
        report.bytes_per_second.map(|rate| format!("{}/s", with_unit(rate))),
        report.time_left.map(|time| format!("about {} left", time_text(Some(whole_seconds(time))))),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

pub(crate) fn limit_text(bytes_per_second: Option<u64>) -> String {
    bytes_per_second.map_or_else(|| "none".to_owned(), |rate| format!("{}/s for each server", with_unit(rate)))
}

pub(crate) fn size_text(bytes: Option<u64>) -> String {
    bytes.map_or_else(|| UNKNOWN.to_owned(), with_unit)
}

/// A bare number could be taken for a count of messages.
fn with_unit(bytes: u64) -> String {
    let text = readable_size(bytes);
    if text.ends_with('B') { text } else { text + "B" }
}

pub(crate) fn time_text(seconds: Option<u64>) -> String {
    seconds.map_or_else(|| UNKNOWN.to_owned(), |seconds| readable_duration(Duration::from_secs(seconds)))
}

/// A move that has not ended has at least a second left.
pub(crate) fn whole_seconds(time_left: Duration) -> u64 {
    time_left.as_secs().max(1)
}
