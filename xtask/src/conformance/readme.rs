//! Runs the test in `conformance/readme`, which follows the README as a new user does.

use std::process::Command;

use clap::Args;

use super::libraries::{install, install_for_python};
use crate::workspace::{Failure, build_programs, root, run as run_command};

/// The options of `cargo xtask conformance readme`.
#[derive(Args, Default)]
pub(crate) struct ReadmeArguments {
    /// Really run `cargo demo`, `cargo setup` and `cargo install`, in a fresh clone. They compile everything again.
    #[arg(long)]
    full: bool,
    /// Arguments for pytest, as in `-- -k install`.
    #[arg(last = true)]
    pytest: Vec<String>,
}

/// Runs the test. Fails if Python, Go, curl or kcat is not installed, or if a port of the demo is in use.
pub(crate) fn run(arguments: &ReadmeArguments) -> Result<(), Failure> {
    let programs = build_programs(&["liftbridged", "liftbridge-admin", "liftbridge"], false)?;
    let (suite, python) = (root().join("conformance/readme"), programs.with_file_name("conformance-readme"));
    install(&suite.join("requirements.txt"), &python, install_for_python)?;
    let mut pytest = Command::new(python.join("bin/python"));
    pytest.args(["-m", "pytest"]).args(arguments.full.then_some("--full")).args(&arguments.pytest);
    run_command(pytest.env("LIFTBRIDGE_PROGRAMS", programs).current_dir(suite))
}
