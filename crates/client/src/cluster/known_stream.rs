//! What a broker has told of streams. It is more than [`StreamInfo`] has, which is released and can get no field.

use std::collections::HashMap;
use std::ops::Deref;
use std::sync::Arc;

use liftbridge_proto::api as wire;
use liftbridge_types::KeyHash;

use crate::cluster::{ClusterMetadata, StreamInfo};
use crate::convert;
use crate::publish::Partitioning;

/// A stream with its key hash.
#[derive(Debug)]
pub(crate) struct KnownStream {
    info: StreamInfo,
    pub(crate) key_hash: KeyHash,
}

impl KnownStream {
    pub(crate) fn partitioning(&self) -> Partitioning {
        Partitioning { count: u32::try_from(self.partitions.len()).unwrap_or(u32::MAX), key_hash: self.key_hash }
    }
}

impl Deref for KnownStream {
    type Target = StreamInfo;

    fn deref(&self) -> &StreamInfo {
        &self.info
    }
}

/// A broker's answer to `FetchMetadata`.
#[derive(Debug, Default)]
pub(crate) struct MetadataAnswer {
    pub(crate) metadata: ClusterMetadata,
    /// By the names of the streams that do not have the default.
    pub(super) key_hashes: HashMap<String, KeyHash>,
}

impl MetadataAnswer {
    pub(super) fn of(response: wire::FetchMetadataResponse) -> Self {
        let named =
            |stream: &wire::StreamMetadata| KeyHash::named(&stream.key_hash).map(|it| (stream.name.clone(), it));
        let key_hashes = response.stream_metadata.iter().filter_map(named).collect();
        Self { metadata: convert::cluster_metadata(response), key_hashes }
    }

    pub(super) fn streams(&self) -> impl Iterator<Item = Arc<KnownStream>> {
        self.metadata.streams.iter().map(|info| {
            let key_hash = self.key_hashes.get(&info.name).copied().unwrap_or_default();
            Arc::new(KnownStream { info: info.clone(), key_hash })
        })
    }
}
