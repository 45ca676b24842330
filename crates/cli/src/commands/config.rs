//! `config show`: the settings of a running server.

use clap::Subcommand;
use liftbridge_client::{Client, ShownSetting};
use serde::Serialize;

use super::servers;
use crate::failure::Failure;
use crate::output::{Output, table};

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Show the value and the source of each setting. Secrets are shown as ***.
    Show {
        /// Id of the server. Not needed if the cluster has only one.
        server: Option<String>,
        /// Leave out the settings that have their default.
        #[arg(long)]
        changed: bool,
    },
}

#[derive(Debug, Serialize)]
pub(super) struct SettingRow {
    name: String,
    value: String,
    source: String,
}

impl SettingRow {
    pub(super) fn all(settings: Vec<ShownSetting>) -> Vec<Self> {
        settings.into_iter().map(|ShownSetting { name, value, source, .. }| Self { name, value, source }).collect()
    }
}

pub(super) async fn run(command: &ConfigCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let ConfigCommand::Show { server, changed } = command;
    let members = servers::chosen(client, server.as_deref()).await?;
    let [member] = &members[..] else {
        let ids: Vec<&str> = members.iter().map(|member| member.id.as_str()).collect();
        return Err(Failure::Usage(format!("name one of the servers: {}", ids.join(", "))));
    };
    let mut rows = SettingRow::all(client.server(member).settings().await?);
    rows.retain(|row| !changed || row.source != "default");
    let cells = |row: &SettingRow| {
        vec![row.name.clone(), row.source.clone(), if row.value.is_empty() { "-" } else { &row.value }.to_owned()]
    };
    output.result(&rows, || table(&["SETTING", "SOURCE", "VALUE"], rows.iter().map(cells)))
}
