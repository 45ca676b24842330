//! The files `doubted-<stream id>-<partition>`, which note the logs that may have lost records in a failed sync.
//!
//! Under `interval` and `never`, a replica confirms records before they are synced. If their sync fails, they may be
//! gone although the machine keeps running. The cluster may not learn of that before the process ends. So the note
//! stays until the next registration has reported the log.
//!
//! The disk has just failed, so a note asks little of it. The file is empty: it needs no room, and has no content to
//! lose. Its name need not reach the medium before a clean stop. In the same boot, a start sees the name anyway. In
//! another boot, the file `running` puts the log in doubt.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use liftbridge_commitlog::Storage;
use liftbridge_types::{PartitionId, StreamId};
use parking_lot::Mutex;

use crate::files::clean_stop;
use crate::files::known_logs::LogKey;

const PREFIX: &str = "doubted-";

/// The logs that may lack records which this server has confirmed.
#[derive(Debug)]
pub struct DoubtedLogs {
    root: Arc<dyn Storage>,
    /// Each log, and whether the next start would find the doubt. The lock is never held during I/O.
    logs: Mutex<BTreeMap<LogKey, bool>>,
}

impl DoubtedLogs {
    /// Reads the notes in the root of a volume.
    pub(crate) fn open(root: Arc<dyn Storage>) -> io::Result<Self> {
        let logs = root.list()?.iter().filter_map(|file| Some((parse_name(&file.name)?, true))).collect();
        Ok(Self { root, logs: Mutex::new(logs) })
    }

    /// Every log that is in doubt.
    pub fn all(&self) -> BTreeSet<LogKey> {
        self.logs.lock().keys().copied().collect()
    }

    /// Whether this log is in doubt.
    pub fn has(&self, log: LogKey) -> bool {
        self.logs.lock().contains_key(&log)
    }

    /// Puts a log in doubt. Fails if the next start would not find the doubt: then call [`Self::note_again`] later.
    pub(crate) fn add(&self, log: LogKey) -> io::Result<()> {
        self.logs.lock().entry(log).or_insert(false);
        self.note_again(log)
    }

    /// Notes the doubt about a log, if there is one and the disk has refused its note so far.
    pub(crate) fn note_again(&self, log: LogKey) -> io::Result<()> {
        if self.logs.lock().get(&log) != Some(&false) {
            return Ok(());
        }
        match self.create(log) {
            // If this fails, a clean stop tries again.
            Ok(()) => drop(self.root.sync_directory()),
            Err(error) => {
                let running = clean_stop::blank(&*self.root)?;
                // If this fails and the machine restarts, the file names an earlier boot.
                drop(running.sync());
                tracing::warn!(%error, "could not note which log is in doubt: the next start doubts all logs");
            }
        }
        self.logs.lock().insert(log, true);
        Ok(())
    }

    /// Brings all notes to the medium.
    pub(crate) fn make_durable(&self) -> io::Result<()> {
        let logs = self.all();
        logs.iter().try_for_each(|log| self.create(*log))?;
        if logs.is_empty() { Ok(()) } else { self.root.sync_directory() }
    }

    /// Ends the doubt about a log. A note that stays on the disk only makes the next start report the log again.
    pub fn forget(&self, log: LogKey) {
        if self.logs.lock().remove(&log).is_none() {
            return;
        }
        let file = name_of(log);
        if let Err(error) = self.root.remove(&file).and_then(|()| self.root.sync_directory())
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, file, "could not remove the note of a doubt: the next start reports the log again");
        }
    }

    fn create(&self, log: LogKey) -> io::Result<()> {
        match self.root.create(&name_of(log)) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(error),
            _ => Ok(()),
        }
    }
}

fn name_of((stream, partition): LogKey) -> String {
    format!("{PREFIX}{stream}-{partition}")
}

fn parse_name(name: &str) -> Option<LogKey> {
    let (stream, partition) = name.strip_prefix(PREFIX)?.split_once('-')?;
    Some((StreamId::new(stream.parse().ok()?), PartitionId::new(partition.parse().ok()?)?))
}

#[cfg(test)]
mod tests {
    use liftbridge_commitlog::{FaultyVolume, SyncPolicy, Volume};

    use super::*;
    use crate::files::Missing;

    fn log() -> LogKey {
        (StreamId::new(7), PartitionId::new(2).unwrap())
    }

    fn start(volume: &FaultyVolume) -> (DoubtedLogs, Missing) {
        let missing = clean_stop::begin(volume, SyncPolicy::Never, Some("boot")).unwrap();
        (DoubtedLogs::open(volume.directory("")).unwrap(), missing)
    }

    #[test]
    fn a_full_disk_that_cannot_sync_keeps_a_doubt_until_it_is_forgotten() {
        let volume = FaultyVolume::new(1);
        let (doubted, _) = start(&volume);
        volume.limit_free_bytes(Some(0));
        volume.fail_syncs(Some(io::ErrorKind::Other));
        doubted.add(log()).unwrap();
        doubted.make_durable().unwrap_err();
        let (doubted, missing) = start(&volume);
        assert_eq!((doubted.all(), missing), ([log()].into(), Missing::Nothing));
        volume.fail_syncs(None);
        doubted.make_durable().unwrap();
        volume.crash();
        let (doubted, _) = start(&volume);
        assert!(doubted.has(log()));
        doubted.forget(log());
        volume.crash();
        assert!(start(&volume).0.all().is_empty());
    }

    #[test]
    fn a_note_that_cannot_be_created_puts_all_logs_in_doubt() {
        let volume = FaultyVolume::new(1);
        let (doubted, _) = start(&volume);
        volume.fail_operation(0, io::ErrorKind::StorageFull);
        doubted.add(log()).unwrap();
        assert_eq!(start(&volume).1, Missing::OfAnyStream);
    }

    #[test]
    fn other_names_are_no_notes() {
        assert_eq!(parse_name(&name_of(log())), Some(log()));
        for name in ["running", "doubted-", "doubted-7", "doubted-7-x", "doubted-7-2.old"] {
            assert_eq!(parse_name(name), None, "{name}");
        }
    }
}
