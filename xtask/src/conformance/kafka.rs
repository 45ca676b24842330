//! Runs the tests in `conformance/kafka`, in which Kafka's unchanged clients and tools meet the Kafka listener, and the
//! bridge meets Apache Kafka. This module builds the programs and installs the libraries. The tests start the rest.

use std::process::Command;

use clap::Args;

use super::libraries::{install, install_for_java, install_for_node, install_for_python};
use crate::workspace::{Failure, build_programs, root, run as run_command};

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
    let programs = build_programs(&["liftbridged", "liftbridge-admin"], arguments.speed)?;
    let suite = root().join("conformance/kafka");
    let packages = programs.with_file_name("conformance-kafka");
    let (python, node, java) = (packages.join("python"), packages.join("node"), packages.join("java"));
    install(&suite.join("requirements.txt"), &python, install_for_python)?;
    install(&suite.join("package.json"), &node, install_for_node)?;
    install(&suite.join("pom.xml"), &java, install_for_java)?;
    let mut pytest = Command::new(python.join("bin/python"));
    pytest.args(["-m", "pytest"]).args(arguments.full.then_some("--full")).args(arguments.speed.then_some("--speed"));
    pytest.env("LIFTBRIDGE_PROGRAMS", programs).env("NODE_PATH", node.join("node_modules"));
    run_command(pytest.env("KAFKA_JARS", java.join("jars")).args(&arguments.pytest).current_dir(suite))
}
