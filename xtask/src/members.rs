//! The packages of the workspace, and how to select some of them without compiling their libraries again.
//!
//! Cargo gives a library the features that the selected packages ask for. So `cargo test -p CRATE` compiles many
//! libraries a second time, and `cargo test --workspace --lib` compiles the tests of every crate. The way out is to
//! also select the packages that have no library. Together they ask for the features of the whole workspace, and
//! `--lib` builds nothing of them.

use serde::Deserialize;

use crate::workspace::{Failure, cargo, output_of};

/// The output of `cargo metadata`, with the fields that xtask needs.
#[derive(Deserialize)]
pub(crate) struct Workspace {
    pub(crate) packages: Vec<Package>,
}

#[derive(Deserialize)]
pub(crate) struct Package {
    pub(crate) name: String,
    pub(crate) dependencies: Vec<Dependency>,
    pub(crate) targets: Vec<Target>,
}

#[derive(Deserialize)]
pub(crate) struct Dependency {
    pub(crate) name: String,
    /// `None` for an ordinary dependency, otherwise `dev` or `build`.
    pub(crate) kind: Option<String>,
}

#[derive(Deserialize)]
pub(crate) struct Target {
    pub(crate) name: String,
    /// For example `lib`, `bin` or `test`.
    pub(crate) kind: Vec<String>,
    /// Whether `cargo test` runs it.
    pub(crate) test: bool,
}

impl Workspace {
    pub(crate) fn read() -> Result<Self, Failure> {
        let json = output_of(&mut cargo(["metadata", "--format-version", "1", "--no-deps", "--locked"]))?;
        serde_json::from_str(&json).map_err(|error| Failure(format!("cargo metadata: {error}")))
    }

    /// The flags of cargo that select the named packages, with the features of `--workspace`.
    pub(crate) fn selection_with_all_features<'a>(&'a self, names: &[&'a str]) -> Vec<&'a str> {
        let without_library = self.packages.iter().filter(|package| !package.targets.iter().any(Target::is_library));
        let all_names = without_library.map(|package| package.name.as_str()).chain(names.iter().copied());
        all_names.flat_map(|name| ["-p", name]).collect()
    }
}

impl Target {
    pub(crate) fn is_library(&self) -> bool {
        self.kind.iter().any(|kind| kind == "lib" || kind == "proc-macro")
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Each library that these packages need, with its features.
    fn libraries(selection: &[&str]) -> BTreeSet<String> {
        let mut tree = cargo(["tree", "--locked", "--offline", "--prefix=none", "--format={p} [{f}]"]);
        let lines = output_of(tree.args(selection)).unwrap();
        lines.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
    }

    #[test]
    fn the_packages_without_a_library_ask_for_the_features_of_the_whole_workspace() {
        let selected = libraries(&Workspace::read().unwrap().selection_with_all_features(&[]));
        let different = Vec::from_iter(selected.difference(&libraries(&["--workspace"])).cloned());
        assert!(different.is_empty(), "add the missing features to `bins/liftbridged/Cargo.toml`: {different:#?}");
    }
}
