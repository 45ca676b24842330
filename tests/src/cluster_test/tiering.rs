//! The archive of a tiered run: a folder that all servers share, and settings that move messages there within seconds.

use std::path::Path;
use std::time::Duration;

use liftbridge_client::SettingOverrides;
use tokio::time::Instant;

use super::Failure;
use super::hurt::WHOLE_MAX;
use super::nodes::Nodes;
use super::raw_copy::file_starts;
use super::workload::every;
use crate::server::Options;

/// The shortest time that servers accept for uploads, cleanings and the local retention.
const SOON: Duration = Duration::from_secs(1);
/// Files also end by age, and this small size lets some of them end by size.
const SEGMENT_BYTES: u64 = 32 * 1024;
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Creates the archive in `folder`, and returns `options` with its settings.
pub(super) fn with_archive(options: Options, folder: &Path) -> Result<Options, Failure> {
    let archive = folder.join("archive");
    std::fs::create_dir_all(&archive).map_err(|error| Failure::new(archive.display(), error))?;
    Ok(options
        .with_config("storage.tiered.enabled: true")
        .with_config("storage.tiered.remote.type: local")
        .with_config(format!("storage.tiered.remote.path: {}", archive.display()))
        .with_config(format!("storage.tiered.upload.interval: {SOON:?}")))
}

/// The settings of the stream.
pub(super) fn stream_settings() -> SettingOverrides {
    SettingOverrides {
        local_retention: Some(SOON),
        cleaner_interval: Some(SOON),
        segment_max_bytes: Some(SEGMENT_BYTES),
        ..SettingOverrides::default()
    }
}

/// Waits until each replica has only its newest file. All earlier messages can then only come from the archive.
pub(super) async fn until_archived(nodes: &Nodes, stream: &str, partitions: usize) -> Result<(), Failure> {
    let (until, mut looking) = (Instant::now() + WHOLE_MAX, every(LOOK_EVERY));
    for (node, partition) in nodes.all.iter().flat_map(|node| (0..partitions).map(move |number| (node, number))) {
        while let count @ 2.. = file_starts(node.data(), stream, partition).len() {
            if Instant::now() >= until {
                return Err(Failure(format!("{} keeps {count} files of partition {partition} on its disk", node.id)));
            }
            looking.tick().await;
        }
    }
    Ok(())
}
