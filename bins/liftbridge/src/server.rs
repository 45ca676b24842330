//! `liftbridge server`: replaces this process with `liftbridged`, so that signals and the exit code are those of the
//! server.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::{Command, ExitCode};

use thiserror::Error;

const SERVER: &str = "liftbridged";

/// The server's program is missing, or cannot be run.
#[derive(Debug, Error)]
#[error(
    "cannot start `{}`: {error} (install `{SERVER}` in the folder of this program, or in one that PATH names)",
    program.display()
)]
pub(crate) struct CannotStart {
    pub(crate) program: PathBuf,
    pub(crate) error: std::io::Error,
}

#[derive(Debug, clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct ServerArguments {
    /// Flags of `liftbridged`; `liftbridge server --help` lists them.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, value_name = "FLAGS")]
    flags: Vec<OsString>,
}

/// Replaces this process with the server. Returns only if the server cannot be started, or if the operating system
/// cannot replace a process.
pub(crate) fn start(arguments: &ServerArguments) -> ExitCode {
    let program = program();
    let mut command = Command::new(&program);
    command.args(&arguments.flags);
    hand_over(&mut command).unwrap_or_else(|error| {
        eprintln!("error: {}", CannotStart { program, error });
        ExitCode::FAILURE
    })
}

/// The server program in the directory of this program. If there is none, the one that a shell would find.
pub(crate) fn program() -> PathBuf {
    let beside =
        std::env::current_exe().map(|own| own.with_file_name(format!("{SERVER}{}", std::env::consts::EXE_SUFFIX)));
    beside.ok().filter(|path| path.is_file()).unwrap_or_else(|| SERVER.into())
}

#[cfg(unix)]
fn hand_over(command: &mut Command) -> std::io::Result<ExitCode> {
    use std::os::unix::process::CommandExt;

    Err(command.exec())
}

#[cfg(not(unix))]
fn hand_over(command: &mut Command) -> std::io::Result<ExitCode> {
    let status = command.status()?;
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    Ok(code.map_or(ExitCode::FAILURE, ExitCode::from))
}
