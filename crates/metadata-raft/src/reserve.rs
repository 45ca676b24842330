//! Keeps some room on the medium for the metadata.
//!
//! A server must store its vote and its registration before it can serve reads. A deletion makes room, but has to be
//! committed first. On a full disk all of this would fail. So the file `raft/reserve` occupies some room with bytes
//! that no file system can leave out or compress. A write that finds the disk full cuts a slice off the file and
//! tries again. The slices are small, because other writers may be quicker to take the free room.
//!
//! Half of the reserve is kept for starts. If changes of the metadata could use all of it, the server would not start
//! again until there is room. Only the file's length counts. Missing slices are written again as soon as there is
//! room.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::sync::{Arc, LazyLock};

use liftbridge_commitlog::{Storage, StorageFile};

const FILE: &str = "reserve";
/// The size of a slice. It covers several blocks of any usual file system.
const SLICE_BYTES: usize = 32 * 1024;
/// The number of slices in a full reserve.
const SLICES: u64 = 16;
/// The slices kept for the next starts. Each start stores twice.
const SLICES_FOR_STARTS: u64 = 8;

/// The reserve.
#[derive(Debug)]
pub(crate) struct Reserve {
    storage: Arc<dyn Storage>,
    /// `None` if the file could not be created.
    file: Option<Arc<dyn StorageFile>>,
    /// The number of whole slices in the file.
    slices: u64,
    /// The number of slices that are not given up before the next start.
    kept: u64,
}

impl Reserve {
    /// Opens the reserve in a directory and fills it up as far as there is room. The start may use all of it.
    pub(crate) fn open(storage: Arc<dyn Storage>) -> Self {
        let mut reserve = Self { storage, file: None, slices: 0, kept: 0 };
        if let Err(error) = reserve.measure() {
            tracing::warn!(%error, "cannot look at the file `raft/reserve`: this server may not start on a full disk");
        }
        reserve.replenish();
        reserve
    }

    /// Keeps a part of the reserve for the next start. Called when the server has started.
    pub(crate) fn keep_for_starts(&mut self) {
        self.kept = SLICES_FOR_STARTS;
    }

    /// Frees one slice. Returns `false` if no more may be given up.
    pub(crate) fn give_up_slice(&mut self) -> bool {
        if self.slices <= self.kept {
            return false;
        }
        let Some(file) = &self.file else { return false };
        let slices = self.slices - 1;
        // Most file systems free the room for other writers only after the shorter length is on the medium.
        let given_up = file.truncate(bytes_of(slices)).and_then(|()| file.sync());
        self.slices = slices;
        match given_up {
            Ok(()) => tracing::warn!(slices_left = slices, "disk is full: metadata uses its reserve"),
            Err(error) => {
                tracing::warn!(%error, "the metadata's reserve could not be given up");
                // The state of the file is unknown now.
                self.file = None;
            }
        }
        self.file.is_some()
    }

    /// Writes missing slices again, as far as there is room. The rest is left for later.
    pub(crate) fn replenish(&mut self) {
        if self.slices == SLICES {
            return;
        }
        if let Err(error) = self.grow() {
            tracing::debug!(%error, slices = self.slices, "the metadata's reserve is not whole");
        }
    }

    fn measure(&mut self) -> io::Result<()> {
        let file = match self.storage.open(FILE) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            opened => opened?,
        };
        self.slices = (file.bytes()? / SLICE_BYTES as u64).min(SLICES);
        self.file = Some(file);
        Ok(())
    }

    fn grow(&mut self) -> io::Result<()> {
        if self.file.is_none() {
            self.measure()?;
        }
        let file = match &self.file {
            Some(file) => Arc::clone(file),
            None => {
                let file = self.storage.create(FILE)?;
                self.storage.sync_directory()?;
                Arc::clone(self.file.insert(file))
            }
        };
        let before = self.slices;
        // A crash may have left a part of a slice.
        file.truncate(bytes_of(before))?;
        let mut grown = Ok(());
        while grown.is_ok() && self.slices < SLICES {
            let end = bytes_of(self.slices);
            grown = file.append(end, &mut [IoSlice::new(incompressible(self.slices))]);
            match &grown {
                Ok(()) => self.slices += 1,
                // Free the part of a slice that was written, so that other writers can use it.
                Err(_) => file.truncate(end)?,
            }
        }
        if self.slices > before {
            file.sync()?;
        }
        grown
    }
}

