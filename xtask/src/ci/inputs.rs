//! What the result of a step depends on: the files of the work tree, and some variables of the environment.

use std::collections::BTreeMap;
use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use serde::{Deserialize, Serialize};

use super::step::Step;
use crate::workspace::{Failure, output_of};

/// The beginnings of the variables that change what is built, or which tests run.
const VARIABLES: &[&str] = &[
    "CALLS",
    "CARGO_BUILD_",
    "CARGO_ENCODED_RUSTFLAGS",
    "CARGO_PROFILE_",
    "COPY_JOB_",
    "FEATURES_SEEDS",
    "LIFTBRIDGE_",
    "MISBEHAVING",
    "PROPTEST_",
    "PYTEST_",
    "RECORD",
    "RUSTFLAGS",
    "SEED",
];

/// How many paths one command line gets.
const PATHS_PER_COMMAND: usize = 500;

/// A hash of each input, by its path, or by `$NAME` for a variable. Times of files and commits do not matter.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Inputs(BTreeMap<String, String>);

impl Inputs {
    /// Reads every file of the work tree that Git does not ignore, committed or not.
    pub(super) fn read(work_tree: &Path) -> Result<Self, Failure> {
        let git = |command: &[&str], paths: &[&str]| {
            output_of(Command::new("git").args(command).args(paths).current_dir(work_tree))
        };
        let listed = git(&["ls-files", "-z", "--cached", "--others", "--exclude-standard"], &[])?;
        // Git also lists a file that was deleted and not committed. A symbolic link counts as the file that it names.
        let files = Vec::from_iter(listed.split_terminator('\0').filter(|path| work_tree.join(path).is_file()));
        let mut hashes = BTreeMap::new();
        for paths in files.chunks(PATHS_PER_COMMAND) {
            let contents = git(&["hash-object", "--no-filters", "--"], paths)?;
            for (path, content) in paths.iter().zip(contents.lines()) {
                let mode = fs::metadata(work_tree.join(path)).map_or(0, |file| file.permissions().mode());
                hashes.insert((*path).to_owned(), format!("{mode:o} {content}"));
            }
        }
        for (name, value) in std::env::vars_os() {
            let name = name.to_string_lossy();
            if VARIABLES.iter().any(|start| name.starts_with(start)) {
                // The value may be a password, so it is not stored.
                let mut hasher = DefaultHasher::new();
                value.hash(&mut hasher);
                hashes.insert(format!("${name}"), hasher.finish().to_string());
            }
        }
        Ok(Self(hashes))
    }

    /// An input of `step` that was changed, added or removed since `earlier`.
    pub(super) fn change_since<'a>(&'a self, earlier: &'a Self, step: &Step) -> Option<&'a str> {
        let mut names = self.0.keys().chain(earlier.0.keys());
        names.find(|name| self.0.get(*name) != earlier.0.get(*name) && is_read_by(step, name)).map(String::as_str)
    }
}

fn is_read_by(step: &Step, name: &str) -> bool {
    // The manifest of any package can change the features with which the libraries of all others are built.
    name.ends_with("Cargo.toml") || !step.unread_prefixes().any(|prefix| name.starts_with(prefix))
}
