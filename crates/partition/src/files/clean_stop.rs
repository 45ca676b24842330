//! Tells after a start whether records may be missing that were reported as durable. The file `running` serves for
//! that.
//!
//! If messages are synced before they are acknowledged, no durable record is lost with a process or a machine. With
//! any other policy, the newest records are only in the operating system's memory for a while. If the process is
//! killed, they stay there; if the machine restarts, they are gone. So they are certainly there only after a clean
//! stop, or if the machine has not been started since. The server creates the file `running` before it writes the
//! first of these records, and removes it when everything is closed. The file names the boot of the machine, if
//! that is known, and says whether streams without a policy of their own are among the unsynced ones.
//!
//! Each boot has its own memory. If the file names another boot than the present one, the server first notes there
//! that the boot is unknown, before it writes anything else. From then on no start finds its own boot in the file.
//! That includes the first boot, to which a volume may come back from another machine. Only a clean stop ends that.
//!
//! A failed sync can lose records within one boot. `doubted_logs` notes that.

use std::io;
use std::sync::Arc;

use liftbridge_commitlog::{Storage, StorageFile, SyncPolicy, Volume};
use liftbridge_types::StreamSettings;
use parking_lot::Mutex;

use crate::files::one_line_file;
use crate::files::one_line_file::Line;

const FILE: &str = "running";

/// The text in the file if the machine's boot is not known.
const UNKNOWN_BOOT: &str = "unknown boot";

/// The addition to the text if records are not synced by default.
const UNSYNCED: &str = ", unsynced";

/// What may be missing of the records that an earlier run of the server had reported as durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Missing {
    /// Nothing.
    Nothing,
    /// The newest records of streams that are not synced before every acknowledgement.
    OfUnsyncedStreams,
    /// The newest records of any stream.
    OfAnyStream,
}

impl Missing {
    /// The warning for the operator.
    pub fn warning(self) -> Option<String> {
        let streams = match self {
            Self::Nothing => return None,
            Self::OfUnsyncedStreams => "of streams whose `sync` is not `commit`",
            Self::OfAnyStream => "of all streams",
        };
        Some(format!(
            "this server was not stopped cleanly, and as far as is known the machine was restarted since: the newest messages {streams} may \
             be missing, because they were not synced to the disk. Replicas on other servers may have them"
        ))
    }

    /// Whether the log of a stream with these settings may lack records although others do not.
    pub fn doubts(self, settings: &StreamSettings) -> bool {
        self == Self::OfUnsyncedStreams && settings.sync != SyncPolicy::Commit
    }
}

/// Begins a run of the server under this default policy, in this `boot` of the machine. Returns which records may
/// be missing.
pub fn begin(volume: &dyn Volume, default: SyncPolicy, boot: Option<&str>) -> io::Result<Missing> {
    let is_unsynced = default != SyncPolicy::Commit;
    let line = match one_line_file::read(volume, FILE)? {
        Line::Missing if is_unsynced => {
            note(volume, boot, UNSYNCED)?;
            return Ok(Missing::Nothing);
        }
        Line::Missing => return Ok(Missing::Nothing),
        // The file stays until the logs that may have lost records are closed.
        Line::Damaged => return Ok(Missing::OfAnyStream),
        Line::Whole(line) => line,
    };
    let (then, was_unsynced) = line.strip_suffix(UNSYNCED).map_or((&*line, false), |then| (then, true));
    let is_same_boot = boot == Some(then);
    let noted = if is_same_boot { then } else { UNKNOWN_BOOT };
    if noted != then || (is_unsynced && !was_unsynced) {
        let more = if is_unsynced || was_unsynced { UNSYNCED } else { "" };
        note(volume, Some(noted), more).or_else(|error| blank_if_full(volume, error))?;
    }
    Ok(match (is_same_boot, was_unsynced) {
        (true, _) => Missing::Nothing,
        (false, true) => Missing::OfAnyStream,
        (false, false) => Missing::OfUnsyncedStreams,
    })
}

/// Puts the newest records of all streams in doubt, until the next clean stop. That takes no room on the disk.
pub fn doubt_all_streams(volume: &dyn Volume) -> io::Result<Missing> {
    let root = volume.directory("");
    let file = match blank(&*root) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => root.create(FILE),
        blanked => blanked,
    };
    file?.sync()?;
    root.sync_directory()?;
    Ok(Missing::OfAnyStream)
}

fn note(volume: &dyn Volume, boot: Option<&str>, more: &str) -> io::Result<()> {
    one_line_file::create(volume, FILE, &format!("{}{more}", boot.unwrap_or(UNKNOWN_BOOT)))
}

/// Empties the file if the disk is full.
fn blank_if_full(volume: &dyn Volume, error: io::Error) -> io::Result<()> {
    if !matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) {
        return Err(error);
    }
    blank(&*volume.directory(""))?.sync()
}

/// Empties the file, and returns it for a sync. An empty file counts as the worst case, and unlike a new file it
/// takes no room.
pub(super) fn blank(root: &dyn Storage) -> io::Result<Arc<dyn StorageFile>> {
    let file = root.open(FILE)?;
    file.truncate(0)?;
    Ok(file)
}

/// Whether the file notes that this server writes streams without a sync before every acknowledgement.
#[derive(Debug)]
pub struct UnsyncedStreams {
    volume: Arc<dyn Volume>,
    boot: Option<String>,
    is_noted: Mutex<bool>,
}

impl UnsyncedStreams {
    /// Creates it as if nothing were noted. Use it only after [`begin`] has returned.
    pub fn new(volume: Arc<dyn Volume>, boot: Option<String>) -> Self {
        Self { volume, boot, is_noted: Mutex::new(false) }
    }

