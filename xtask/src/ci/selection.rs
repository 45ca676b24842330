//! Chooses the steps of one run of CI.

use std::process::Command;

use super::runner::{Step, Tier};
use crate::workspace::{Failure, output_of, root};

/// Another compiler or library can break anything, so a change of these files pulls in every step.
const FOUNDATIONS: [&str; 3] = ["Cargo.lock", "Cargo.toml", "rust-toolchain.toml"];

pub(super) enum Selection {
    /// The steps of the quick tier, and those that one of these paths pulls in.
    Quick {
        changed_paths: Vec<String>,
    },
    Full,
}

impl Selection {
    /// The quick tier, with the suites for all paths that differ from the commit `base`.
    pub(super) fn quick(base: Option<&str>) -> Result<Self, Failure> {
        let Some(base) = base else { return Ok(Self::Quick { changed_paths: Vec::new() }) };
        let git = |arguments: &[&str]| output_of(Command::new("git").args(arguments).current_dir(root()));
        let commit = git(&["rev-parse", "--verify", "--end-of-options", &format!("{base}^{{commit}}")])
            .map_err(|_| Failure(format!("`--base`: this clone has no commit `{base}`; fetch it, or use `--full`")))?;
        // Without renames, a file that has moved counts at both places.
        let changed = git(&["diff", "-z", "--name-only", "--no-renames", commit.trim(), "--"])?;
        let new = git(&["ls-files", "-z", "--others", "--exclude-standard"])?;
        let paths = changed.split_terminator('\0').chain(new.split_terminator('\0'));
        Ok(Self::Quick { changed_paths: paths.map(str::to_owned).collect() })
    }

    pub(super) fn has(&self, step: &Step) -> bool {
        matches!(self, Self::Full) || matches!(step.tier, Tier::Quick) || self.changed_path_of(step).is_some()
    }

    /// A changed path that pulls a step of the full tier into the quick one.
    pub(super) fn changed_path_of(&self, step: &Step) -> Option<&str> {
        let Self::Quick { changed_paths } = self else { return None };
        let Tier::Full { .. } = step.tier else { return None };
        let is_covered =
            |path: &&String| step.path_prefixes().chain(FOUNDATIONS).any(|prefix| path.starts_with(prefix));
        changed_paths.iter().find(is_covered).map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::super::steps;
    use super::*;

    /// The steps that a change of `path` adds to the quick tier.
    fn pulled_in_by(path: &str) -> Vec<&'static str> {
        let selection = Selection::Quick { changed_paths: vec![path.to_owned()] };
        let plain = Selection::quick(None).unwrap();
        steps::all().filter(|step| selection.has(step) && !plain.has(step)).map(|step| step.name).collect()
    }

    #[test]
    fn a_changed_path_pulls_in_its_suites_and_no_others() {
        assert_eq!(pulled_in_by("CHANGELOG.md"), [""; 0]);
        assert_eq!(pulled_in_by("docs/kafka.md"), ["conformance-manual"]);
        assert_eq!(pulled_in_by("conformance/kafka/test_groups.py"), ["conformance-kafka"]);
        assert_eq!(pulled_in_by("compose.cluster.yaml"), ["conformance-operations"]);
        assert_eq!(
            pulled_in_by("Cargo.lock").len(),
            steps::all().filter(|step| matches!(step.tier, Tier::Full { .. })).count()
        );
        for step in ["simulation", "slow-tests", "cluster-faults"] {
            assert!(pulled_in_by("crates/replication/src/lib.rs").contains(&step), "{step}");
        }
    }

    #[test]
    fn each_crate_of_the_product_pulls_in_a_suite() {
        for folder in ["crates", "bins"] {
            for entry in std::fs::read_dir(root().join(folder)).unwrap() {
                let path = format!("{folder}/{}/src/new.rs", entry.unwrap().file_name().display());
                assert!(!pulled_in_by(&path).is_empty(), "add {path} to a step in `steps.rs`");
            }
        }
    }

    #[test]
    fn the_quick_tier_has_the_tests_and_the_full_one_has_every_step() {
        assert!(Selection::quick(None).unwrap().has(steps::named("tests").unwrap()));
        assert!(steps::all().all(|step| Selection::Full.has(step)));
    }

    #[test]
    fn an_unknown_base_is_an_error_and_not_an_empty_change() {
        assert!(Selection::quick(Some("no-such-commit")).is_err_and(|error| error.0.contains("has no commit")));
    }
}
