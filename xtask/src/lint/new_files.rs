//! Finds the files that a release does not have, and tells their language.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::workspace::{Failure, output_of, root};

/// The files of this commit are not checked.
const RELEASE: &str = "30a54ce8";
/// The folders of that commit that have another place now. Their files are still the same files.
const MOVED: [(&str, &str); 1] = [("crates/server-api/src/http", "crates/http/src")];
/// Enough for a line such as `#!/usr/bin/env bash`.
const FIRST_LINE_BYTES_MAX: u64 = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Language {
    Python,
    Go,
    Shell,
    JavaScript,
    /// A workflow of GitHub Actions.
    Workflow,
}

/// All paths begin at the root of the workspace.
pub(super) struct NewFiles {
    new: BTreeSet<PathBuf>,
    old: BTreeSet<PathBuf>,
}

impl NewFiles {
    /// Files that are not committed yet count too.
    pub(super) fn find() -> Result<Self, Failure> {
        let old = listed(&["ls-tree", "-z", "-r", "--name-only", RELEASE])
            .map_err(|failure| Failure(format!("{failure}; a shallow clone needs `git fetch --unshallow`")))?;
        let old = old.into_iter().map(present_place).collect();
        let all = listed(&["ls-files", "-z", "--cached", "--others", "--exclude-standard"])?;
        Ok(Self { new: all.difference(&old).filter(|file| root().join(file).is_file()).cloned().collect(), old })
    }

    pub(super) fn of(&self, language: Language) -> Vec<&Path> {
        let files = self.new.iter().map(PathBuf::as_path);
        files.filter(|file| language_of(file, &first_line(file)) == Some(language)).collect()
    }

    /// `file` is an absolute path.
    pub(super) fn is_old(&self, file: &Path) -> bool {
        file.strip_prefix(root()).is_ok_and(|file| self.old.contains(file))
    }
}

fn present_place(file: PathBuf) -> PathBuf {
    MOVED.iter().find_map(|(from, to)| Some(Path::new(to).join(file.strip_prefix(from).ok()?))).unwrap_or(file)
}

fn listed(arguments: &[&str]) -> Result<BTreeSet<PathBuf>, Failure> {
    let names = output_of(Command::new("git").args(arguments).current_dir(root()))?;
    Ok(names.split_terminator('\0').map(PathBuf::from).collect())
}

/// Empty if the file is not text.
fn first_line(file: &Path) -> String {
    let mut start = Vec::new();
    let _ = File::open(root().join(file)).and_then(|file| file.take(FIRST_LINE_BYTES_MAX).read_to_end(&mut start));
    String::from_utf8_lossy(&start).lines().next().unwrap_or_default().to_owned()
}

fn language_of(file: &Path, first_line: &str) -> Option<Language> {
    if file.starts_with(".github/workflows") {
        return Some(Language::Workflow);
    }
    let words = first_line.strip_prefix("#!").into_iter().flat_map(|line| line.split(['/', ' ']));
    file.extension().and_then(|extension| extension.to_str()).into_iter().chain(words).find_map(|word| match word {
        "py" | "python" | "python3" => Some(Language::Python),
        "go" => Some(Language::Go),
        "sh" | "bash" => Some(Language::Shell),
        "js" | "mjs" | "cjs" => Some(Language::JavaScript),
        _ => None,
    })
}

/// Tests need no type annotations.
pub(super) fn is_test(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    file.iter().any(|part| part == "tests" || part == "conformance")
        || name.starts_with("test_")
        || name.contains(".test.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_extension_or_the_first_line_tells_the_language() {
        assert_eq!(language_of(Path::new("a/b.mjs"), ""), Some(Language::JavaScript));
        assert_eq!(language_of(Path::new(".ci/check"), "#!/usr/bin/env bash"), Some(Language::Shell));
        assert_eq!(language_of(Path::new("ops/postinst"), "#!/bin/sh -e"), Some(Language::Shell));
        assert_eq!(language_of(Path::new(".github/workflows/ci.yml"), ""), Some(Language::Workflow));
        assert_eq!(language_of(Path::new("go.mod"), "module go"), None);
    }

    #[test]
    fn a_file_of_the_release_is_known_at_its_present_place() {
        let place = |file: &str| present_place(file.into());
        assert_eq!(place("crates/server-api/src/http/console/app.js"), Path::new("crates/http/src/console/app.js"));
        assert_eq!(place("crates/server-api/src/http2.rs"), Path::new("crates/server-api/src/http2.rs"));
    }

    #[test]
    fn only_source_outside_of_the_tests_gets_a_type_check() {
        assert!(is_test(Path::new("conformance/kafka/brokers.py")));
        assert!(!is_test(Path::new("crates/http/src/console/pages/latest.js")));
    }
}
