//! The facts that all files of a release share: target, version, commit and time.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::files::{names_in, set_usual_modes};
use super::target::Target;
use crate::workspace::{Failure, output_of, root, run};

/// All crates of the workspace have the same version.
pub(super) const VERSION: &str = env!("CARGO_PKG_VERSION");

pub(super) struct Release {
    pub(super) target: Target,
    /// The absolute path of the folder for the finished files.
    pub(super) out: PathBuf,
    /// The short name of the commit.
    pub(super) revision: String,
    /// The time of the commit in seconds since 1970, as `SOURCE_DATE_EPOCH` holds it.
    pub(super) epoch: String,
    /// The same time as a Debian changelog writes it.
    pub(super) date: String,
    /// The name and mail address of the committer.
    pub(super) maintainer: String,
}

impl Release {
    pub(super) fn of_checkout(target: Target, out: PathBuf) -> Result<Self, Failure> {
        let git = |arguments: &[&str]| output_of(Command::new("git").args(arguments).current_dir(root()));
        let of_commit = |field: &str| -> Result<String, Failure> {
            // Without `--abbrev`, the length of the name depends on the size of the clone.
            let text = git(&["log", "-1", "--no-show-signature", "--abbrev=8", &format!("--format={field}")])?;
            Ok(text.trim().to_owned())
        };
        let revision = of_commit("%h")?;
        if !git(&["--no-optional-locks", "status", "--porcelain"])?.is_empty() {
            eprintln!("warning: the release names the commit `{revision}`, but the work tree has other changes");
        }
        let (epoch, date, maintainer) = (of_commit("%ct")?, of_commit("%cD")?, of_commit("%cn <%ce>")?);
        Ok(Self { target, out, revision, epoch, date, maintainer })
    }

    /// The folder for unfinished files. It stays only after a failure.
    pub(super) fn work(&self) -> PathBuf {
        self.out.join("work")
    }

    /// Packs the content of `folder` into the file `name` of the release. Only a name with `.tar` at its end gives a
    /// file without compression.
    pub(super) fn tar(&self, folder: &Path, name: &str) -> Result<(), Failure> {
        set_usual_modes(folder)?;
        let mut tar = Command::new(self.target.tar());
        tar.args(["--create", "--format=gnu", "--sort=name", "--owner=0", "--group=0", "--numeric-owner"]);
        tar.arg(format!("--mtime=@{}", self.epoch));
        tar.args((!name.ends_with(".tar")).then_some("--use-compress-program=gzip --no-name"));
        run(tar.arg("--file").arg(self.out.join(name)).args(names_in(folder)?).current_dir(folder))
    }
}
