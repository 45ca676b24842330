//! The Liftbridge command line, as a library for the programs `liftbridge-admin` and `liftbridge`. It contains the
//! arguments, the output and the exit codes. It talks to clusters through `liftbridge-client` and reads data
//! directories through `liftbridge-log-tools`.

// `output` escapes what these macros would print unchanged.
#![deny(clippy::print_stdout, clippy::print_stderr)]

mod arguments;
mod commands;
mod confirmation;
mod connection;
mod credentials;
mod decoding;
mod failure;
mod isolation;
mod jobs_at_stake;
mod known_schemas;
mod message_columns;
mod message_view;
mod output;
mod program;
mod progress;
mod row_limit;
mod secrets;
mod stop_signal;
mod storage_view;
mod values;

use std::process::ExitCode;

pub use arguments::Arguments;
pub use commands::commands_behind;
pub use program::Program;

/// Runs a command of `program`.
pub fn run(arguments: Arguments, program: Program) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return failure::report(&failure::Failure::Runtime(error), program),
    };
    let outcome = runtime.block_on(commands::run(arguments, program));
    // A thread may still be waiting for standard input. It must not keep the process alive.
    runtime.shutdown_background();
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => failure::report(&failure, program),
    }
}
