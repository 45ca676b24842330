//! Finds all paths that lead to a directory, by following its links one at a time.

use std::path::{Component, Path, PathBuf};
use std::{env, fs};

/// The maximum number of links that Linux follows in one path.
const LINKS_MAX: usize = 40;

/// The absolute paths that lead to `path`: the path as written, and another one for each link that is resolved. The
/// last one contains no links.
///
/// A partition directory may be a link to another disk. Then only the path as written passes through the data
/// directory, which holds the lock.
pub fn paths_to(path: &Path) -> Vec<PathBuf> {
    let absolute = match working_directory() {
        Some(directory) => directory.join(path),
        None => path.to_owned(),
    };
    resolve(absolute)
}

/// The working directory by the path that the user took, as `pwd` shows it. The system only knows the path without
/// links.
fn working_directory() -> Option<PathBuf> {
    let real = env::current_dir().ok()?;
    let shown = env::var_os("PWD").map(PathBuf::from);
    let shown = shown.filter(|shown| shown.is_absolute() && shown.canonicalize().is_ok_and(|shown| shown == real));
    Some(shown.unwrap_or(real))
}

fn resolve(absolute: PathBuf) -> Vec<PathBuf> {
    let mut paths = Vec::new();
    let (mut resolved, mut rest) = (PathBuf::from("/"), absolute);
    loop {
        let mut components = rest.components();
        let Some(component) = components.next() else { break };
        let mut behind = components.as_path().to_owned();
        match component {
            Component::Normal(name) => {
                let next = resolved.join(name);
                match fs::read_link(&next) {
                    Ok(target) if paths.len() < LINKS_MAX => {
                        paths.push(next.components().chain(behind.components()).collect());
                        behind = target.join(behind);
                    }
                    _ => resolved = next,
                }
            }
            Component::ParentDir => drop(resolved.pop()),
            Component::RootDir => resolved = PathBuf::from("/"),
            Component::CurDir | Component::Prefix(_) => {}
        }
        rest = behind;
    }
    // As long as links are unresolved, `..` may lead to directories that do not contain the path.
    paths.retain(|path: &PathBuf| !path.components().any(|component| component == Component::ParentDir));
    paths.push(resolved);
    paths
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn each_link_on_the_way_gives_another_path() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path().canonicalize().unwrap();
        let at = |path: &str| root.join(path);
        fs::create_dir_all(at("data/streams/7-orders")).unwrap();
        fs::create_dir_all(at("disk/partition")).unwrap();
        symlink(at("disk/partition"), at("data/streams/7-orders/0")).unwrap();
        symlink("data/streams", at("short")).unwrap();
        let check = |path: &str, expected: &[&str]| {
            let expected: Vec<PathBuf> = expected.iter().map(|path| at(path)).collect();
            assert_eq!(resolve(at(path)), expected, "{path}");
        };
        check("disk/partition", &["disk/partition"]);
        check("data/streams/7-orders/0", &["data/streams/7-orders/0", "disk/partition"]);
        check("short/7-orders/0", &["short/7-orders/0", "data/streams/7-orders/0", "disk/partition"]);
        check("data/streams/../../disk/./missing", &["disk/missing"]);
        check("data/streams/7-orders/0/..", &["disk"]);
    }

    #[test]
    fn links_in_a_circle_come_to_an_end() {
        let root = tempfile::tempdir().unwrap();
        symlink("b", root.path().join("a")).unwrap();
        symlink("a", root.path().join("b")).unwrap();
        assert_eq!(resolve(root.path().join("a")).len(), LINKS_MAX + 1);
    }
}
