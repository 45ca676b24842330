//! The program `liftbridge-admin`. The library `liftbridge-cli` does the work.

use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches};
use liftbridge_cli::{Arguments, Program};

fn main() -> ExitCode {
    let given = Arguments::from_arg_matches(&command_line().get_matches());
    let arguments = given.unwrap_or_else(|error| error.format(&mut command_line()).exit());
    liftbridge_cli::run(arguments, Program { name: "liftbridge-admin", command_line })
}

fn command_line() -> clap::Command {
    Arguments::command().version(liftbridge_version::VERSION)
}
