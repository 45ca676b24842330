//! Runs the tests in `conformance/operations`, which use the programs as an operator does: with Prometheus, systemd's
//! tools, a trace collector and a browser. This module builds the programs and installs the libraries.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use clap::Args;

use super::libraries::{install, install_for_node, install_for_python};
use crate::workspace::{Failure, build_programs, cargo, root, run as run_command};

/// The options of `cargo xtask conformance operations` and `cargo xtask console`.
#[derive(Args, Default)]
pub(crate) struct OperationsArguments {
    /// Use a release build, the sizes of a large installation, and more real tools.
    #[arg(long)]
    full: bool,
    /// Arguments for pytest, as in `-- -k bundle`.
    #[arg(last = true)]
    pytest: Vec<String>,
}

/// The options of `cargo xtask upgrade-test`.
#[derive(Args)]
pub(crate) struct UpgradeArguments {
    /// The commit or tag of the older release.
    #[arg(long, value_name = "REVISION")]
    from: String,
}

/// Runs all tests.
pub(crate) fn run(arguments: &OperationsArguments) -> Result<(), Failure> {
    run_command(&mut pytest(arguments)?.0)
}

/// Runs the tests of the console, and keeps a picture of each page.
pub(crate) fn console(arguments: &OperationsArguments) -> Result<(), Failure> {
    let (mut pytest, folder) = pytest(arguments)?;
    let pictures = folder.join("pictures");
    run_command(pytest.arg("test_console.py").env("CONSOLE_PICTURES", &pictures))?;
    println!("the pictures are in {}", pictures.display());
    Ok(())
}

/// Builds an older release, and rolls a cluster from it to this one and back.
pub(crate) fn upgrade(UpgradeArguments { from }: &UpgradeArguments) -> Result<(), Failure> {
    let (mut pytest, folder) = pytest(&OperationsArguments::default())?;
    let (source, archive) = (folder.join("old-source"), folder.join("old-source.tar"));
    let failed = |error| Failure(format!("cannot make {} anew: {error}", source.display()));
    if source.exists() {
        fs::remove_dir_all(&source).map_err(failed)?;
    }
    fs::create_dir_all(&source).map_err(failed)?;
    run_command(Command::new("git").args(["archive", "--output"]).arg(&archive).arg(from).current_dir(root()))?;
    // With the times of their commit, cargo would take the files for older than a build of another release.
    run_command(Command::new("tar").args(["--extract", "--touch", "--file"]).arg(&archive).current_dir(&source))?;
    let target = folder.join("old-target");
    let mut build = cargo(["build", "--locked", "-p", "liftbridged", "-p", "liftbridge-admin", "--target-dir"]);
    run_command(build.arg(&target).current_dir(&source))?;
    run_command(pytest.arg("test_upgrades.py").env("LIFTBRIDGE_OLD_PROGRAMS", target.join("debug")))
}

/// The command that runs the tests, and the folder for their files.
fn pytest(arguments: &OperationsArguments) -> Result<(Command, PathBuf), Failure> {
    let programs = build_programs(&["liftbridged", "liftbridge-admin", "liftbridge"], arguments.full)?;
    let suite = root().join("conformance/operations");
    let folder = programs.with_file_name("conformance-operations");
    let (python, node) = (folder.join("python"), folder.join("node"));
    install(&suite.join("requirements.txt"), &python, install_for_python)?;
    install(&suite.join("package.json"), &node, install_for_node)?;
    let mut pytest = Command::new(python.join("bin/python"));
    pytest.args(["-m", "pytest"]).args(arguments.full.then_some("--full")).args(&arguments.pytest);
    pytest.env("LIFTBRIDGE_PROGRAMS", programs).env("NODE_PATH", node.join("node_modules")).current_dir(suite);
    Ok((pytest, folder))
}
