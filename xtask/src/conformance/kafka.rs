//! Runs the tests in `conformance/kafka`, in which Kafka's unchanged clients and tools meet the Kafka listener, and the
//! bridge meets Apache Kafka.

use clap::Args;

use super::pytest;
use crate::workspace::{Failure, run as run_command};

/// The options of `cargo xtask conformance kafka`.
#[derive(Args, Default)]
pub(crate) struct KafkaArguments {
    /// Also run Kafka's command line tools, Kafka Streams and Debezium. Needs PostgreSQL.
    #[arg(long)]
    full: bool,
    /// Only compare the speed of a release build with that of Apache Kafka.
    #[arg(long, conflicts_with = "full")]
    speed: bool,
    /// Arguments for pytest, as in `-- -k bridge`.
    #[arg(last = true)]
    pytest: Vec<String>,
}

/// Runs the tests. Fails if Python, Java, Maven, Go, Node.js or kcat is not installed.
pub(crate) fn run(arguments: &KafkaArguments) -> Result<(), Failure> {
    let mut pytest = pytest::command("kafka", arguments.speed)?;
    pytest.args(arguments.full.then_some("--full")).args(arguments.speed.then_some("--speed"));
    run_command(pytest.args(&arguments.pytest))
}
