//! What this server has run out of besides disk space, so that operators see it before they look for it. Each
//! partition decides by itself what to do about a shortage.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use liftbridge_commitlog::{LogError, Shortage};
use thiserror::Error;

/// How long a failure to open a file counts as a present shortage. A server at its limit fails again within
/// seconds.
const PRESENT_FOR: Duration = Duration::from_secs(60);
/// With fewer free inodes than this, no new file can be expected. Each partition needs several.
pub(crate) const FREE_INODES_MIN: u64 = 64;

/// A resource of which the server has too little.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ServerShortage {
    /// The file system cannot hold more files, however many bytes are free.
    #[error(
        "the disk of `{place}` has no inodes left (`df -i`): remove files, or no stream can be created and no log goes on"
    )]
    Inodes {
        /// The data directory.
        place: String,
    },
    /// The process or the system has too many files open.
    #[error(
        "files could not be opened within the last minute: too many are open; raise the limit (`LimitNOFILE=`), or close connections"
    )]
    Files,
    /// The system has no memory for one more open file.
    #[error("files could not be opened within the last minute: there was no memory for that; free some, or add more")]
    Memory,
}

/// When files could last not be opened, for want of descriptors and for want of memory.
#[derive(Debug, Default)]
pub(crate) struct FileShortages {
    files: LastTime,
    memory: LastTime,
}

impl FileShortages {
    /// Notes that a file could not be written or opened because of this error.
    pub(crate) fn note(&self, error: &LogError, now: Duration) {
        let is_of_memory = error.source.kind() == io::ErrorKind::OutOfMemory;
        match error.shortage() {
            Some(Shortage::Files) if is_of_memory => self.memory.note(now),
            Some(Shortage::Files) => self.files.note(now),
            // The free space of the disk itself shows whether there is room again.
            Some(Shortage::Space) | None => {}
        }
    }

    /// What was short within the last minute.
    pub(crate) fn present(&self, now: Duration) -> impl Iterator<Item = ServerShortage> {
        let files = self.files.is_recent(now).then_some(ServerShortage::Files);
        files.into_iter().chain(self.memory.is_recent(now).then_some(ServerShortage::Memory))
    }
}

/// When a shortage was last met, in seconds of the clock's elapsed time, plus one; 0 = never.
#[derive(Debug, Default)]
struct LastTime(AtomicU64);

impl LastTime {
    fn note(&self, now: Duration) {
        self.0.store(now.as_secs() + 1, Ordering::Relaxed);
    }

    fn is_recent(&self, now: Duration) -> bool {
        let noted_at = self.0.load(Ordering::Relaxed);
        noted_at > 0 && now.as_secs().saturating_sub(noted_at - 1) <= PRESENT_FOR.as_secs()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The error of opening a file.
    fn failed(source: impl Into<io::Error>) -> LogError {
        LogError { operation: "open", file: "0.log".to_owned(), source: source.into() }
    }

    #[test]
    fn a_shortage_has_its_own_name_and_is_over_after_a_minute_without_one() {
        let shortages = FileShortages::default();
        let present = |secs: u64| shortages.present(Duration::from_secs(secs)).collect::<Vec<_>>();
        assert_eq!(present(0), []);
        shortages.note(&failed(io::ErrorKind::OutOfMemory), Duration::from_secs(5));
        shortages.note(&failed(io::ErrorKind::StorageFull), Duration::from_secs(6));
        assert_eq!(present(65), [ServerShortage::Memory]);
        assert_eq!(present(66), []);
        // 24 is EMFILE.
        shortages.note(&failed(io::Error::from_raw_os_error(24)), Duration::from_secs(70));
        assert_eq!(present(71), [ServerShortage::Files]);
    }
}
