//! Runs the tests in `conformance/http`, in which unchanged programs and libraries use the HTTP API. This module
//! builds the programs and installs the libraries. The tests start their own servers.

use std::fs;
use std::path::Path;
use std::process::Command;

use clap::Args;

use crate::workspace::{Failure, build_programs, root, run as run_command};

/// The options of `cargo xtask conformance-http`.
#[derive(Args, Default)]
pub(crate) struct HttpArguments {
    /// Send bodies of hundreds of MB, and let Schemathesis try 200 examples for each operation.
    #[arg(long)]
    full: bool,
    /// Test a release build.
    #[arg(long)]
    release: bool,
    /// Arguments for pytest, as in `-- -k curl`.
    #[arg(last = true)]
    pytest: Vec<String>,
}

/// Runs the tests. Fails if Python, Node.js, curl or Chromium is not installed.
pub(crate) fn run(arguments: &HttpArguments) -> Result<(), Failure> {
    let programs = build_programs(&["liftbridged", "liftbridge-admin"], arguments.release)?;
    let suite = root().join("conformance/http");
    let packages = programs.with_file_name("conformance-http");
    let (python, node) = (packages.join("python"), packages.join("node"));
    install(&suite.join("requirements.txt"), &python, install_for_python)?;
    install(&suite.join("package.json"), &node, install_for_node)?;
    let mut pytest = Command::new(python.join("bin/python"));
    pytest.args(["-m", "pytest"]).args(arguments.full.then_some("--full")).args(&arguments.pytest).current_dir(suite);
    pytest.env("LIFTBRIDGE_PROGRAMS", programs).env("NODE_PATH", node.join("node_modules"));
    run_command(&mut pytest)
}

/// Installs the packages of `list` into `directory`, unless it already has them. The installer finds a copy of the
/// list in the directory.
fn install(list: &Path, directory: &Path, installer: fn(&Path) -> Result<(), Failure>) -> Result<(), Failure> {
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

fn install_for_python(directory: &Path) -> Result<(), Failure> {
    run_command(Command::new("python3").args(["-m", "venv"]).arg(directory))?;
    let mut pip = Command::new(directory.join("bin/python"));
    // The tests import a small part of the modules. Compiling all of them would take longer than the installation.
    pip.args(["-m", "pip", "install", "--quiet", "--no-compile", "--no-deps", "--requirement", "requirements.txt"]);
    run_command(pip.current_dir(directory))
}

fn install_for_node(directory: &Path) -> Result<(), Failure> {
    let mut npm = Command::new("npm");
    npm.args(["install", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"]);
    run_command(npm.current_dir(directory))
}
