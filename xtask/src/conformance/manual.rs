//! Runs the tests in `conformance/manual`: the example shops, the tutorials, and the first example of each guide.

use clap::Args;

use super::pytest;
use crate::workspace::{Failure, build_programs, run as run_command};

/// The options of `cargo xtask conformance manual`.
#[derive(Args, Default)]
pub(crate) struct ManualArguments {
    /// Arguments for pytest, as in `-- -k tutorial`.
    #[arg(last = true)]
    pytest: Vec<String>,
}

/// Runs the tests. Fails if a language of the examples is not installed, or if a usual port of the server is in use.
pub(crate) fn run(arguments: &ManualArguments) -> Result<(), Failure> {
    build_programs(&["liftbridge-shop"], false)?;
    // One tutorial moves away from a real Apache Kafka.
    pytest::install_for("kafka")?;
    let kafka_jars = pytest::folder("kafka")?.join("java/jars");
    run_command(pytest::command("manual", false)?.env("KAFKA_JARS", kafka_jars).args(&arguments.pytest))
}
