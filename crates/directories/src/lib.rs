//! Makes the name of a directory survive a power cut.
//!
//! A name belongs to the directory above it, and is durable only once that one is synced. Without that, a power cut can
//! take a new directory with all the synced files in it.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;

/// Syncs the name of `directory`, and the names of the directories above it.
///
/// Names that the caller has not created are synced too. They may come from a script that has just run `mkdir`, or from
/// a process that died before its sync.
///
/// # Errors
/// When `directory` does not exist, or a disk fails.
pub fn sync_path_to(directory: &Path) -> io::Result<()> {
    sync_parents(directory, &mut |parent| File::open(parent)?.sync_all())
}

fn sync_parents(directory: &Path, sync: &mut dyn FnMut(&Path) -> io::Result<()>) -> io::Result<()> {
    // A relative path does not name all its parents, and one with a symbolic link names the wrong ones.
    for parent in directory.canonicalize()?.ancestors().skip(1) {
        sync(parent).or_else(|error| if is_failure_of_disk(&error) { Err(error) } else { Ok(()) })?;
    }
    Ok(())
}

/// A directory far above may belong to another user, or to a file system that has no syncs. That must stop no server.
/// File systems refuse with many codes, so this lists the failures instead.
fn is_failure_of_disk(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) || error.raw_os_error() == Some(EIO)
}

/// The code of a failed disk on Linux and macOS. The standard library has no kind for it.
const EIO: i32 = 5;

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn each_directory_above_is_synced() {
        let root = tempfile::tempdir().unwrap();
        let real = root.path().canonicalize().unwrap();
        fs::create_dir_all(real.join("state/data")).unwrap();
        let mut synced = Vec::new();
        let mut note = |parent: &Path| {
            synced.push(parent.to_owned());
            Ok(())
        };
        sync_parents(&real.join("state/../state/data"), &mut note).unwrap();
        assert_eq!(synced, Vec::from_iter(real.join("state").ancestors()));
        sync_path_to(&real.join("state/data")).unwrap();
    }

    #[test]
    fn only_a_failing_disk_is_an_error() {
        let root = tempfile::tempdir().unwrap();
        sync_parents(root.path(), &mut |_| Err(ErrorKind::PermissionDenied.into())).unwrap();
        sync_parents(root.path(), &mut |_| Err(ErrorKind::InvalidInput.into())).unwrap();
        sync_parents(root.path(), &mut |_| Err(io::Error::from_raw_os_error(EIO))).unwrap_err();
        sync_parents(root.path(), &mut |_| Err(ErrorKind::StorageFull.into())).unwrap_err();
    }
}
