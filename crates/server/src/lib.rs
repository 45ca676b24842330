//! The Liftbridge server: it reads the configuration, puts the broker and its listeners together, and runs them.

mod arguments;
mod certificates;
mod config;
mod descriptors;
mod diagnostics;
mod flags;
mod in_process;
mod logging;
mod master_keys;
mod platform;
mod process;
mod supervisor;
mod systemd;

use std::ffi::OsString;
use std::fmt::Display;
use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory as _, FromArgMatches as _};

use arguments::Arguments;
use config::{Config, Documentation, Settings};
pub use in_process::{Addresses, InProcessServer, ServerError};
use supervisor::Supervisor;

/// Exit code for an invalid command line.
const USAGE: u8 = 2;
/// Exit code for a mistake that no restart mends. The service file tells systemd not to try again.
const CONFIGURATION: u8 = 78;

/// Which build this is. The program passes it in, so that a commit does not compile this crate again.
#[derive(Clone, Copy, Debug)]
pub struct Build {
    /// What `--version` prints after the program's name.
    pub version: &'static str,
    /// The commit, if it is known.
    pub revision: Option<&'static str>,
}

/// Does what `liftbridged` does with this command line, whose first word is the program's name. It blocks until a
/// signal stops the server.
///
/// The server takes over the log, the metrics and the signals of its process. [`InProcessServer`] does not.
pub fn run(command_line: impl IntoIterator<Item = impl Into<OsString> + Clone>, build: Build) -> ExitCode {
    let matches = Arguments::command().version(build.version).try_get_matches_from(command_line);
    let arguments = match matches.and_then(|matches| Arguments::from_arg_matches(&matches)) {
        Ok(arguments) => arguments,
        Err(error) => return answer(&error),
    };
    if arguments.settings {
        return print(&Documentation { flags: arguments::flags() });
    }
    let (config, listed) = match arguments.configure() {
        Ok(read) => read,
        Err(mistakes) => {
            return fail(&mistakes[..if arguments.check_config { mistakes.len() } else { 1 }], CONFIGURATION);
        }
    };
    if arguments.check_config {
        return check(&config);
    }
    match process::run(config, listed, arguments, Supervisor::System(None), build.revision) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&[&error], if error.is_lasting() { CONFIGURATION } else { 1 }),
    }
}

/// The mistakes in a configuration file, each in one line. It looks at no variable.
pub fn mistakes_in(file: &Path) -> Vec<String> {
    let mut settings = Settings::collect_all(Some(file), [], Vec::new());
    let mut mistakes = Vec::from_iter(settings.take_mistakes().iter().map(ToString::to_string));
    mistakes.extend(Config::new(settings, |_| None).err().map(|error| error.to_string()));
    mistakes
}

fn check(config: &Config) -> ExitCode {
    config.warnings.iter().for_each(|warning| eprintln!("liftbridged: warning: {warning}"));
    match process::check_files(config).as_slice() {
        [] => print(&"the configuration is valid\n"),
        mistakes => fail(mistakes, CONFIGURATION),
    }
}

/// Prints the page. The reader may close the output before the end, which is no error.
fn print(page: &impl Display) -> ExitCode {
    match write!(std::io::stdout(), "{page}") {
        Ok(()) => ExitCode::SUCCESS,
        Err(_) => ExitCode::FAILURE,
    }
}

/// Prints each error in one line.
fn fail(errors: &[impl Display], code: u8) -> ExitCode {
    for error in errors {
        if logging::is_json() { tracing::error!("{error}") } else { eprintln!("liftbridged: {error}") }
    }
    ExitCode::from(code)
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