    /// The sync policy for a log that asks for `wanted`. If the note cannot be written, for example because the
    /// disk is full, the log is synced.
    pub fn allow(&self, wanted: SyncPolicy) -> SyncPolicy {
        if wanted == SyncPolicy::Commit {
            return wanted;
        }
        let mut is_noted = self.is_noted.lock();
        if !*is_noted {
            let noted = one_line_file::read(&*self.volume, FILE).and_then(|line| match line {
                Line::Missing => note(&*self.volume, self.boot.as_deref(), ""),
                Line::Whole(_) | Line::Damaged => Ok(()),
            });
            if let Err(error) = noted {
                tracing::warn!(%error, "messages are synced although they need not be: the sync policy could not be recorded");
                return SyncPolicy::Commit;
            }
            *is_noted = true;
        }
        wanted
    }
}

/// Ends a run of the server in which everything was closed.
pub(crate) fn end(volume: &dyn Volume) -> io::Result<()> {
    match one_line_file::read(volume, FILE)? {
        Line::Missing => Ok(()),
        Line::Whole(_) | Line::Damaged => one_line_file::remove(volume, FILE),
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_commitlog::{FaultyVolume, MemoryVolume};

    use super::*;

    #[test]
    fn only_a_clean_stop_proves_that_unsynced_records_are_there() {
        let volume = MemoryVolume::new();
        let begin = |policy| begin(&volume, policy, None).unwrap();
        assert_eq!(begin(SyncPolicy::Never), Missing::Nothing);
        assert_eq!(begin(SyncPolicy::Never), Missing::OfAnyStream);
        assert_eq!(begin(SyncPolicy::Commit), Missing::OfAnyStream, "what came before was not synced either");
        end(&volume).unwrap();
        assert_eq!(begin(SyncPolicy::Commit), Missing::Nothing);
        assert_eq!(begin(SyncPolicy::Commit), Missing::Nothing, "every record is synced");
        let streams = UnsyncedStreams::new(Arc::new(volume.clone()), None);
        assert_eq!(streams.allow(SyncPolicy::Commit), SyncPolicy::Commit);
        assert_eq!(begin(SyncPolicy::Commit), Missing::Nothing);
        assert_eq!(streams.allow(SyncPolicy::Never), SyncPolicy::Never);
        assert_eq!(begin(SyncPolicy::Commit), Missing::OfUnsyncedStreams);
        assert_eq!(begin(SyncPolicy::Never), Missing::OfUnsyncedStreams);
        assert_eq!(begin(SyncPolicy::Commit), Missing::OfAnyStream);
    }

    #[test]
    fn a_killed_process_leaves_its_records_with_the_system_and_a_machine_does_not() {
        let volume = MemoryVolume::new();
        let begin = |boot| begin(&volume, SyncPolicy::Never, Some(boot)).unwrap();
        assert_eq!(begin("first"), Missing::Nothing);
        assert_eq!(begin("first"), Missing::Nothing, "killed, and started again");
        let missing = begin("second");
        assert_eq!(missing, Missing::OfAnyStream, "the machine was");
        assert!(missing.warning().unwrap().contains("the newest messages of all streams may be missing"));
        assert_eq!(Missing::Nothing.warning(), None);
        assert_eq!(begin("second"), Missing::OfAnyStream, "that is not made good by another start");
        end(&volume).unwrap();
        assert_eq!(begin("second"), Missing::Nothing);
        assert_eq!(super::begin(&volume, SyncPolicy::Never, None).unwrap(), Missing::OfAnyStream);
    }

    #[test]
    fn a_volume_that_comes_back_from_another_machine_may_have_lost_something_there() {
        for policy in [SyncPolicy::Never, SyncPolicy::Commit] {
            let volume = MemoryVolume::new();
            let begin = |boot| super::begin(&volume, policy, Some(boot)).unwrap();
            begin("a");
            let streams = UnsyncedStreams::new(Arc::new(volume.clone()), Some("a".to_owned()));
            assert_eq!(streams.allow(SyncPolicy::Never), SyncPolicy::Never);
            assert_eq!(begin("a"), Missing::Nothing);
            let missing = begin("b");
            assert_ne!(missing, Missing::Nothing);
            assert_eq!([begin("a"), begin("b"), begin("a")], [missing; 3]);
            end(&volume).unwrap();
            assert_eq!(begin("a"), Missing::Nothing);
        }
    }

    /// How many operations a start takes here, and a few more.
    const OPERATIONS: u64 = 12;

    #[test]
    fn a_start_elsewhere_is_not_forgotten_wherever_a_crash_comes() {
        for after in 0..OPERATIONS {
            let volume = FaultyVolume::new(after);
            let begin = |boot| super::begin(&volume, SyncPolicy::Never, Some(boot));
            begin("a").unwrap();
            volume.cut_power(Some(after));
            let began = begin("b").is_ok();
            volume.crash();
            // A start that was cut off has written no record that could be lost.
            let expected = if began { Missing::OfAnyStream } else { begin("c").unwrap() };
            assert_eq!(expected, Missing::OfAnyStream, "operation {after}");
            assert_eq!(begin("a").unwrap(), Missing::OfAnyStream, "operation {after}");
        }
    }

    #[test]
    fn a_full_disk_keeps_no_server_from_starting_in_another_boot() {
        let volume = FaultyVolume::new(1);
        let begin = |boot| super::begin(&volume, SyncPolicy::Never, Some(boot)).unwrap();
        begin("a");
        volume.limit_free_bytes(Some(0));
        assert_eq!(begin("b"), Missing::OfAnyStream);
        assert_eq!(begin("a"), Missing::OfAnyStream);
    }
}
