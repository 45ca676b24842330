//! The problems that each server reports about its own files.

use liftbridge_client::{StorageTroubles, SurveyedServer, TroubledReplica};
use serde::Serialize;

use crate::output::table;
use crate::storage_view::StorageView;

#[derive(Debug, Serialize)]
pub(super) struct ServerView {
    server: String,
    /// The reason why the server did not answer. Then nothing else is known about it.
    unheard: Option<String>,
    metadata_failure: Option<String>,
    full_disk: Option<String>,
    shortages: Vec<String>,
    cut_off_from_nats: Option<String>,
    partitions_offline: u32,
    partitions_damaged: u32,
    partitions: Vec<ReplicaView>,
}

#[derive(Debug, Serialize)]
struct ReplicaView {
    stream: String,
    partition: u32,
    #[serde(flatten)]
    storage: StorageView,
}

impl ServerView {
    pub(super) fn all(servers: &[SurveyedServer]) -> Vec<Self> {
        servers.iter().map(Self::of).collect()
    }

    fn of(server: &SurveyedServer) -> Self {
        let nothing = StorageTroubles::default();
        let storage = server.storage.as_ref().unwrap_or(&nothing);
        Self {
            server: server.id.clone(),
            unheard: server.storage.as_ref().err().map(ToString::to_string),
            metadata_failure: storage.metadata_failure.clone(),
            full_disk: storage.full_disk.clone(),
            shortages: storage.shortages.clone(),
            cut_off_from_nats: storage.cut_off_from_nats.clone(),
            partitions_offline: storage.offline,
            partitions_damaged: storage.damaged,
            partitions: storage.replicas.iter().map(ReplicaView::of).collect(),
        }
    }

    fn rows(&self) -> impl Iterator<Item = Vec<String>> {
        self.partitions.iter().map(|replica| {
            let trouble = replica.storage.text().unwrap_or_else(|| "-".to_owned());
            vec![self.server.clone(), replica.stream.clone(), replica.partition.to_string(), trouble]
        })
    }
}

impl ReplicaView {
    fn of(replica: &TroubledReplica) -> Self {
        Self {
            stream: replica.stream.clone(),
            partition: replica.partition.get(),
            storage: StorageView::of(&replica.storage),
        }
    }
}

/// The partitions whose files have problems. An empty text if there are none.
pub(super) fn text(servers: &[ServerView]) -> String {
    let rows: Vec<Vec<String>> = servers.iter().flat_map(ServerView::rows).collect();
    if rows.is_empty() {
        return String::new();
    }
    let storages = servers.iter().flat_map(|server| &server.partitions).map(|replica| &replica.storage);
    format!("\n\n{}{}", table(&["SERVER", "STREAM", "PARTITION", "TROUBLE"], rows), StorageView::advice(storages))
}
