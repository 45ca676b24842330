//! `archive`: commands for the object store of tiered storage.

mod uploads;

use clap::Subcommand;
use liftbridge_client::{Client, TroubledPage};
use liftbridge_types::readable_size;
use serde::Serialize;

use crate::confirmation::optional_yes;
use crate::failure::Failure;
use crate::output::{Output, printable};
pub(super) use uploads::Uploads;

#[derive(Debug, Subcommand)]
pub(crate) enum ArchiveCommand {
    /// Show what each server has uploaded, and the ten partitions with the most lag.
    Status,
    /// Upload all committed messages now.
    Upload,
    /// Check that the store has every archived message. Leaders upload damaged ranges again if they still have them.
    Verify {
        /// Also read every block and check its CRCs, at the rate of the scrubber.
        #[arg(long)]
        read: bool,
    },
    /// Delete the objects that no stream, catalogue or backup refers to. The controller does this once a day.
    #[command(arg = optional_yes())]
    Sweep,
}

#[derive(Debug, Serialize)]
struct UploadedView {
    uploaded: bool,
}

#[derive(Debug, Serialize)]
struct VerifiedView {
    blocks: u64,
    bytes: u64,
    faults: Vec<String>,
}

#[derive(Debug, Serialize)]
struct SweptView {
    deleted_objects: u64,
    deleted_bytes: u64,
    kept_objects: u64,
}

pub(crate) async fn run(command: &ArchiveCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    match command {
        ArchiveCommand::Status => {
            let uploads =
                Uploads::ask_in_detail(client, &client.cluster_status(TroubledPage { skipped: 0, max: 1 }).await?)
                    .await?;
            output.result(&uploads, || uploads.text())
        }
        ArchiveCommand::Upload => {
            client.archive().upload_now().await?;
            output.result(&UploadedView { uploaded: true }, || "uploaded all committed messages".to_owned())
        }
        ArchiveCommand::Verify { read } => verify(*read, client, output).await,
        ArchiveCommand::Sweep => {
            let swept = client.archive().sweep().await?;
            let (deleted_objects, deleted_bytes, kept_objects) =
                (swept.deleted_objects, swept.deleted_bytes, swept.kept_objects);
            output.result(&SweptView { deleted_objects, deleted_bytes, kept_objects }, || {
                format!("objects deleted: {deleted_objects} ({}), kept: {kept_objects}", readable_size(deleted_bytes))
            })
        }
    }
}

async fn verify(read: bool, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let found = client.archive().verify(read).await?;
    let view = VerifiedView { blocks: found.blocks, bytes: found.bytes, faults: found.faults };
    output.result(&view, || {
        let checked =
            format!("blocks checked: {} ({}), faults: {}", view.blocks, readable_size(view.bytes), view.faults.len());
        view.faults.iter().map(|fault| printable(fault)).chain([checked]).collect::<Vec<_>>().join("\n")
    })?;
    if view.faults.is_empty() { Ok(()) } else { Err(Failure::ArchiveFaults) }
}