fn bytes_of(slices: u64) -> u64 {
    slices * SLICE_BYTES as u64
}

/// A slice of bytes without a pattern. Each slice has different bytes. They are kept, because a full disk is tried
/// again and again.
fn incompressible(slice: u64) -> &'static [u8] {
    static SLICE_CONTENTS: LazyLock<BTreeMap<u64, Vec<u8>>> =
        LazyLock::new(|| (0..SLICES).map(|slice| (slice, random_bytes(slice))).collect());
    &SLICE_CONTENTS[&slice]
}

fn random_bytes(slice: u64) -> Vec<u8> {
    let mut state = slice.wrapping_add(0x9E37_79B9_7F4A_7C15);
    let next_word = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state
    };
    std::iter::repeat_with(next_word).take(SLICE_BYTES / size_of::<u64>()).flat_map(u64::to_le_bytes).collect()
}

#[cfg(test)]
mod tests {
    use liftbridge_commitlog::{DiskVolume, FaultyVolume, Volume};

    use super::*;

    fn occupied(volume: &dyn Volume) -> u64 {
        let files = volume.directory("raft").list().unwrap();
        files.iter().find(|file| file.name == FILE).map_or(0, |file| file.bytes)
    }

    fn open(volume: &dyn Volume) -> Reserve {
        Reserve::open(volume.directory("raft"))
    }

    fn check_giving_up_and_taking_back(volume: &dyn Volume) {
        let mut reserve = open(volume);
        assert_eq!(occupied(volume), bytes_of(SLICES));
        assert!(reserve.give_up_slice());
        assert_eq!(occupied(volume), bytes_of(SLICES - 1));
        reserve.replenish();
        assert_eq!(occupied(volume), bytes_of(SLICES));
        while reserve.give_up_slice() {}
        assert_eq!(occupied(volume), 0);
        drop(reserve);
        open(volume);
        assert_eq!(occupied(volume), bytes_of(SLICES));
    }

    #[test]
    fn a_slice_given_up_is_taken_back() {
        let directory = tempfile::tempdir().unwrap();
        check_giving_up_and_taking_back(&DiskVolume::new(directory.path()));
        check_giving_up_and_taking_back(&FaultyVolume::new(1));
    }

    #[test]
    fn a_started_server_keeps_a_part_for_the_next_start() {
        let volume = FaultyVolume::new(1);
        let mut reserve = open(&volume);
        reserve.keep_for_starts();
        while reserve.give_up_slice() {}
        assert_eq!(occupied(&volume), bytes_of(SLICES_FOR_STARTS));
    }

    #[test]
    fn giving_up_makes_exactly_that_room() {
        let volume = FaultyVolume::new(1);
        let mut reserve = open(&volume);
        volume.limit_free_bytes(Some(0));
        assert!(reserve.give_up_slice());
        assert_eq!(volume.free_bytes(), Some(SLICE_BYTES as u64));
    }

    #[test]
    fn no_part_of_a_slice_is_occupied_when_a_whole_one_does_not_fit() {
        let volume = FaultyVolume::new(1);
        volume.limit_free_bytes(Some(2 * SLICE_BYTES as u64 + 100));
        let mut reserve = open(&volume);
        assert_eq!((occupied(&volume), volume.free_bytes()), (bytes_of(2), Some(100)));
        volume.limit_free_bytes(None);
        reserve.replenish();
        assert_eq!(occupied(&volume), bytes_of(SLICES));
    }
}
