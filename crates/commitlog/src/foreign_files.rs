//! Recognises log files of other programs. Changes nothing.
//!
//! Kafka and the Liftbridge servers written in Go use the same names for their log files as this library. Opening
//! such a file would treat it as a torn write and cut it off.

use std::io;

use crate::batch::remains::{is_zeroed, mended_leader_part};
use crate::batch::{HEADER_BYTES, MAGIC};
use crate::error::LogError;
use crate::scan::LogFile;
use crate::storage::{Storage, Volume};

/// The database in which a Liftbridge server written in Go keeps its metadata. This project has no file of that name.
const GO_METADATA: (&str, &str) = ("raft", "raft.db");
/// Files that only other programs keep beside log files. A Go server has both, Kafka has the first.
const KEPT_BESIDE: [&str; 2] = ["leader-epoch-checkpoint", "replication-offset-checkpoint"];

/// Whether the volume has the metadata of a Liftbridge server written in Go.
///
/// # Errors
/// When the medium cannot be read.
pub fn has_go_metadata(volume: &dyn Volume) -> io::Result<bool> {
    let (directory, file) = GO_METADATA;
    Ok(volume.directory(directory).list()?.iter().any(|entry| entry.name == file))
}

/// Whether the log files in `storage` come from Kafka or from a Liftbridge server written in Go. The files beside
/// them show it.
///
/// # Errors
/// When the medium cannot be read.
pub fn is_foreign_log(storage: &dyn Storage) -> Result<bool, LogError> {
    let entries = storage.list().map_err(|error| LogError::new("list", ".", error))?;
    Ok(entries.iter().any(|entry| KEPT_BESIDE.contains(&entry.name.as_str())))
}

/// Whether a log file begins with bytes that no append of this library leaves, complete or torn.
pub(crate) fn begins_foreign(storage: &dyn Storage, file: &LogFile) -> Result<bool, LogError> {
    let opened = storage.open(&file.name).map_err(|error| LogError::new("open", &file.name, error))?;
    let mut beginning = [0; HEADER_BYTES];
    let read = opened.read_at(&mut beginning, 0).map_err(|error| LogError::new("read", &file.name, error))?;
    Ok(!may_begin_log(beginning.get(..read).unwrap_or_default()))
}

/// Parts that a torn write did not reach read as zeros, and one bit may have rotted since.
fn may_begin_log(bytes: &[u8]) -> bool {
    let magic = bytes.get(..MAGIC.len()).unwrap_or(bytes);
    MAGIC.starts_with(magic) || is_zeroed(bytes) || mended_leader_part(bytes).is_some()
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;
    use std::sync::Arc;

    use super::*;
    use crate::commit_log::CommitLog;
    use crate::rehearsal::Rehearsal;
    use crate::storage::MemoryVolume;
    use crate::testing::{append, options};

    const FILE: &str = "00000000000000000000.log";

    /// Whether opening a log that has only this file would empty it, and whether the rehearsal reports that.
    fn rehearsed(content: &[u8]) -> (bool, bool) {
        let storage = MemoryVolume::new().directory("log");
        storage.create(FILE).unwrap().append(0, &mut [IoSlice::new(content)]).unwrap();
        let rehearsal = Rehearsal::of(&storage).unwrap();
        let is_emptied = !content.is_empty() && rehearsal.files()[0].bytes == 0;
        (is_emptied, rehearsal.foreign_file().is_some_and(|file| file.name == FILE))
    }

    #[test]
    fn only_files_that_no_torn_write_leaves_are_foreign() {
        let storage = MemoryVolume::new().directory("log");
        let (mut log, _) = CommitLog::open(Arc::clone(&storage), options()).unwrap();
        append(&mut log, 1);
        let file = storage.open(FILE).unwrap();
        let mut batch = vec![0; usize::try_from(file.bytes().unwrap()).unwrap()];
        file.read_at(&mut batch, 0).unwrap();

        for torn in 1..batch.len() {
            assert_eq!(rehearsed(&batch[..torn]), (true, false), "{torn} bytes arrived");
        }
        assert_eq!(rehearsed(&batch), (false, false));
        assert_eq!(rehearsed(&[0; 5000]), (true, false));
        assert_eq!(rehearsed(b""), (false, false));
        // Log files of Kafka and of Go servers begin with the offset, which is 0.
        let kafka = [&[0; 8], &[0, 0, 0, 61, 0, 0, 0, 0, 2][..], &[7; 60]].concat();
        for foreign in [&b"x"[..], b"some text", &[0xa5; 4000], &kafka] {
            assert_eq!(rehearsed(foreign), (true, true), "{foreign:?}");
        }
    }

    #[test]
    fn the_files_beside_log_files_tell_whether_the_log_is_foreign() {
        let volume = MemoryVolume::new();
        let storage = volume.directory("foo/0");
        let (mut log, _) = CommitLog::open(Arc::clone(&storage), options()).unwrap();
        append(&mut log, 1);
        log.park(log.log_end()).unwrap();
        assert!(!is_foreign_log(&*storage).unwrap() && !has_go_metadata(&volume).unwrap());
        storage.create("leader-epoch-checkpoint").unwrap();
        volume.directory("raft").create("raft.db").unwrap();
        assert!(is_foreign_log(&*storage).unwrap() && has_go_metadata(&volume).unwrap());
    }
}
