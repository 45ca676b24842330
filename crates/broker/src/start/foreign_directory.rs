//! Recognises the data directory of a Liftbridge server written in Go, and refuses it. Only reads.

use std::io;

use liftbridge_commitlog::{Volume, has_go_metadata};

use crate::directories;
use crate::errors::StartError;

/// Refuses the data directory of a Go server.
///
/// Call this before anything is created in the directory, even the lock file. The Go server must find it unchanged.
///
/// # Errors
/// Fails if the directory belongs to a Go server, or if a directory that the server needs cannot be read.
pub fn check_data_directory(volume: &dyn Volume) -> Result<(), StartError> {
    directories::check_readable(volume)?;
    let is_foreign = is_of_go_server(volume).map_err(|error| directories::unreadable(volume, "", &error))?;
    if !is_foreign {
        return Ok(());
    }
    let reason = format!(
        "`{}` belongs to a Liftbridge server written in Go, whose files this server cannot read; nothing in it was changed. Give \
         this server a data directory of its own. To take the messages along, let the Go server run, read them from it with a \
         client, and publish them here",
        volume.place()
    );
    Err(StartError::Storage { reason })
}

fn is_of_go_server(volume: &dyn Volume) -> io::Result<bool> {
    Ok(has_go_metadata(volume)? || directories::any_foreign_stream(volume)?)
}

#[cfg(test)]
mod tests {
    use liftbridge_commitlog::MemoryVolume;

    use super::*;

    #[track_caller]
    fn check(files: &[(&str, &str)], is_refused: bool) {
        let volume = MemoryVolume::new();
        files.iter().for_each(|(directory, name)| drop(volume.directory(directory).create(name).unwrap()));
        let checked = check_data_directory(&volume);
        assert_eq!(checked.is_err(), is_refused, "{files:?}: {checked:?}");
    }

    #[test]
    fn only_a_data_directory_of_a_go_server_is_refused() {
        check(&[], false);
        check(&[("raft", "00000000000000000000.log"), ("streams/7-foo/0", "00000000000000000000.log")], false);
        check(&[("streams/deleted-7-foo/0", "00000000000000000000.log"), ("streams/lost+found", "x")], false);
        check(&[("raft", "raft.db")], true);
        check(&[("streams/foo/0", "00000000000000000000.log")], true);
    }
}
