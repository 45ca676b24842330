//! Runs the tests in `conformance/operations`, which use the programs as an operator does: with Prometheus, systemd's
//! tools, a trace collector and a browser.

use std::fs;
use std::process::Command;

use clap::Args;

use super::pytest;
use crate::workspace::{Failure, build_programs, plain_cargo, root, run as run_command};

const SUITE: &str = "operations";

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
    // Only a build of the dev profile has the examples.
    let examples = build_programs(&[], false)?.join("examples");
    run_command(command(arguments)?.env("LIFTBRIDGE_EXAMPLES", examples))
}

/// Runs the tests of the console, and keeps a picture of each page.
pub(crate) fn console(arguments: &OperationsArguments) -> Result<(), Failure> {
    let pictures = pytest::folder(SUITE)?.join("pictures");
    run_command(
        command(arguments)?
            .args(["test_console.py", "test_console_moves.py", "test_console_queues.py", "test_console_tasks.py"])
            .args(["test_attention.py", "test_clients.py"])
            .env("CONSOLE_PICTURES", &pictures),
    )?;
    println!("the pictures are in {}", pictures.display());
    Ok(())
}

/// Builds an older release, and rolls a cluster from it to this one and back.
pub(crate) fn upgrade(UpgradeArguments { from }: &UpgradeArguments) -> Result<(), Failure> {
    let (mut pytest, folder) = (pytest::command(SUITE, false)?, pytest::folder(SUITE)?);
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
    let mut build = plain_cargo(["build", "--locked", "-p", "liftbridged", "-p", "liftbridge-admin", "--target-dir"]);
    run_command(build.arg(&target).current_dir(&source))?;
    pytest.args(["test_upgrades.py", "test_transactions.py", "test_balancing.py::test_wait_needs_no_list_of_moves"]);
    run_command(pytest.env("LIFTBRIDGE_OLD_PROGRAMS", target.join("debug")))
}

fn command(arguments: &OperationsArguments) -> Result<Command, Failure> {
    let mut pytest = pytest::command(SUITE, arguments.full)?;
    pytest.args(arguments.full.then_some("--full")).args(&arguments.pytest);
    Ok(pytest)
}
