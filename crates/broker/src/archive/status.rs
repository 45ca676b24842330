//! Tells operators how the uploads of this server stand, and where the messages of a partition are.

use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_metadata_raft::Partition as AgreedPartition;
use liftbridge_tiered_storage::Size;
use liftbridge_types::{ArchivePointer, Offset, PartitionId, StreamName, StreamSettings, duration_text, readable_size};

use super::jobs::lack_of_key;
use crate::archive_access::time_text;
use crate::broker::AdminCalls;
use crate::streams::Inflow;

const LAGGING_MAX: usize = 10;

/// The uploads of one server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchiveStatus {
    /// The store in its settings.
    pub url: Option<String>,
    /// What is wrong, one line each.
    pub troubles: Vec<String>,
    /// The archived bytes of the partitions that it leads.
    pub stored_bytes: u64,
    /// Their bytes that wait for the upload.
    pub lag_bytes: u64,
    /// For how long the oldest of these has waited.
    pub lag: Duration,
    /// The partitions with the most waiting bytes.
    pub lagging: Vec<LaggingPartition>,
}

/// A partition with bytes that wait for the upload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaggingPartition {
    /// Its stream.
    pub stream: StreamName,
    /// Its number.
    pub partition: PartitionId,
    /// The waiting bytes.
    pub bytes: u64,
}

impl AdminCalls<'_> {
    /// The uploads of this server. The caller must leave out the partitions if its client may not see them.
    pub fn archive_status(self, _request: &Authorized<()>) -> ArchiveStatus {
        let access = &self.node.replicas.archive;
        let mut troubles = access.troubles();
        if let Some(agreed) =
            self.node.member.metadata.state().archive_location().filter(|_| access.config.url.is_none())
        {
            troubles.push(format!(
                "it uploads nothing: set `storage.tiered.remote` to the cluster's store, {}",
                agreed.url
            ));
        }
        let backlog = access.backlog.lock();
        let lagging = |(bytes, stream, partition)| LaggingPartition { stream, partition, bytes };
        ArchiveStatus {
            url: access.config.url.clone(),
            troubles,
            stored_bytes: backlog.stored_bytes,
            lag_bytes: backlog.waiting.iter().map(|(bytes, ..)| bytes).sum(),
            lag: backlog.since.map_or(Duration::ZERO, |since| since.elapsed()),
            lagging: backlog.waiting.iter().take(LAGGING_MAX).cloned().map(lagging).collect(),
        }
    }

    /// Where the messages of a partition are, as topics with sentences. Empty if it has nothing to do with a store.
    pub fn explain_archive(
        self,
        _request: &Authorized<()>,
        stream: &str,
        partition: i32,
    ) -> Vec<(&'static str, String)> {
        let Some(((name, agreed), local)) =
            self.broker.agreed_partition(stream, partition).zip(self.node.replicas.streams.get(stream))
        else {
            return Vec::new();
        };
        let (settings, archived, mut lines) = (&local.settings, agreed.archived(), Vec::new());
        let inflow = Inflow::of(&settings.topic_configs);
        lines.extend(inflow.map(|inflow| ("publish", format!("refused: {}", inflow_text(inflow, &agreed)))));
        if !settings.tiered && archived.is_none() {
            return lines;
        }
        lines.push(("archive", self.archived_text(archived.as_deref())));
        let replica = self.node.replicas.streams.replica(name.stream_id, name.partition);
        if let Some((seen, Some(view))) = replica.map(|replica| replica.published_state().view()) {
            let (segments, end) = (view.segments(), archived.map_or(Offset::ZERO, |pointer| pointer.end));
            let (all, later) = (view.size_bytes(), Size::after(&segments, end).bytes);
            let (start, both) = (view.log_start(), readable_size(all.saturating_sub(later)));
            let held = match all {
                0 => "empty".to_owned(),
                _ if all <= later => format!("{}, not archived yet", readable_size(all)),
                _ => format!("{}, of which {both} are archived too", readable_size(all)),
            };
            lines.push(("local", format!("from offset {start}: {held}. {}", stay_text(settings))));
            let waiting = seen.high_watermark.since(end.max(start));
            if settings.tiered && waiting > 0 {
                let interval = duration_text(self.node.replicas.archive.config.interval);
                lines.push((
                    "upload",
                    format!("{waiting} offsets wait for the next round; there is one every {interval}"),
                ));
            }
        }
        let lack = lack_of_key(self.node, &agreed).filter(|_| settings.encryption && inflow.is_none());
        let troubles = self.node.replicas.archive.troubles();
        let lack = lack.filter(|lack| !troubles.iter().any(|trouble| trouble.ends_with(lack)));
        lines.extend(lack.into_iter().chain(troubles).map(|trouble| ("trouble", trouble)));
        lines
    }

    /// Whether the archive has messages of a partition.
    pub fn has_archived(self, _request: &Authorized<()>, stream: &str, partition: i32) -> bool {
        let pointer = self.broker.agreed_partition(stream, partition).and_then(|(_, agreed)| agreed.archived());
        pointer.is_some_and(|pointer| pointer.manifest.is_some())
    }

    fn archived_text(self, pointer: Option<&ArchivePointer>) -> String {
        let Some((pointer, place)) = pointer.and_then(|pointer| Some((pointer, pointer.manifest?))) else {
            let has_store = self.node.replicas.archive.config.url.is_some();
            return if has_store { "no messages" } else { "no messages: `storage.tiered.remote` is not set" }
                .to_owned();
        };
        let state = self.node.member.metadata.state();
        let url = state.archive().locations.get(&place.object.archive).map_or("", |location| &location.url);
        let (first, last, size) = (pointer.start, pointer.end.get().saturating_sub(1), readable_size(pointer.bytes));
        format!("offsets {first} to {last}, {size}, up to {}, in {url}", time_text(pointer.newest_time))
    }
}

fn inflow_text(inflow: Inflow, agreed: &AgreedPartition) -> String {
    match (inflow, &agreed.archive.source) {
        (Inflow::Restore | Inflow::Copy, Some(source)) => {
            format!("the leader copies restored messages up to offset {}", source.end)
        }
        (Inflow::Copy, None) => "other partitions are still being copied".to_owned(),
        (Inflow::Restore, None) => "a restore is under way. If it was interrupted, delete the stream".to_owned(),
        (Inflow::Link, _) => "the stream mirrors one of another cluster: see `links status`".to_owned(),
        (Inflow::Import, _) => "an import is under way. If it was interrupted, run it again".to_owned(),
        (Inflow::Pinned | Inflow::Mount(..), _) => "the stream is a mount of another cluster's".to_owned(),
    }
}

fn stay_text(settings: &StreamSettings) -> String {
    match settings.local_retention {
        _ if settings.replaces_messages() => "Archived files stay here, because the stream is compacted".to_owned(),
        _ if !settings.tiered => "Archived files stay here, because the stream is not tiered".to_owned(),
        Some(age) => format!("Archived files are deleted here when they are {} old", duration_text(age)),
        None => "Archived files have no age limit here".to_owned(),
    }
}
