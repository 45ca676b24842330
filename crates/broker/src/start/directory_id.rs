//! The id of the data directory: random text, created when the directory is first used, and stored in the file
//! `directory-id`.
//!
//! A server that returns under its old server id with another directory id has lost its disk. The cluster must not
//! believe that it still has its old data. If the file is damaged, the directory gets a new id for the same reason:
//! it may not be what it was.

use std::io;

use liftbridge_commitlog::Volume;
use liftbridge_metadata_raft::DirectoryId;
use liftbridge_partition::{Line, one_line_file};

use crate::errors::StartError;

const FILE: &str = "directory-id";

/// The directory's id; `None` = the file is missing or damaged.
pub(crate) fn load(volume: &dyn Volume) -> Result<Option<DirectoryId>, StartError> {
    Ok(match one_line_file::read(volume, FILE).map_err(|error| unusable(&error))? {
        Line::Whole(line) => DirectoryId::new(&line).ok(),
        Line::Damaged | Line::Missing => None,
    })
}

/// A new random id, which no other directory has.
pub(crate) fn random() -> Result<DirectoryId, StartError> {
    let text = format!("{:032x}", rand::random::<u128>());
    DirectoryId::new(&text).map_err(|error| StartError::Storage { reason: error.to_string() })
}

/// Stores this id in the directory, in place of any other.
pub(crate) fn create(volume: &dyn Volume, id: &DirectoryId) -> Result<(), StartError> {
    one_line_file::remove(volume, FILE).map_err(|error| unusable(&error))?;
    one_line_file::create(volume, FILE, id.as_str()).map_err(|error| unusable(&error))
}

/// Removes the id from a directory that holds no data.
pub(crate) fn remove(volume: &dyn Volume) -> io::Result<()> {
    one_line_file::remove(volume, FILE)
}

fn unusable(error: &io::Error) -> StartError {
    StartError::Storage { reason: format!("the file `{FILE}`: {error}") }
}

#[cfg(test)]
mod tests {
    use liftbridge_commitlog::{FaultyVolume, MemoryVolume};

    use super::*;

    #[test]
    fn a_directory_keeps_its_id_and_another_one_has_another() {
        let volume = FaultyVolume::new(1);
        let id = random().unwrap();
        create(&volume, &id).unwrap();
        volume.crash();
        assert_eq!(load(&volume).unwrap(), Some(id.clone()));
        assert_eq!(load(&MemoryVolume::new()).unwrap(), None);
        assert_ne!(random().unwrap(), id);
    }

    #[test]
    fn a_damaged_id_is_none_and_can_be_replaced() {
        let volume = FaultyVolume::new(2);
        create(&volume, &random().unwrap()).unwrap();
        volume.flip_bit(FILE, 32, 0).unwrap();
        assert_eq!(load(&volume).unwrap(), None);
        let second = random().unwrap();
        create(&volume, &second).unwrap();
        assert_eq!(load(&volume).unwrap(), Some(second));
    }
}
