//! Adds up what the leaders of all partitions hold.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_types::StreamName;

use crate::broker::AdminCalls;
use crate::reports::{ReportTopic, StreamUse};

/// What one stream holds.
#[derive(Clone, Copy, Debug, Default)]
pub struct StreamSize {
    /// The number of offsets that readers can get.
    pub messages: u64,
    /// The bytes on the disks of its leaders.
    pub bytes: u64,
}

impl StreamSize {
    /// Adds the partitions that one server leads.
    pub fn include(&mut self, used: &StreamUse) {
        self.messages = self.messages.saturating_add(used.messages.unwrap_or_default());
        self.bytes = self.bytes.saturating_add(used.stored_bytes);
    }
}

impl AdminCalls<'_> {
    /// The sizes of the streams whose partitions could all be counted. The caller must leave out what its client may
    /// not see.
    #[boxed]
    pub async fn stream_sizes(self, request: &Authorized<()>) -> BTreeMap<StreamName, StreamSize> {
        let surveyed = self.survey(request, ReportTopic::Streams).await;
        let mut answering = BTreeSet::new();
        let mut uses = Vec::new();
        for (id, reported) in surveyed {
            // Older releases count no messages.
            if let Ok(Some(report)) = reported
                && report.streams.iter().all(|used| used.messages.is_some())
            {
                answering.insert(id);
                uses.extend(report.streams);
            }
        }

        let mut sizes = BTreeMap::new();
        for stream in self.describe_all_streams(request) {
            let is_counted = stream.partitions.iter().all(|partition| {
                !partition.paused && partition.leader.as_ref().is_some_and(|leader| answering.contains(leader))
            });
            if is_counted {
                sizes.insert(stream.name, StreamSize::default());
            }
        }
        for used in uses {
            if let Some(size) = sizes.get_mut(&used.stream) {
                size.include(&used);
            }
        }
        sizes
    }
}
