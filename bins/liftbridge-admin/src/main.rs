//! The program `liftbridge-admin`. The library of the same name does the work.

use std::process::ExitCode;

use clap::{CommandFactory, Parser};
use liftbridge_admin::{Arguments, Program};

fn main() -> ExitCode {
    liftbridge_admin::run(Arguments::parse(), Program { name: "liftbridge-admin", command_line: Arguments::command })
}
