//! Runs the test in `conformance/readme`, which follows the README as a new user does.

use clap::Args;

use super::pytest;
use crate::workspace::{Failure, run as run_command};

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
    run_command(pytest::command("readme", false)?.args(arguments.full.then_some("--full")).args(&arguments.pytest))
}
