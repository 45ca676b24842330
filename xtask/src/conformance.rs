//! Runs the suites in `conformance`, in which unchanged clients and tools meet real servers. This module has the Go
//! clients of Liftbridge and NATS. The other suites use pytest.

pub(crate) mod http;
pub(crate) mod jetstream;
pub(crate) mod kafka;
pub(crate) mod libraries;
pub(crate) mod manual;
pub(crate) mod mqtt;
pub(crate) mod operations;
pub(crate) mod pytest;
pub(crate) mod readme;
pub(crate) mod security;

use std::process::{Command, Stdio};

use clap::Subcommand;

use crate::workspace::{Failure, build_programs, run_to_end, shown};

/// The clients that `cargo xtask conformance` runs in place of the Go client.
#[derive(Subcommand)]
pub(crate) enum Suite {
    /// Runs the clients of JetStream. Needs Python, Node.js, Go and kcat.
    Jetstream(jetstream::JetStreamArguments),
    /// Runs Kafka's clients and tools, and the bridge. Needs Python, Java, Maven, Go, Node.js and kcat.
    Kafka(kafka::KafkaArguments),
    /// Runs the examples, and the commands of the manual. Needs Python, Node.js, Go, Java, Maven, curl and kcat.
    Manual(manual::ManualArguments),
    /// Runs the clients of MQTT. Needs Python, Node.js, Go, Mosquitto and kcat.
    Mqtt(mqtt::MqttArguments),
    /// Runs the tools of operators. Needs Python, Node.js, Chromium, promtool, helm, mandoc and systemd-analyze.
    Operations(operations::OperationsArguments),
    /// Runs the commands and programs of the README in their order. Needs Python, Go, curl and kcat.
    Readme(readme::ReadmeArguments),
}

/// Runs the Go clients. Fails if Go or `nats-server` is not installed.
pub(crate) fn run() -> Result<(), Failure> {
    let programs = build_programs(&["go_conformance", "liftbridged"], false)?;
    run_go(Command::new(programs.join("go_conformance")).env("LIFTBRIDGE_BIN_DIR", &programs))
}

/// Runs Go programs. If one fails, the error names the step: that line would be lost in the output of CI.
fn run_go(program: &mut Command) -> Result<(), Failure> {
    let ended = run_to_end(program.stdout(Stdio::inherit()))?;
    let errors = String::from_utf8_lossy(&ended.stderr);
    eprint!("{errors}");
    if ended.status.success() {
        return Ok(());
    }
    let step = errors.lines().find_map(|line| line.strip_prefix("FAIL "));
    let reason = step.map_or_else(|| ended.status.to_string(), |step| step.trim().to_owned());
    Err(Failure(format!("{} failed: {reason}", shown(program))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_of_a_program_names_the_step_that_failed() {
        let run = |script| run_go(Command::new("sh").args(["-c", script])).map_err(|failure| failure.0);
        assert_eq!(run("true"), Ok(()));
        assert!(
            run("printf 'FAIL  %s\\nmore' publish:refused >&2; exit 1").unwrap_err().ends_with(": publish:refused")
        );
        assert!(run("exit 3").unwrap_err().ends_with("failed: exit status: 3"));
    }
}
