//! Reads what a server's disk really has of its logs, without any cache. This happens whenever the server promises
//! something that depends on it.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_broker::{Acked, Probe, ReplicaProbe};
use liftbridge_commitlog::scan::{ScanItem, log_files, scan_file};
use liftbridge_commitlog::{FaultyVolume, JOURNAL_DIRECTORY, JournalContent, Rehearsal, Storage, SyncPolicy, Volume};
use liftbridge_types::{AckPolicy, Offset, PartitionId, StreamName};
use parking_lot::Mutex;

use super::outbox::Outbox;
use super::words::{Origin, PartitionKey, Said, Vouching};

/// Reports each promise of a server together with the durable end of its log.
#[derive(Debug)]
pub(super) struct Witness {
    server: u64,
    probe: Mutex<Option<Probe>>,
    outbox: Outbox,
    volume: FaultyVolume,
    /// Whether logs are synced before each promise.
    is_synced_first: bool,
    directories: Mutex<BTreeMap<PartitionKey, String>>,
    /// The last durable end of each log, with the volume's count of operations at that time.
    durable_ends: Mutex<BTreeMap<PartitionKey, (u64, Option<Offset>)>>,
}

/// What an acknowledgement says of a message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stored<'a> {
    pub(super) stream: &'a StreamName,
    pub(super) partition: PartitionId,
    pub(super) offset: Offset,
    pub(super) is_duplicate: bool,
}

impl<'a> From<&'a Acked> for Stored<'a> {
    fn from(Acked { route, offset, duplicate, .. }: &'a Acked) -> Self {
        Self { stream: &route.stream, partition: route.partition, offset: *offset, is_duplicate: duplicate.is_some() }
    }
}

impl Witness {
    pub(super) fn new(server: u64, outbox: Outbox, volume: FaultyVolume, sync: SyncPolicy) -> Arc<Self> {
        let (probe, directories, durable_ends) = Default::default();
        Arc::new(Self {
            server,
            probe,
            outbox,
            volume,
            is_synced_first: sync == SyncPolicy::Commit,
            directories,
            durable_ends,
        })
    }

    /// The server's broker, from the moment at which its metadata is open.
    pub(super) fn probe(&self) -> Option<Probe> {
        self.probe.lock().clone()
    }

    /// Returns the former one.
    pub(super) fn set_probe(&self, probe: Option<Probe>) -> Option<Probe> {
        std::mem::replace(&mut self.probe.lock(), probe)
    }

    /// Notes the directory of a partition's files.
    pub(super) fn watch(&self, partition: PartitionKey, replica: &ReplicaProbe) {
        self.directories.lock().entry(partition).or_insert_with(|| replica.directory());
    }

    /// A partition of this server acknowledges `count` messages. `None` if its stream is being deleted.
    pub(super) fn on_acked(&self, stored: Stored<'_>, count: u64, ack_policy: AckPolicy) -> Option<Origin> {
        let replica = self.probe()?.replica(stored.stream.as_str(), stored.partition)?;
        let partition = PartitionKey { stream: replica.stream, partition: stored.partition };
        if ack_policy == AckPolicy::All {
            self.watch(partition, &replica);
            let vouching = if stored.is_duplicate { Vouching::Recognising } else { Vouching::Acknowledging };
            self.on_vouched(partition, vouching, stored.offset.plus(count));
        }
        let committed_end = replica.published_state().seen().high_watermark;
        Some(Origin { server: self.server, partition, epoch: replica.leader_epoch, committed_end })
    }

    /// The server promises something that depends on its having all records of a partition before `end`.
    pub(super) fn on_vouched(&self, partition: PartitionKey, vouching: Vouching, end: Offset) {
        if !self.is_synced_first {
            return;
        }
        let operation_count = self.volume.operation_count();
        let known = self.durable_ends.lock().get(&partition).filter(|(at, _)| *at == operation_count).copied();
        let directory = self.directories.lock().get(&partition).cloned();
        let durable_end = directory.and_then(|directory| {
            let end = known.map_or_else(|| durable_end(&self.volume, &directory), |(_, end)| end);
            self.durable_ends.lock().insert(partition, (operation_count, end));
            end
        });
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
    let newest_base = files.last()?.base;
    Some(match last_end {
        // A file that retention could not rename stays until the next opening, and may be the last one with records.
        Some(end) if end < newest_base => Rehearsal::of(&storage).map_or(end, |log| end.max(log.offsets().start)),
        end => end.unwrap_or(newest_base),
    })
}
