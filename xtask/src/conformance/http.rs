//! Runs the tests in `conformance/http`, in which unchanged programs and libraries use the HTTP API.

use clap::Args;

use super::pytest;
use crate::workspace::{Failure, run as run_command};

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
    let mut pytest = pytest::command("http", arguments.release)?;
    run_command(pytest.args(arguments.full.then_some("--full")).args(&arguments.pytest))
}
