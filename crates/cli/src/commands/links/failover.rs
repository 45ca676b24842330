//! `links switch` and `links takeover`: shows the plan, begins the failover, and waits for its end. The controller
//! carries it out, also if this command ends.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_client::{Failover, FailoverKind, LinkChange, LinkChanged, LinkFact, LinkedStream, Links};
use tokio::time::Instant;

use super::text;
use crate::confirmation::ConfirmationArguments;
use crate::failure::Failure;
use crate::output::{note, printable};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// How often the command says what it waits for.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);
/// How long the command waits for a takeover, or for a switch to be given up.
const TIMEOUT: Duration = Duration::from_mins(1);

#[derive(Debug, clap::Args)]
pub(crate) struct Scope {
    /// The name of a stream here; `*` stands for any text. The streams that its queues and transactional jobs need come
    /// along.
    streams: String,
    /// Only the mirrors of this link.
    #[arg(long, value_name = "LINK", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    link: Option<String>,
    /// Take no other streams along, and let the queues go on in the other cluster.
    #[arg(long)]
    only: bool,
    /// Show the plan, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

impl Scope {
    pub(super) fn failover(&self, kind: FailoverKind) -> Failover {
        let mut failover = Failover::new(kind);
        failover.link.clone_from(&self.link);
        failover.only_named = self.only;
        failover
    }
}

pub(super) async fn switch(
    links: &Links,
    scope: &Scope,
    switch: Failover,
    within: Duration,
) -> Result<LinkChanged, Failure> {
    if scope.dry_run {
        return Ok(links.plan_failover(&scope.streams, &switch).await?);
    }
    let begun = links.change(&scope.streams, LinkChange::Failover(switch)).await?;
    note!("{}", text(&begun));
    until_writable(links, begun, within.saturating_add(TIMEOUT)).await
}

pub(super) async fn take_over(
    links: &Links,
    scope: &Scope,
    skip_offsets: Option<u64>,
    confirmation: ConfirmationArguments,
) -> Result<LinkChanged, Failure> {
    let takeover = scope.failover(FailoverKind::Takeover(skip_offsets));
    let plan = links.plan_failover(&scope.streams, &takeover).await?;
    if scope.dry_run {
        return Ok(plan);
    }
    confirmation.confirm_after(&text(&plan), "take these streams over")?;
    let begun = links.change(&scope.streams, LinkChange::Failover(takeover)).await?;
    until_writable(links, begun, TIMEOUT).await
}

fn is_writable(row: &LinkedStream) -> bool {
    matches!(row.kind.as_str(), "source" | "merge") && row.state != "taking-over"
}

/// This looks at the text, because older servers send no facts.
fn reason_to_give_up(row: &LinkedStream) -> Option<&String> {
    row.notes.iter().find(|note| note.starts_with("the last switch"))
}

async fn until_writable(links: &Links, begun: LinkChanged, timeout: Duration) -> Result<LinkChanged, Failure> {
    let began = Instant::now();
    let mut reported_at = began;
    let names = BTreeSet::from_iter(begun.streams.iter().cloned());
    loop {
        let asked_at = Instant::now();
        let mut rows = match links.status().await {
            Ok(rows) => rows,
            Err(error) if error.retryable() && began.elapsed() < timeout => {
                tokio::time::sleep(POLL_INTERVAL).await;
                continue;
            }
            Err(error) => {
                let text = format!("it has begun, and goes on, but its status cannot be read: {error}");
                return Err(Failure::Handover(printable(&text)));
            }
        };
        rows.retain(|row| names.contains(&row.stream));
        let writable = BTreeMap::from_iter(rows.iter().filter(|row| is_writable(row)).map(|row| (&row.stream, row)));
        if writable.len() == names.len() {
            return Ok(result(begun, writable.into_values()));
        }
        let count = format!("{} of {} streams are writable here", writable.len(), names.len());
        let given_up = Vec::from_iter(rows.iter().filter_map(reason_to_give_up));
        if let Some(reason) = given_up.first().filter(|_| given_up.len() + writable.len() >= names.len()) {
            let text = format!("{reason}. {count}, and the source of the others takes publishers again");
            return Err(Failure::Handover(printable(&text)));
        }
        if began.elapsed() > timeout {
            for row in rows.iter().filter(|row| !writable.contains_key(&row.stream)) {
                note!("{}", printable(&format!("{}  is still {}: {}", row.stream, row.state, row.detail)));
            }
            let text =
                format!("it has not finished yet, and goes on. {count}. Repeat the command to wait for the others");
            return Err(Failure::Handover(text));
        }
        if reported_at.elapsed() > PROGRESS_INTERVAL {
            reported_at = Instant::now();
            let waits = rows.iter().flat_map(|row| &row.facts).find(|fact| fact.kind == "switch-waits");
            note!("{}", printable(waits.map_or(&count, |fact| &fact.text)));
        }
        // The status of many streams is work for the servers, which have better things to do now.
        tokio::time::sleep((10 * asked_at.elapsed()).clamp(POLL_INTERVAL, POLL_INTERVAL_MAX)).await;
    }
}

fn result<'a>(mut changed: LinkChanged, rows: impl Iterator<Item = &'a LinkedStream>) -> LinkChanged {
    changed.lines.clear();
    changed.facts.clear();
    for row in rows {
        let mut writable = LinkFact::default();
        writable.kind = "writable".to_owned();
        writable.text = format!("{}  is writable here", row.stream);
        writable.stream = Some(row.stream.clone());
        changed.lines.push(writable.text.clone());
        changed.lines.extend_from_slice(&row.notes);
        changed.facts.push(writable);
        changed.facts.extend_from_slice(&row.facts);
    }
    changed
}
