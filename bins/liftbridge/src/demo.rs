//! `liftbridge demo`: starts a server with sample data, shows a few commands, and removes everything at the end.

mod demo_server;

use std::io::{self, Write as _};
use std::path::Path;
use std::process::{Command, ExitCode, ExitStatus};

use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGQUIT, SIGTERM};
use signal_hook::iterator::Signals;
use thiserror::Error;

use crate::server::CannotStart;
use demo_server::{DemoServer, without_settings};

/// The sample is part of the program, so that an installed copy needs no checkout.
const SAMPLE: &[u8] = include_bytes!("../../../tests/data/nyc-weather-sample.csv");
const SAMPLE_FILE: &str = "weather.csv";

/// The commands that the demo shows and runs, after `liftbridge admin`.
const STEPS: [&str; 4] = [
    "streams create weather --partitions 2",
    "publish weather --csv --json-rows --file weather.csv --key-column origin",
    "subscribe weather --limit 3 --values",
    "tables create weather --every 5s",
];

#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct DemoArguments {
    /// Let the system choose the ports, instead of 9292, 9293, 9092 and 4222.
    #[arg(long)]
    free_ports: bool,
}

/// Why the demo did not start, or ended by itself.
#[derive(Debug, Error)]
enum DemoError {
    #[error(
        "the demo needs port {port} for {clients}, and another program has it: stop that program, or add `--free-ports`"
    )]
    PortInUse { port: u16, clients: &'static str },
    #[error("cannot write temporary files: {0}; set TMPDIR to a directory that can be written")]
    Directory(io::Error),
    #[error(transparent)]
    CannotStart(#[from] CannotStart),
    #[error("the server has ended ({0})")]
    ServerEnded(ExitStatus),
    #[error("the server printed `{0}` instead of its addresses: install `liftbridged` of this version")]
    UnknownServer(String),
    #[error("`liftbridge admin {step}` failed ({status})")]
    Step { step: &'static str, status: ExitStatus },
    #[error(transparent)]
    Io(#[from] io::Error),
}

pub(crate) fn run(arguments: DemoArguments) -> ExitCode {
    let Err(error) = run_until_stopped(arguments) else { return ExitCode::SUCCESS };
    // The error may be that the output is closed.
    let _ = writeln!(io::stderr(), "error: {error}");
    ExitCode::FAILURE
}

fn run_until_stopped(arguments: DemoArguments) -> Result<(), DemoError> {
    // From here on no signal ends this process before it has cleaned up.
    let mut signals = Signals::new([SIGINT, SIGQUIT, SIGTERM, SIGHUP, SIGCHLD])?;
    let outcome = DemoServer::start(arguments.free_ports).and_then(|mut server| {
        show_steps(&server)?;
        invite(&server)?;
        while signals.wait().all(|signal| signal == SIGCHLD) {
            server.check_running()?;
        }
        Ok(())
    });
    // Ctrl-C also reaches the server and the commands. Their end is then no failure.
    if signals.pending().any(|signal| signal != SIGCHLD) { Ok(()) } else { outcome }
}

fn show_steps(server: &DemoServer) -> Result<(), DemoError> {
    let directory = server.directory();
    std::fs::write(directory.join(SAMPLE_FILE), SAMPLE).map_err(DemoError::Directory)?;
    writeln!(io::stdout(), "Liftbridge runs in {}.", directory.display())?;
    writeln!(io::stdout(), "The sample is hourly weather at New York's three airports, from NOAA.")?;
    for step in STEPS {
        writeln!(io::stdout(), "\n$ liftbridge admin {step}")?;
        let mut command = without_settings(Command::new(std::env::current_exe()?));
        command.args(["admin", "--address", &server.addresses.grpc]).args(step.split(' ')).current_dir(directory);
        let status = command.status()?;
        if !status.success() {
            return Err(DemoError::Step { step, status });
        }
    }
    Ok(())
}

fn invite(server: &DemoServer) -> io::Result<()> {
    let demo_server::Addresses { grpc, http, kafka, nats, mqtt } = &server.addresses;
    let program = as_typed(&std::env::current_exe()?);
    writeln!(
        io::stdout(),
        "
Console  http://{http}
gRPC     {grpc}
HTTP     {http}
Kafka    {kafka}
NATS     {nats}
MQTT     {mqtt}

Try in another terminal:

  curl '{http}/v1/streams/weather/messages?limit=2'
  kcat -b {kafka} -C -t weather -c 2
  {program} admin --address {grpc} streams list
  {program} admin --address {grpc} tables describe weather

A server with the same protocols that keeps its data: {program} server --kafka-listen on --embedded-nats --mqtt-listen on

Ctrl-C stops the server and deletes its data."
    )
}

/// The word that starts `program` in a shell.
fn as_typed(program: &Path) -> String {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path).map(|folder| folder.join("liftbridge")).find(|file| file.is_file());
    if found.and_then(|file| file.canonicalize().ok()).as_deref() == Some(program) {
        return "liftbridge".to_owned();
    }
    let text = program.to_string_lossy();
    let is_plain = text.chars().all(|letter| letter.is_alphanumeric() || "/._-".contains(letter));
    if is_plain { text.into_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_is_quoted_if_a_shell_would_change_it() {
        assert_eq!(as_typed(Path::new("/opt/lb-1.0/liftbridge")), "/opt/lb-1.0/liftbridge");
        assert_eq!(as_typed(Path::new("/Ada's tools/liftbridge")), r"'/Ada'\''s tools/liftbridge'");
    }
}
