//! Runs the tests in `conformance/mqtt`, in which unchanged clients of MQTT use its listener.

use clap::Args;

use super::pytest;
use crate::workspace::{Failure, run as run_command};

/// The options of `cargo xtask conformance mqtt`.
#[derive(Args, Default)]
pub(crate) struct MqttArguments {
    /// Use a release build, and more clients, messages and kills.
    #[arg(long)]
    full: bool,
    /// Arguments for pytest, as in `-- -k will`.
    #[arg(last = true)]
    pytest: Vec<String>,
}

/// Runs the tests. Fails if Python, Node.js, Go, Mosquitto or kcat is not installed.
pub(crate) fn run(arguments: &MqttArguments) -> Result<(), Failure> {
    let mut pytest = pytest::command("mqtt", arguments.full)?;
    run_command(pytest.args(arguments.full.then_some("--full")).args(&arguments.pytest))
}
