//! The server's id: the first id that its volume was given.
//!
//! The file `server-id` in the root of the volume is one line of text. It is written once, before anything else, and
//! wins over an id that is configured later. Replicas are known by the id, so a renamed server would not find its own
//! data.

use std::io;

use liftbridge_commitlog::Volume;
use liftbridge_partition::{Line, one_line_file};
use liftbridge_types::BrokerId;

use crate::errors::StartError;

const FILE: &str = "server-id";

/// The id that is stored on this volume, if there is one.
pub(crate) fn load(volume: &dyn Volume) -> Result<Option<BrokerId>, StartError> {
    let id = match one_line_file::read(volume, FILE).map_err(|error| unusable("read", &error))? {
        Line::Missing => return Ok(None),
        Line::Whole(line) => BrokerId::new(&line).ok(),
        Line::Damaged => None,
    };
    id.map(Some).ok_or_else(|| StartError::Storage {
        reason: format!(
            "the file `{FILE}` is damaged: it must hold the id this server had before, one line of text without blanks; \
             write that id into it (the server logs it at each start as `id`), or restore the file from a backup"
        ),
    })
}

/// Stores the id on a volume that has none.
pub(crate) fn create(volume: &dyn Volume, id: &BrokerId) -> Result<(), StartError> {
    one_line_file::create(volume, FILE, id.as_str()).map_err(|error| unusable("write", &error))
}

/// Removes the id from a volume that holds no data.
pub(crate) fn remove(volume: &dyn Volume) -> io::Result<()> {
    one_line_file::remove(volume, FILE)
}

fn unusable(operation: &str, error: &io::Error) -> StartError {
    StartError::Storage { reason: format!("cannot {operation} the file `{FILE}`: {error}") }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;

    use liftbridge_commitlog::MemoryVolume;
    use liftbridge_types::NAME_BYTES_MAX;

    use super::*;

    fn id(text: &str) -> BrokerId {
        BrokerId::new(text).unwrap()
    }

    fn volume_with(content: &[u8]) -> MemoryVolume {
        let volume = MemoryVolume::new();
        let file = volume.directory("").create(FILE).unwrap();
        file.append(0, &mut [IoSlice::new(content)]).unwrap();
        volume
    }

    #[test]
    fn the_id_stays_until_it_is_taken_back() {
        let volume = MemoryVolume::new();
        assert_eq!(load(&volume).unwrap(), None);
        create(&volume, &id("first")).unwrap();
        assert_eq!(load(&volume).unwrap(), Some(id("first")));
        remove(&volume).unwrap();
        assert_eq!(load(&volume).unwrap(), None);
    }

    #[test]
    fn the_longest_id_fits() {
        let longest = id(&"x".repeat(NAME_BYTES_MAX));
        let volume = MemoryVolume::new();
        create(&volume, &longest).unwrap();
        assert_eq!(load(&volume).unwrap(), Some(longest));
    }

    #[test]
    fn a_damaged_file_is_refused_and_never_replaced() {
        for content in [&b""[..], b"cut", b"with space\n", b"\xff\xfe\n", &[b'x'; 500]] {
            let volume = volume_with(content);
            let refused = load(&volume);
            let text = refused.expect_err("it is no id").to_string();
            assert!(text.contains("`server-id`") && text.contains("must hold the id"), "{content:?}: {text}");
        }
    }

    #[test]
    fn the_file_that_an_interrupted_first_start_left_is_no_obstacle() {
        let volume = MemoryVolume::new();
        volume.directory("").create("server-id.unfinished").unwrap();
        create(&volume, &id("a")).unwrap();
        assert_eq!(load(&volume).unwrap(), Some(id("a")));
    }
}
