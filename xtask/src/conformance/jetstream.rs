//! Runs the tests in `conformance/jetstream`, in which unchanged clients of JetStream use the NATS endpoint.

use clap::Args;

use super::pytest;
use crate::workspace::{Failure, run as run_command};

/// The options of `cargo xtask conformance jetstream`.
#[derive(Args, Default)]
pub(crate) struct JetStreamArguments {
    /// Use a release build, and more messages, seeds and kills.
    #[arg(long)]
    full: bool,
    /// Arguments for pytest, as in `-- -k backoff`.
    #[arg(last = true)]
    pytest: Vec<String>,
}

/// Runs the tests. Fails if Python, Node.js, Go or kcat is not installed.
pub(crate) fn run(arguments: &JetStreamArguments) -> Result<(), Failure> {
    let mut pytest = pytest::command("jetstream", arguments.full)?;
    run_command(pytest.args(arguments.full.then_some("--full")).args(&arguments.pytest))
}
