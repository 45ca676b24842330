//! The Liftbridge server program. It reads the configuration, runs the server and returns an exit code.

mod arguments;
mod config;
mod descriptors;
mod flags;
mod logging;
mod master_keys;
mod process;
mod signals;

use std::io::Write as _;
use std::process::ExitCode;

use clap::Parser as _;
use clap::error::ErrorKind;

use arguments::Arguments;
use config::{Config, ConfigError, Documentation, Settings};

/// Exit code for an invalid command line.
const USAGE: u8 = 2;

fn main() -> ExitCode {
    let arguments = match Arguments::try_parse() {
        Ok(arguments) => arguments,
        Err(error) => return answer(&error),
    };
    if arguments.settings {
        return print(&Documentation { flags: arguments::flags() });
    }
    let config = match configure(&arguments) {
        Ok(config) => config,
        Err(error) => return fail(&error),
    };
    match process::run(config) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error),
    }
}

fn configure(arguments: &Arguments) -> Result<Config, ConfigError> {
    let settings = Settings::collect(arguments.config.as_deref(), std::env::vars_os(), arguments.given())?;
    Config::new(settings, |name| std::env::var_os(name))
}

/// Prints the page. The reader may close the output before the end, which is no error.
fn print(page: &Documentation) -> ExitCode {
    match write!(std::io::stdout(), "{page}") {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

/// Prints the error in one line.
fn fail(error: &dyn std::error::Error) -> ExitCode {
    eprintln!("liftbridged: {error}");
    ExitCode::FAILURE
}

/// Prints what clap returned instead of arguments. Help and version go to standard output, because the user asked
/// for them. Anything else is an error, which is printed in one line.
fn answer(error: &clap::Error) -> ExitCode {
    if matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion) {
        return if error.print().is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    let text = error.to_string();
    let reason = text.lines().next().unwrap_or_default().trim_start_matches("error: ");
    eprintln!("liftbridged: {reason} (see `liftbridged --help`)");
    ExitCode::from(USAGE)
}
