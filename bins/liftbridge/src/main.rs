//! One program for all of Liftbridge. `liftbridge admin` has the commands of `liftbridge-admin`, `liftbridge
//! server` starts `liftbridged`, and `liftbridge demo` shows both.

mod demo;
mod manuals;
#[cfg(test)]
mod reference;
mod server;
// `liftbridged` parses its flags itself. This program only needs them for completion scripts.
#[path = "../../../crates/server/src/flags.rs"]
mod server_flags;

use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use liftbridge_cli::{Arguments, Program, commands_behind};
use liftbridge_version::VERSION;

use crate::demo::DemoArguments;
use crate::server::ServerArguments;

/// A durable message log: its command line and its server.
#[derive(Debug, Parser)]
#[command(name = "liftbridge", version = VERSION, arg_required_else_help = true)]
struct CommandLine {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Manage a cluster, publish, subscribe, measure: the commands of `liftbridge-admin`.
    Admin(Box<Arguments>),
    /// Start a server: `liftbridged` with the same flags.
    Server(ServerArguments),
    /// Start a server on loopback with sample data and all protocols. Ctrl-C ends it and deletes its data.
    Demo(DemoArguments),
    /// Write the man pages and completion scripts of all three programs, for a package.
    #[command(hide = true)]
    Manuals {
        /// The folder that stands for `/usr/share`.
        share: std::path::PathBuf,
    },
}

/// What a user types before the commands of `liftbridge-admin`.
const ADMIN: &str = "liftbridge admin";

fn main() -> ExitCode {
    let given = CommandLine::from_arg_matches(&command_line().get_matches());
    match given.unwrap_or_else(|error| error.format(&mut command_line()).exit()).command {
        Command::Admin(arguments) => {
            liftbridge_cli::run(*arguments, Program { name: ADMIN, command_line: completed_command_line })
        }
        Command::Server(arguments) => server::start(&arguments),
        Command::Demo(arguments) => demo::run(arguments),
        Command::Manuals { share } => {
            let admin = commands_behind("liftbridge-admin", Arguments::command().version(VERSION));
            manuals::write(&share, command_line(), server_flags::Arguments::command().version(VERSION), admin)
        }
    }
}

fn command_line() -> clap::Command {
    CommandLine::command().mut_subcommand("admin", |admin| commands_behind(ADMIN, admin.version(VERSION)))
}

/// The command line with the flags of `liftbridged`, for completion scripts.
fn completed_command_line() -> clap::Command {
    command_line().mut_subcommand("server", |server| {
        let about = server.get_about().cloned().unwrap_or_default();
        server_flags::Arguments::command().name("server").about(about)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        command_line().debug_assert();
        completed_command_line().debug_assert();
    }

    #[test]
    fn usage_names_this_program() {
        let help = command_line().try_get_matches_from(["liftbridge", "admin", "publish", "--help"]).unwrap_err();
        assert!(help.to_string().contains("Usage: liftbridge admin publish "), "{help}");
    }

    #[test]
    fn admin_has_the_commands_of_the_other_program() {
        for line in [
            "liftbridge admin streams list",
            "liftbridge admin streams create --name foo --partitions 3",
            "liftbridge admin streams delete --name foo",
            "liftbridge admin groups list",
            "liftbridge admin cluster status --format json",
            "liftbridge admin --address a:1 subscribe foo --follow",
        ] {
            assert!(CommandLine::try_parse_from(line.split(' ')).is_ok(), "{line}");
        }
    }
}
