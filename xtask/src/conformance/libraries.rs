//! Installs the libraries that a suite needs into the target directory.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::workspace::{Failure, run as run_command};

/// Installs the packages whose list is in this directory.
pub(crate) type Installer = fn(&Path) -> Result<(), Failure>;

/// Installs the packages of `list` into `directory`, unless it already has them. The installer finds a copy of the
/// list in the directory.
pub(crate) fn install(list: &Path, directory: &Path, installer: Installer) -> Result<(), Failure> {
    let failed = |error| Failure(format!("cannot install {} into {}: {error}", list.display(), directory.display()));
    let wanted = fs::read(list).map_err(failed)?;
    // This file is written last, so an installation that was interrupted begins anew.
    let installed = directory.join("installed");
    if fs::read(&installed).is_ok_and(|installed| installed == wanted) {
        return Ok(());
    }
    if directory.exists() {
        fs::remove_dir_all(directory).map_err(failed)?;
    }
    fs::create_dir_all(directory).map_err(failed)?;
    fs::write(directory.join(list.file_name().unwrap_or_default()), &wanted).map_err(failed)?;
    installer(directory)?;
    fs::write(installed, wanted).map_err(failed)
}

pub(crate) fn install_for_python(directory: &Path) -> Result<(), Failure> {
    run_command(Command::new("python3").args(["-m", "venv"]).arg(directory))?;
    let mut pip = Command::new(directory.join("bin/python"));
    // The tests import a small part of the modules. Compiling all of them would take longer than the installation.
    pip.args(["-m", "pip", "install", "--quiet", "--no-compile", "--no-deps", "--requirement", "requirements.txt"]);
    run_command(pip.current_dir(directory))
}

pub(crate) fn install_for_node(directory: &Path) -> Result<(), Failure> {
    let mut npm = Command::new("npm");
    npm.args(["install", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"]);
    run_command(npm.current_dir(directory))
}

pub(crate) fn install_for_java(directory: &Path) -> Result<(), Failure> {
    let mut maven = Command::new("mvn");
    maven.args(["--batch-mode", "--quiet", "dependency:copy-dependencies", "-DoutputDirectory=jars"]);
    run_command(maven.current_dir(directory))
}
