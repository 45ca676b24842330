//! Runs the tests in `conformance/security`, in which unchanged clients and real user stores meet logins, rules and
//! quotas.

use clap::Args;

use super::pytest;
use crate::workspace::{Failure, run as run_command};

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
    let mut pytest = pytest::command("security", false)?;
    pytest.args(arguments.ci.then_some("--ci")).args(arguments.full.then_some("--full"));
    run_command(pytest.args(&arguments.pytest))
}

/// Runs the tests as `--ci` does.
pub(crate) fn run_in_ci() -> Result<(), Failure> {
    run(&SecurityArguments { ci: true, ..SecurityArguments::default() })
}
