//! Disks that tests may fill and spoil. Owns that they are gone in the end.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A small file system in memory, gone when dropped.
pub(super) struct SmallDisk {
    pub(super) path: PathBuf,
}

impl SmallDisk {
    /// Mounts one; `None` where this process may not.
    pub(super) fn mount(path: &Path, bytes: u64) -> Option<Self> {
        fs::create_dir_all(path).expect("a folder can be made");
        let options = format!("size={bytes}");
        let status = Command::new("mount").args(["-t", "tmpfs", "-o", &options, "tmpfs"]).arg(path).output();
        status.is_ok_and(|output| output.status.success()).then(|| Self { path: path.to_owned() })
    }

    /// Mounts it read-only from now on. No file may be open for writing.
    pub(super) fn make_read_only(&self) {
        let status = Command::new("mount").args(["-o", "remount,ro"]).arg(&self.path).status();
        assert!(status.is_ok_and(|status| status.success()), "what was mounted can be mounted otherwise");
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Lazily, since the server's end may still be under way when a test fails.
        let _ = Command::new("umount").arg("--lazy").arg(&self.path).status();
    }
}
