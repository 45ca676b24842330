//! Builds and starts the cluster test of the `tests` package.

use std::path::PathBuf;
use std::process::Command;

use clap::Args;

use crate::workspace::{Failure, build_programs, root, run as run_command};

/// What to do to which cluster.
#[derive(Args)]
pub(crate) struct ClusterTestArguments {
    /// Decides what happens when; a fresh one when left out.
    #[arg(long)]
    pub(crate) seed: Option<u64>,
    /// How long there is load, in seconds. The weather takes as long as it has readings.
    #[arg(long, default_value_t = 120)]
    pub(crate) seconds: u64,
    /// How many servers: 3 or 5.
    #[arg(long, default_value_t = 3)]
    pub(crate) nodes: u64,
    /// One fault by its name, `all`, `transactions` or `weather`. An unknown name prints them.
    #[arg(long, default_value = "all")]
    pub(crate) scenario: String,
    /// `local` or `tiered`; one run with each when left out.
    #[arg(long)]
    pub(crate) storage: Option<String>,
    /// A file with the readings of the weather, plain or `.gz`; the project's sample when left out.
    #[arg(long)]
    pub(crate) data: Option<PathBuf>,
    /// Builds in release mode.
    #[arg(long)]
    pub(crate) release: bool,
}

/// Builds the servers and runs the test. The test fails if an acknowledged message is lost, or if replicas differ.
pub(crate) fn run(arguments: &ClusterTestArguments) -> Result<(), Failure> {
    let binaries = build_programs(&["cluster_test", "liftbridged", "liftbridge-admin"], arguments.release)?;
    let mut test = Command::new(binaries.join("cluster_test"));
    test.env("LIFTBRIDGE_BIN_DIR", &binaries).current_dir(root());
    if let Some(seed) = arguments.seed {
        test.args(["--seed", &seed.to_string()]);
    }
    test.args(["--seconds", &arguments.seconds.to_string(), "--nodes", &arguments.nodes.to_string()]);
    test.args(["--scenario", &arguments.scenario]);
    if let Some(storage) = &arguments.storage {
        test.args(["--storage", storage]);
    }
    if let Some(data) = &arguments.data {
        // The test runs in the project's root directory, so a relative path would no longer be valid there.
        let data = data.canonicalize().map_err(|error| Failure(format!("{}: {error}", data.display())))?;
        test.arg("--data").arg(data);
    }
    run_command(&mut test)
}
