//! The volume as a server gets it. It reports each directory of a stream that the server removes, with what was in it.

use std::io;
use std::sync::Arc;

use liftbridge_commitlog::{FaultyVolume, Storage, Volume};
use liftbridge_partition::KeptCopy;
use liftbridge_types::{PartitionId, StreamId};

use super::checkers::Holding;
use super::outbox::Outbox;
use super::words::{PartitionKey, Said};

/// A server's volume.
#[derive(Debug)]
pub(super) struct WatchedVolume {
    pub(super) volume: FaultyVolume,
    pub(super) outbox: Outbox,
}

/// The partition whose log is in this directory, as a replica or as a former one.
pub(super) fn partition_in(path: &str) -> Option<PartitionKey> {
    let (parent, name) = path.rsplit_once('/')?;
    let stream = StreamId::new(parent.strip_prefix("streams/")?.split_once('-')?.0.parse().ok()?);
    let of_copy = || KeptCopy::named(stream, parent, name).map(|copy| copy.partition);
    let partition = name.parse().ok().and_then(PartitionId::new).or_else(of_copy)?;
    Some(PartitionKey { stream, partition })
}

impl Volume for WatchedVolume {
    fn directory(&self, path: &str) -> Arc<dyn Storage> {
        self.volume.directory(path)
    }

    fn list_directories(&self, path: &str) -> io::Result<Vec<String>> {
        self.volume.list_directories(path)
    }

    fn rename_directory(&self, from: &str, to: &str) -> io::Result<()> {
        self.volume.rename_directory(from, to)
    }

    fn remove_directory(&self, path: &str) -> io::Result<()> {
        let Some(partition) = partition_in(path) else { return self.volume.remove_directory(path) };
        let holding = Holding::of(&self.volume.synced(path).directory(path));
        self.volume.remove_directory(path)?;
        if let Some(holding) = holding {
            self.outbox.say(Said::Removed { partition, holding });
        }
        Ok(())
    }

    fn free_bytes(&self) -> Option<u64> {
        self.volume.free_bytes()
    }
}
