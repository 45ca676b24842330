//! Chooses the steps of one run of CI.

use std::process::Command;

use super::step::{Step, Tier};
use crate::workspace::{Failure, output_of, root};

/// Another compiler or library can break anything, so these files pull in every step that any path pulls in.
const FOUNDATIONS: [&str; 3] = ["Cargo.lock", "Cargo.toml", "rust-toolchain.toml"];

/// The steps of a tier, and those that a changed path pulls in.
pub(super) struct Selection {
    tier: Tier,
    /// The commit from which `changed_paths` differ.
    base: Option<String>,
    changed_paths: Vec<String>,
}

impl Selection {
    /// A tier, with the steps for all paths that differ from the commit `base`. The full tier always has a base.
    pub(super) fn new(tier: Tier, base: Option<&str>) -> Result<Self, Failure> {
        let base = match base {
            Some(base) => Some(base.to_owned()),
            None if tier == Tier::Full => Some(start_of_branch()?),
            None => None,
        };
        let changed_paths = base.as_deref().map(paths_changed_since).transpose()?.unwrap_or_default();
        Ok(Self { tier, base, changed_paths })
    }

    pub(super) fn base(&self) -> Option<&str> {
        self.base.as_deref()
    }

    pub(super) fn has(&self, step: &Step) -> bool {
        step.tier <= self.tier || self.changed_path_of(step).is_some()
    }

    /// A changed path that pulls a step of a later tier into this one.
    pub(super) fn changed_path_of(&self, step: &Step) -> Option<&str> {
        if step.tier <= self.tier || step.pulling_prefixes().next().is_none() {
            return None;
        }
        let is_covered =
            |path: &&String| step.pulling_prefixes().chain(FOUNDATIONS).any(|prefix| path.starts_with(prefix));
        self.changed_paths.iter().find(is_covered).map(String::as_str)
    }
}

/// The newest commit that is published already. A guess in its place could leave out steps that the change needs.
fn start_of_branch() -> Result<String, Failure> {
    let commit = git(&["merge-base", "HEAD", "origin/main"]).map_err(|_| {
        Failure("this clone has no `origin/main`: name the last commit before your change with `--base`".to_owned())
    })?;
    Ok(commit.trim().to_owned())
}

fn paths_changed_since(base: &str) -> Result<Vec<String>, Failure> {
    let commit = git(&["rev-parse", "--verify", "--end-of-options", &format!("{base}^{{commit}}")])
        .map_err(|_| Failure(format!("`--base`: this clone has no commit `{base}`; fetch it, or use `--release`")))?;
    // Without renames, a file that has moved counts at both places.
    let changed = git(&["diff", "-z", "--name-only", "--no-renames", commit.trim(), "--"])?;
    let new = git(&["ls-files", "-z", "--others", "--exclude-standard"])?;
    Ok(changed.split_terminator('\0').chain(new.split_terminator('\0')).map(str::to_owned).collect())
}

fn git(arguments: &[&str]) -> Result<String, Failure> {
    output_of(Command::new("git").args(arguments).current_dir(root()))
}

#[cfg(test)]
mod tests {
    use super::super::steps;
    use super::*;

    fn names(tier: Tier, changed_paths: &[&str]) -> Vec<&'static str> {
        let changed_paths = changed_paths.iter().map(|path| (*path).to_owned()).collect();
        let selection = Selection { tier, base: None, changed_paths };
        steps::all().filter(|step| selection.has(step)).map(|step| step.name).collect()
    }

    /// The steps that a change of `path` adds to a tier.
    fn pulled_in_by(tier: Tier, path: &str) -> Vec<&'static str> {
        let plain = names(tier, &[]);
        names(tier, &[path]).into_iter().filter(|name| !plain.contains(name)).collect()
    }

    #[test]
    fn a_changed_path_pulls_its_suites_and_no_others_into_the_quick_tier() {
        assert_eq!(pulled_in_by(Tier::Quick, "CHANGELOG.md"), [""; 0]);
        assert_eq!(pulled_in_by(Tier::Quick, "docs/kafka.md"), ["conformance-manual"]);
        assert_eq!(pulled_in_by(Tier::Quick, "conformance/kafka/test_groups.py"), ["conformance-kafka"]);
        assert_eq!(pulled_in_by(Tier::Quick, "compose.cluster.yaml"), ["conformance-operations"]);
        for step in ["slow-tests", "cluster-faults"] {
            assert!(pulled_in_by(Tier::Quick, "crates/replication/src/lib.rs").contains(&step), "{step}");
        }
    }

    #[test]
    fn the_full_tier_has_a_step_of_the_release_tier_only_if_its_paths_have_changed() {
        assert_eq!(pulled_in_by(Tier::Full, "crates/broker/src/lib.rs"), [""; 0]);
        assert_eq!(pulled_in_by(Tier::Full, "crates/client/src/lib.rs"), ["docs", "packages", "other-systems"]);
        assert_eq!(pulled_in_by(Tier::Full, "fuzz/fuzz_targets/config.rs"), ["clippy"]);
        assert_eq!(pulled_in_by(Tier::Full, "ops/liftbridge.service"), ["dist"]);
    }

    #[test]
    fn another_library_pulls_in_every_check_that_needs_no_release_build() {
        let chosen = names(Tier::Quick, &["Cargo.lock"]);
        let left_out = Vec::from_iter(steps::all().map(|step| step.name).filter(|name| !chosen.contains(name)));
        assert_eq!(left_out, ["libraries", "code-size", "release-archive"]);
    }

    #[test]
    fn each_crate_of_the_product_pulls_in_a_suite() {
        for folder in ["crates", "bins"] {
            for entry in std::fs::read_dir(root().join(folder)).unwrap() {
                let path = format!("{folder}/{}/src/new.rs", entry.unwrap().file_name().display());
                assert!(!pulled_in_by(Tier::Quick, &path).is_empty(), "add {path} to a group in `paths.rs`");
            }
        }
    }

    #[test]
    fn the_quick_tier_has_the_tests_and_the_release_tier_has_every_step() {
        assert!(names(Tier::Quick, &[]).contains(&"tests"));
        assert_eq!(names(Tier::Release, &[]).len(), steps::all().count());
    }

    #[test]
    fn an_unknown_base_is_an_error_and_not_an_empty_change() {
        let selection = Selection::new(Tier::Quick, Some("no-such-commit"));
        assert!(selection.is_err_and(|error| error.0.contains("has no commit")));
    }
}
