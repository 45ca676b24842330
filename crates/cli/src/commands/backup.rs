//! `backup`: states of the cluster that stay in the object store until they are deleted.

use std::time::Duration;

use clap::Subcommand;
use liftbridge_client::archive::Backup;
use liftbridge_client::{Client, Timestamp};
use liftbridge_types::{duration_text, readable_size};
use serde::Serialize;

use crate::confirmation::ConfirmationArguments;
use crate::failure::Failure;
use crate::output::{Output, note, printable, table};
use crate::values;

const WARNING_TIMEOUT: Duration = Duration::from_secs(5);
/// After this time, `create` names the transactions that it may be waiting for, and so many at most.
const QUIET_TIME: Duration = Duration::from_secs(2);
const NAMED_MAX: usize = 10;

#[derive(Debug, Subcommand)]
pub(crate) enum BackupCommand {
    /// Upload all streams, and keep this state whatever retention deletes later.
    Create {
        /// Name of the backup.
        name: String,
    },
    /// List the backups, oldest first.
    List,
    /// Delete a backup. The next sweep deletes the objects that only it refers to.
    Delete {
        /// Name of the backup.
        name: String,
        #[command(flatten)]
        confirmation: ConfirmationArguments,
    },
}

#[derive(Debug, Serialize)]
struct BackupView {
    name: String,
    time: String,
    streams: u64,
    messages: u64,
    bytes: u64,
    master_keys: Vec<String>,
    remark: Option<String>,
}

#[derive(Debug, Serialize)]
struct DeletedView<'a> {
    deleted: &'a str,
}

pub(crate) async fn run(command: &BackupCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    match command {
        BackupCommand::Create { name } => {
            let archive = client.archive();
            let mut creating = std::pin::pin!(archive.create_backup(name));
            let created = tokio::select! {
                created = &mut creating => created,
                () = name_open_transactions(client) => creating.await,
            };
            let backup = BackupView::of(created?);
            output.result(&backup, || text([&backup]))
        }
        BackupCommand::List => {
            let backups: Vec<_> = client.archive().list_backups().await?.into_iter().map(BackupView::of).collect();
            output.result(&backups, || text(&backups))
        }
        BackupCommand::Delete { name, confirmation } => {
            confirmation.confirm(&format!("delete backup `{name}`"))?;
            client.archive().delete_backup(name).await?;
            output.result(&DeletedView { deleted: name }, || format!("deleted backup `{name}`"))
        }
    }
}

/// A backup waits for the transactions that were open at its start.
async fn name_open_transactions(client: &Client) {
    tokio::time::sleep(QUIET_TIME).await;
    for open in client.list_transactions(Some(QUIET_TIME)).await.unwrap_or_default().iter().take(NAMED_MAX) {
        let (name, timeout) = (printable(&open.name), duration_text(open.timeout));
        note!("waiting for the transaction of `{name}`, whose time-out is {timeout}");
    }
}

/// The backups, for a warning. `None` if they cannot be listed soon.
pub(super) async fn listed_soon(client: &Client) -> Option<Vec<Backup>> {
    let mut backups = tokio::time::timeout(WARNING_TIMEOUT, client.archive().list_backups()).await.ok()?.ok()?;
    // The other pins have no time.
    backups.retain(|backup| backup.time > 0);
    Some(backups)
}

/// Their names in one line. `None` if there are none.
pub(super) fn names<'a>(backups: impl IntoIterator<Item = &'a Backup>) -> Option<String> {
    let names = Vec::from_iter(backups.into_iter().map(|backup| printable(&backup.name)));
    (!names.is_empty()).then(|| names.join(", "))
}

impl BackupView {
    fn of(Backup { name, time, streams, messages, bytes, master_keys, remark }: Backup) -> Self {
        Self {
            name,
            time: if time == 0 { String::new() } else { values::time_text(Timestamp::from_nanos(time)) },
            streams,
            messages,
            bytes,
            master_keys,
            remark,
        }
    }
}

fn text<'a>(backups: impl IntoIterator<Item = &'a BackupView>) -> String {
    let row = |it: &BackupView| {
        let keys = (!it.master_keys.is_empty()).then(|| format!("needs the keys {}", it.master_keys.join(", ")));
        let remark = it.remark.clone().into_iter().chain(keys).collect::<Vec<_>>().join("; ");
        vec![
            it.name.clone(),
            it.time.clone(),
            it.streams.to_string(),
            it.messages.to_string(),
            readable_size(it.bytes),
            remark,
        ]
    };
    table(&["BACKUP", "COMPLETE UP TO", "STREAMS", "MESSAGES", "SIZE", "REMARK"], backups.into_iter().map(row))
}
