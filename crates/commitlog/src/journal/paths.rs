//! The paths by which the journal names files.

/// The directory of the journal, below the root of its volume.
pub const JOURNAL_DIRECTORY: &str = "journal";

/// The path of a file, from the root of the volume.
pub(super) fn path_of(directory: &str, name: &str) -> String {
    path_parts(directory, name).concat()
}

/// The same in pieces, for a caller that must not allocate.
pub(super) fn path_parts<'a>(directory: &'a str, name: &'a str) -> [&'a str; 3] {
    [directory, if directory.is_empty() { "" } else { "/" }, name]
}

/// The directory and the name of the file at `path`.
pub(super) fn split_path(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}
