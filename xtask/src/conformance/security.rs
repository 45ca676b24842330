//! Runs the tests in `conformance/security`, in which unchanged clients and real user stores meet logins, rules and
//! quotas. This module builds the server and installs the libraries. The tests start everything else.

use std::process::Command;

use clap::Args;

use super::libraries::{install, install_for_python};
use crate::workspace::{Failure, build_programs, root, run as run_command};

/// The options of `cargo xtask conformance-security`.
#[derive(Args, Default)]
pub(crate) struct SecurityArguments {
    /// Fail if Go, slapd or PostgreSQL is missing. Accept a rate below its quota, because the machine may be busy.
    #[arg(long)]
    ci: bool,
    /// Also wait half a minute for the new key of a token issuer.
    #[arg(long)]
    full: bool,
    /// Arguments for pytest, as in `-- -k ldap`.
    #[arg(last = true)]
    pytest: Vec<String>,
}

/// Runs the tests. Fails if Python is not installed.
pub(crate) fn run(arguments: &SecurityArguments) -> Result<(), Failure> {
    let programs = build_programs(&["liftbridged"], false)?;
    let suite = root().join("conformance/security");
    let python = programs.with_file_name("conformance-security");
    install(&suite.join("requirements.txt"), &python, install_for_python)?;
    let mut pytest = Command::new(python.join("bin/python"));
    pytest.args(["-m", "pytest"]).args(arguments.ci.then_some("--ci")).args(arguments.full.then_some("--full"));
    run_command(pytest.args(&arguments.pytest).current_dir(suite).env("LIFTBRIDGE_PROGRAMS", programs))
}

/// Runs the tests as `--ci` does.
pub(crate) fn run_in_ci() -> Result<(), Failure> {
    run(&SecurityArguments { ci: true, ..SecurityArguments::default() })
}
