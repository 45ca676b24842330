//! Rule: the high watermark of a server's log never goes back while the log is open.

use std::collections::BTreeMap;

use liftbridge_types::Offset;

use super::Verdict;
use crate::cluster::words::PartitionKey;

/// The last high watermark of each log.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Watermarks {
    shown: BTreeMap<(u64, PartitionKey), Offset>,
    highest: BTreeMap<PartitionKey, Offset>,
}

impl Watermarks {
    /// Checks a new high watermark, and returns the last one.
    pub(in crate::cluster) fn on_shown(
        &mut self,
        server: u64,
        partition: PartitionKey,
        end: Offset,
    ) -> Result<Offset, String> {
        self.highest.insert(partition, end.max(self.highest(partition)));
        let before = self.shown.insert((server, partition), end).unwrap_or_default();
        if end < before {
            return Err(format!(
                "the high watermark of {partition} on server {server} goes back from {before} to {end}"
            ));
        }
        Ok(before)
    }

    /// The highest one that any server has shown.
    pub(in crate::cluster) fn highest(&self, partition: PartitionKey) -> Offset {
        self.highest.get(&partition).copied().unwrap_or_default()
    }

    /// Forgets a log that was closed. Either the server no longer keeps the partition, or a failed sync has cut off
    /// the records that were not durable. Then the server fetches them again before it shows them.
    pub(in crate::cluster) fn on_closed(&mut self, server: u64, partition: PartitionKey) {
        self.shown.remove(&(server, partition));
    }

    /// Forgets a server whose process has ended.
    pub(in crate::cluster) fn forget(&mut self, server: u64) {
        self.shown.retain(|(of, _), _| *of != server);
    }

    /// Checks the end of a read: a reader must not get records beyond the high watermark.
    pub(in crate::cluster) fn check_read(&self, server: u64, partition: PartitionKey, end: Offset) -> Verdict {
        let shown = self.shown.get(&(server, partition)).copied().unwrap_or_default();
        if end <= shown {
            Ok(())
        } else {
            Err(format!("{partition} is read to {end} on server {server}, shown is {shown}"))
        }
    }
}
