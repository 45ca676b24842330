//! `cluster upgrade`: shows the releases of the servers, and makes an upgrade final.

use clap::Subcommand;
use liftbridge_client::{Client, DescribedServer, DescribedServers, UpgradeState};
use serde::Serialize;

use super::server_version::ServerVersion;
use crate::confirmation::ConfirmationArguments;
use crate::failure::Failure;
use crate::output::{Output, printable, table};

#[derive(Clone, Copy, Debug, Subcommand)]
pub(crate) enum UpgradeCommand {
    /// Show the release of each server, and whether the upgrade can be finalized. List the queues that it stops.
    ///
    /// Exit codes:
    ///   0 the upgrade is final
    ///   1 it is under way, or ready to be finalized
    ///   2 it cannot be finalized, because a server does not answer
    #[command(verbatim_doc_comment)]
    Status,
    /// Use the formats of the new release. The release before cannot be installed again after that.
    Finalize(ConfirmationArguments),
}

#[derive(Debug, Serialize)]
struct UpgradeView {
    state: &'static str,
    feature_level: u32,
    feature_level_newest: u32,
    servers: Vec<ServerRow>,
    blocked_queue_count: u32,
    blocked_queues: Vec<QueueRow>,
}

#[derive(Debug, Serialize)]
struct QueueRow {
    queue: String,
    reason: String,
}

#[derive(Debug, Serialize)]
struct ServerRow {
    id: String,
    #[serde(flatten)]
    version: ServerVersion,
    feature_level_max: u32,
    /// Why it did not answer.
    silence: Option<String>,
}

pub(super) async fn run(command: UpgradeCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let described = match command {
        UpgradeCommand::Status => client.describe_upgrade().await?,
        UpgradeCommand::Finalize(confirmation) => {
            confirmation.confirm("give up the way back to the release before")?;
            client.finalize_upgrade().await?
        }
    };
    let (state, view) = (described.state, UpgradeView::of(described));
    output.result(&view, || view.text())?;
    match state {
        UpgradeState::Finalized => Ok(()),
        _ => Err(Failure::UpgradeOpen { state: view.state, is_blocked: state == UpgradeState::Blocked }),
    }
}

impl UpgradeView {
    fn of(described: DescribedServers) -> Self {
        let DescribedServers { state, feature_level, feature_level_newest, servers, .. } = described;
        let state = match state {
            UpgradeState::Finalized => "finalized",
            UpgradeState::Mixed => "under way",
            UpgradeState::Ready => "ready to finalize",
            _ => "blocked",
        };
        let row = |server: DescribedServer| ServerRow {
            version: ServerVersion::of(&server),
            id: server.id,
            feature_level_max: server.feature_level_max,
            silence: server.silence,
        };
        let queues = described.blocked_queues.into_iter().map(|it| QueueRow { queue: it.queue, reason: it.reason });
        Self {
            state,
            feature_level,
            feature_level_newest,
            servers: servers.into_iter().map(row).collect(),
            blocked_queue_count: described.blocked_queue_count,
            blocked_queues: queues.collect(),
        }
    }

    fn text(&self) -> String {
        let Self { state, feature_level: level, feature_level_newest: newest, .. } = self;
        let later = match level < newest {
            true => format!(
                ", and {newest} after `cluster upgrade finalize`; until then the release before can be installed again"
            ),
            false => String::new(),
        };
        let cells = |row: &ServerRow| {
            let (unknown, answers) = if row.silence.is_some() { ("-", "no") } else { ("older", "yes") };
            let release = row.version.text().unwrap_or_else(|| unknown.to_owned());
            vec![row.id.clone(), release, row.feature_level_max.to_string(), answers.to_owned()]
        };
        let servers = table(&["SERVER", "RELEASE", "NEWEST LEVEL", "ANSWERS"], self.servers.iter().map(cells));
        format!("state  {state}\nlevel  {level}{later}\n\n{servers}{}", self.queues_text())
    }

    fn queues_text(&self) -> String {
        let count = self.blocked_queue_count as usize;
        if count == 0 {
            return String::new();
        }
        let mut text = "\n\nFrom feature level 16 on, the retries and dead letters of these queues wait:".to_owned();
        for QueueRow { queue, reason } in &self.blocked_queues {
            text += &format!("\n  {}: {}", printable(queue), printable(reason));
        }
        if let hidden @ 1.. = count.saturating_sub(self.blocked_queues.len()) {
            text += &format!("\n  {hidden} that are not shown: the list has the first 1,000 that you may describe");
        }
        text
    }
}
