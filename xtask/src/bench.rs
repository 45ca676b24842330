//! Builds and starts the measurements of the `benches` package. That package defines their options.

use std::ffi::OsString;
use std::process::Command;

use clap::Args;

use crate::workspace::{Failure, build_programs, run as run_command};

/// What is handed on as it stands, `--help` included.
#[derive(Args)]
#[command(disable_help_flag = true)]
pub(crate) struct BenchArguments {
    /// What to measure and how; `--help` lists it.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Builds the server and the measurements in release mode, and then runs the measurements.
pub(crate) fn run(arguments: &BenchArguments) -> Result<(), Failure> {
    let programs = build_programs(&["liftbridged", "ratios", "noop-server", "file-receiver", "least-server"], true)?;
    run_command(Command::new(programs.join("ratios")).args(&arguments.arguments))
}
