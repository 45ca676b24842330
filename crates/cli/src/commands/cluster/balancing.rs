//! `cluster balancing`: switches automatic balancing, and shows its state.

use clap::Subcommand;
use liftbridge_client::{BalancingChange, BalancingSettings, Client, PlacementTrouble};
use serde::Serialize;

use crate::commands::replica_moves::view::limit_text;
use crate::failure::Failure;
use crate::output::Output;

#[derive(Clone, Copy, Debug, Subcommand)]
pub(crate) enum BalancingCommand {
    /// Let the cluster rebuild the replicas of dead servers, fill new servers and relieve filling disks.
    On,
    /// Start no further automatic moves. Those that are running go on, unless `cluster moves cancel` ends them.
    Off,
    /// Show whether it is on, what it waits for, and what is wrong with the placement.
    Status,
}

#[derive(Debug, Serialize)]
pub(super) struct SettingsView {
    automatic: bool,
    bytes_per_second: Option<u64>,
    moves_per_server: u32,
}

#[derive(Debug, Serialize)]
struct StatusView {
    #[serde(flatten)]
    settings: SettingsView,
    waits_for: Option<String>,
    troubles: Vec<TroubleView>,
}

#[derive(Debug, Serialize)]
struct TroubleView {
    kind: String,
    count: u64,
    text: String,
}

pub(super) async fn run(command: BalancingCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let mut change = BalancingChange::default();
    change.is_on = match command {
        BalancingCommand::On => Some(true),
        BalancingCommand::Off => Some(false),
        BalancingCommand::Status => return show_status(client, output).await,
    };
    set(change, client, output).await
}

pub(super) async fn set(change: BalancingChange, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let view = SettingsView::of(client.set_balancing(change).await?);
    output.result(&view, || view.text())
}

pub(super) async fn show_status(client: &Client, output: &mut Output) -> Result<(), Failure> {
    let status = client.balancing_status().await?;
    let trouble = |PlacementTrouble { kind, count, text, .. }| TroubleView { kind, count, text };
    let view = StatusView {
        settings: SettingsView::of(status.settings),
        waits_for: status.waits_for,
        troubles: status.troubles.into_iter().map(trouble).collect(),
    };
    output.result(&view, || view.text())
}

impl SettingsView {
    pub(super) fn of(settings: BalancingSettings) -> Self {
        let BalancingSettings { is_on, bytes_per_second, moves_per_server, .. } = settings;
        Self { automatic: is_on, bytes_per_second, moves_per_server }
    }

    fn text(&self) -> String {
        format!(
            "balancing      {}\nrate limit     {}\nmoves at once  {} for each server",
            if self.automatic { "on" } else { "off" },
            limit_text(self.bytes_per_second),
            self.moves_per_server,
        )
    }
}

impl StatusView {
    fn text(&self) -> String {
        let mut lines = vec![self.settings.text()];
        lines.extend(self.waits_for.iter().map(|reason| format!("waiting        {reason}")));
        lines.extend(self.troubles.iter().map(|trouble| format!("trouble        {}", trouble.text)));
        lines.join("\n")
    }
}
