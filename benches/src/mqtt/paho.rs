//! Runs the steps of the load generator in `benches/paho`, and reads their reports.

use std::process::Command;

use serde::Deserialize;

use crate::Failure;
use crate::go_program::{GoProgram, run_step};
use crate::process::ServerProcess;

/// What a step has measured. Fields that do not apply to it are 0.
#[derive(Clone, Copy, Debug, Deserialize)]
pub(super) struct Report {
    pub(super) clients: u32,
    pub(super) published: f64,
    /// The time until the last ack.
    pub(super) publish_seconds: f64,
    /// The messages that all subscribers together have got.
    pub(super) delivered: f64,
    /// The measured time. In a step with subscribers, it ends at the last delivery.
    pub(super) seconds: f64,
    /// The processor time of the server, in steps of 10 ms.
    pub(super) server_seconds: f64,
    /// The processor time of the load generator.
    pub(super) client_seconds: f64,
    /// The server's memory at the end.
    pub(super) resident_kib: f64,
}

/// The load generator.
pub(super) struct Paho(GoProgram);

impl Paho {
    pub(super) fn build() -> Result<Self, Failure> {
        GoProgram::build("paho").map(Self)
    }

    /// Runs a step against this server. Spaces separate the `flags`.
    pub(super) fn run(&self, server: &ServerProcess, step: &str, flags: &str) -> Result<Report, Failure> {
        let mut command = Command::new(self.0.path());
        command.arg(format!("-address={}", server.mqtt_address()?));
        command.arg(format!("-server-process={}", server.id())).args(flags.split(' '));
        Ok(serde_json::from_slice(&run_step(command, step)?.stdout)?)
    }
}
