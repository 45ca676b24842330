//! Keeps other users of the machine away from the server's files.
//!
//! A umask or a mode that lets every user in is the system's default, and is narrowed to the server's user. One that
//! lets only a group in was chosen by an operator, and stays.

use std::fs::{self, Permissions};
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use tracing::warn;

use crate::config::Config;

/// The folders of the data directory that have messages or secrets. The directory itself keeps its mode: it may be
/// shared, and Kubernetes changes every file of a volume whose root has another mode than it expects.
const FOLDERS: [&str; 4] = ["streams", "journal", "raft", "audit"];
const GROUP: u32 = 0o070;
const OTHERS: u32 = 0o007;

/// Makes all files private that the process creates from now on.
pub(super) fn hide_new_files(config: &Config) {
    if config.is_data_private {
        liftbridge_object_stores::narrow_umask();
    }
}

/// Closes the folders that an earlier version or a copy has left open. A closed folder hides all files below it.
pub(super) fn hide_present_files(config: &Config, cluster_id: &str) {
    if !config.is_data_private {
        return;
    }
    FOLDERS.iter().for_each(|name| close(&config.data_directory.join(name)));
    if let Some(archive) = config.tiered.folder().map(|store| store.join(cluster_id)) {
        close_aside(archive);
    }
}

/// A network drive may hang, and must not delay the start.
fn close_aside(folder: PathBuf) {
    if let Err(error) = std::thread::Builder::new().name("archive".to_owned()).spawn(move || close(&folder)) {
        warn!(%error, "cannot check who may read the archive");
    }
}

fn close(folder: &Path) {
    let closed = fs::metadata(folder).and_then(|metadata| {
        let mode = metadata.permissions().mode();
        let is_open = mode & OTHERS != 0;
        let narrowed = Permissions::from_mode(mode & !(GROUP | OTHERS));
        is_open.then(|| fs::set_permissions(folder, narrowed)).transpose()
    });
    let folder = folder.display();
    match closed {
        Ok(None) => {}
        Ok(Some(())) => warn!(%folder, "every user could read this folder, and it is private now: see `data.private`"),
        Err(error) if error.kind() == ErrorKind::NotFound => {}
        Err(error) => warn!(%folder, %error, "cannot make this folder private: other users may read its messages"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_folder_that_is_open_to_every_user_is_closed() {
        let folder = tempfile::tempdir().unwrap();
        for (before, after) in [(0o755, 0o700), (0o711, 0o700), (0o777, 0o700), (0o750, 0o750), (0o770, 0o770)] {
            fs::set_permissions(&folder, Permissions::from_mode(before)).unwrap();
            close(folder.path());
            assert_eq!(fs::metadata(&folder).unwrap().permissions().mode() & 0o777, after);
        }
    }
}
