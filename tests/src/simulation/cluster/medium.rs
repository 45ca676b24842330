//! Reads what a server's disk really has of its logs, without any cache. This happens whenever the server promises
//! something that depends on it.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_commitlog::scan::{ScanItem, log_files, scan_file};
use liftbridge_commitlog::{FaultyVolume, JOURNAL_DIRECTORY, JournalContent, Storage, SyncPolicy, Volume};
use liftbridge_types::Offset;
use parking_lot::Mutex;

use super::outbox::Outbox;
use super::words::{PartitionKey, Said, Vouching};

/// Reports each promise of a server together with the durable end of its log.
#[derive(Debug)]
pub(super) struct Witness {
    outbox: Outbox,
    volume: FaultyVolume,
    /// Whether logs are synced before each promise.
    is_synced_first: bool,
    directories: Mutex<BTreeMap<PartitionKey, String>>,
}

impl Witness {
    pub(super) fn new(outbox: Outbox, volume: FaultyVolume, sync: SyncPolicy) -> Arc<Self> {
        Arc::new(Self { outbox, volume, is_synced_first: sync == SyncPolicy::Commit, directories: Mutex::default() })
    }

    /// Notes the directory of a partition's files.
    pub(super) fn watch(&self, partition: PartitionKey, directory: &str) {
        self.directories.lock().insert(partition, directory.to_owned());
    }

    /// The server promises something that depends on its having all records of a partition before `end`.
    pub(super) fn on_vouched(&self, partition: PartitionKey, vouching: Vouching, end: Offset) {
        if !self.is_synced_first {
            return;
        }
        let directory = self.directories.lock().get(&partition).cloned();
        let durable_end = directory.and_then(|directory| durable_end(&self.volume, &directory));
        // A follower may begin its log anew where the leader's log begins. Such a log has nothing on the disk yet.
        let durable_end = durable_end.or_else(|| (vouching == Vouching::Acknowledging).then_some(Offset::ZERO));
        if let Some(durable_end) = durable_end {
            self.outbox.say(Said::Vouched { partition, vouching, end, durable_end });
        }
    }
}

/// The files of a log that would survive a power cut now, with the bytes that the journal has of them.
pub(super) fn durable_files(volume: &FaultyVolume, directory: &str) -> Arc<dyn Storage> {
    let journal = JournalContent::read(&volume.synced(JOURNAL_DIRECTORY)).expect("it is in memory");
    journal.applied_to(directory, volume.synced(directory).directory(directory))
}

/// The end of the records that would survive a power cut now; `None` if the log has no file.
fn durable_end(volume: &FaultyVolume, directory: &str) -> Option<Offset> {
    let storage = durable_files(volume, directory);
    let files = log_files(&*storage).unwrap_or_default();
    let last_end = files.iter().rev().find_map(|file| {
        let mut end = None;
        let scanned = scan_file(&*storage, file, |item| {
            if let ScanItem::Batch { batch, .. } = item {
                end = Some(batch.header().end_offset());
            }
            true
        });
        scanned.ok().and(end)
    });
    last_end.or_else(|| files.last().map(|file| file.base))
}
