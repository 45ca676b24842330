//! Finds the Git commit that is being built, and gives it to the crate in environment variables.

use std::env;
use std::path::Path;
use std::process::Command;

/// Names the commit where Git cannot, as in a build from an archive of the source.
const REVISION_VARIABLE: &str = "SOURCE_REVISION";
/// Git's own abbreviation would depend on the size of the clone.
const REVISION_LENGTH: usize = 8;
/// Stands for the commit in a build with debug assertions.
const DEVELOPMENT: &str = "dev";

fn main() {
    println!("cargo::rerun-if-env-changed={REVISION_VARIABLE}");
    let given = env::var(REVISION_VARIABLE).ok().filter(|revision| !revision.is_empty());
    let release = env!("CARGO_PKG_VERSION");
    match given.or_else(own_revision) {
        Some(revision) => {
            println!("cargo::rustc-env=BUILT_REVISION={revision}");
            println!("cargo::rustc-env=BUILT_VERSION={release} ({revision})");
        }
        None => println!("cargo::rustc-env=BUILT_VERSION={release} (unknown commit)"),
    }
}

/// A build for tests does not watch Git. So a commit that changes no code compiles nothing there.
fn own_revision() -> Option<String> {
    if env::var_os("CARGO_CFG_DEBUG_ASSERTIONS").is_some() {
        Some(DEVELOPMENT.to_owned())
    } else {
        checked_out_commit()
    }
}

fn checked_out_commit() -> Option<String> {
    // Without this test, source that was unpacked inside of another repository would get that one's commit.
    if !Path::new("../../.git").exists() {
        return None;
    }
    // A checkout changes `HEAD`, and a commit changes the file of the branch. That file is missing while the branch
    // is in `packed-refs`, so its nearest folder is watched then.
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    for name in ["HEAD"].into_iter().chain(branch.as_deref()) {
        let path = git(&["rev-parse", "--git-path", name])?;
        let existing = Path::new(&path).ancestors().find(|path| path.exists())?;
        println!("cargo::rerun-if-changed={}", existing.display());
    }
    // A repository in Git's newer format keeps both in this folder instead.
    if let Some(tables) = git(&["rev-parse", "--git-path", "reftable"]).filter(|path| Path::new(path).exists()) {
        println!("cargo::rerun-if-changed={tables}");
    }
    Some(git(&["rev-parse", "HEAD"])?.get(..REVISION_LENGTH)?.to_owned())
}

/// The line that Git prints. `None` if Git fails or is not installed.
fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok().filter(|output| output.status.success())?;
    Some(String::from_utf8(output.stdout).ok()?.trim().to_owned())
}
