//! File operations whose errors name the path.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::workspace::{Failure, run};

pub(super) fn failed(action: &str, path: &Path) -> impl FnOnce(io::Error) -> Failure + use<> {
    let attempt = format!("cannot {action} `{}`", path.display());
    move |error| Failure(format!("{attempt}: {error}"))
}

pub(super) fn create_folder(folder: &Path) -> Result<(), Failure> {
    fs::create_dir_all(folder).map_err(failed("create", folder))
}

pub(super) fn remove_folder(folder: &Path) -> Result<(), Failure> {
    // buildah leaves folders that their owner may not write to.
    run(Command::new("chmod").args(["-R", "u+w"]).arg(folder))?;
    fs::remove_dir_all(folder).map_err(failed("remove", folder))
}

/// Bytes that are not UTF-8 are replaced: some license texts have an older encoding.
pub(super) fn read(path: &Path) -> Result<String, Failure> {
    Ok(String::from_utf8_lossy(&fs::read(path).map_err(failed("read", path))?).into_owned())
}

/// Creates the file's folder, too.
pub(super) fn write(path: &Path, content: impl AsRef<[u8]>) -> Result<(), Failure> {
    path.parent().map_or(Ok(()), create_folder)?;
    fs::write(path, content).map_err(failed("write", path))
}

/// Creates the target's folder, too.
pub(super) fn copy(source: &Path, target: &Path) -> Result<(), Failure> {
    target.parent().map_or(Ok(()), create_folder)?;
    fs::copy(source, target).map(drop).map_err(failed("copy", source))
}

pub(super) fn copy_tree(source: &Path, target: &Path) -> Result<(), Failure> {
    files_below(source)?.iter().try_for_each(|file| copy(&source.join(file), &target.join(file)))
}

/// The names in a folder, sorted.
pub(super) fn names_in(folder: &Path) -> Result<Vec<PathBuf>, Failure> {
    let names = fs::read_dir(folder).and_then(|entries| entries.map(|entry| Ok(entry?.file_name().into())).collect());
    let mut names: Vec<PathBuf> = names.map_err(failed("list", folder))?;
    names.sort();
    Ok(names)
}

/// The files in a folder and in its subfolders, sorted. The paths are relative to `folder`.
pub(super) fn files_below(folder: &Path) -> Result<Vec<PathBuf>, Failure> {
    let mut files = Vec::new();
    for name in names_in(folder)? {
        if folder.join(&name).is_dir() {
            files.extend(files_below(&folder.join(&name))?.iter().map(|file| name.join(file)));
        } else {
            files.push(name);
        }
    }
    Ok(files)
}

/// Sets the modes 755 and 644, so that a package does not depend on the umask.
pub(super) fn set_usual_modes(folder: &Path) -> Result<(), Failure> {
    run(Command::new("chmod").args(["-R", "u=rwX,go=rX,a-s"]).arg(folder))
}
