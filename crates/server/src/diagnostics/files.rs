//! Lists the files of the data directory. It never opens one.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use liftbridge_types::{TimeText, Timestamp};

const BYTES_MAX: usize = 4 * 1024 * 1024;

/// One line for each file: size, time and path. It follows no link.
pub(super) fn list(root: &Path) -> String {
    let (mut text, mut folders) = (String::new(), vec![root.to_owned()]);
    while let Some(folder) = folders.pop() {
        let mut entries: Vec<_> = fs::read_dir(&folder).into_iter().flatten().flatten().collect();
        entries.sort_by_key(fs::DirEntry::file_name);
        // A file may be gone by now.
        for (path, facts) in entries.iter().filter_map(|entry| Some((entry.path(), entry.metadata().ok()?))) {
            if text.len() > BYTES_MAX {
                return text + "further files are left out\n";
            }
            if facts.is_dir() {
                folders.push(path);
                continue;
            }
            let time = TimeText::from(facts.modified().map(Timestamp::from).unwrap_or_default());
            let (time, name) = (String::from_utf8_lossy(time.as_bytes()), path.strip_prefix(root).unwrap_or(&path));
            let _ = writeln!(text, "{:>12} {time} {}", facts.len(), name.display());
        }
    }
    text
}
