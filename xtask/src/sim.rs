//! Builds and starts the simulations of `tests/simulation`.

use std::path::PathBuf;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use clap::{Args, ValueEnum};

use crate::workspace::{Failure, build_programs, plain_cargo, run as run_command, target_directory};

/// What is simulated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum World {
    /// One partition on one server.
    Node,
    /// Servers that form a cluster.
    Cluster,
    /// Clusters with links between them.
    Federation,
    /// A cluster with MQTT's clients.
    Mqtt,
    /// A cluster with JetStream's clients.
    #[value(name = "jetstream")]
    JetStream,
    /// A cluster with JetStream streams that remove single messages.
    Removals,
    /// A cluster that keeps an Iceberg table.
    Tables,
    /// Each, in turn.
    #[value(alias = "both")]
    All,
}

impl World {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Cluster => "cluster",
            Self::Federation => "federation",
            Self::Mqtt => "mqtt",
            Self::JetStream => "jetstream",
            Self::Removals => "removals",
            Self::Tables => "tables",
            Self::All => "all",
        }
    }
}

/// Which simulations to run.
#[derive(Args)]
pub(crate) struct SimArguments {
    /// What is simulated.
    #[arg(long, value_enum, default_value_t = World::All)]
    world: World,
    /// The first seed; a fresh one when left out.
    #[arg(long)]
    seed: Option<u64>,
    /// Steps of each run.
    #[arg(long, default_value_t = 1000)]
    steps: u64,
    /// How many seeds, counted up from the first.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// Uses the optimised build of `cargo xtask soak`, which takes longer to compile and is several times as fast.
    #[arg(long, alias = "release")]
    optimized: bool,
}

/// Runs the seeds. If one fails, it prints the seed, the step and the command that repeats the run.
pub(crate) fn run(arguments: &SimArguments) -> Result<(), Failure> {
    let seed = arguments.seed.unwrap_or_else(fresh_seed);
    let program = if arguments.optimized { build_optimized()? } else { build_programs(&["sim"], false)?.join("sim") };
    let mut command = Command::new(program);
    let numbers = [("--seed", seed), ("--steps", arguments.steps), ("--seeds", arguments.seeds)];
    command.args(["--world", arguments.world.name()]);
    command.args(numbers.iter().flat_map(|(name, number)| [(*name).to_owned(), number.to_string()]));
    run_command(&mut command)
}

/// The first of a range of seeds. No run tries a seed in each millisecond, so a later run begins beyond that range.
pub(crate) fn fresh_seed() -> u64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    since_epoch.as_secs() * 1000 + u64::from(since_epoch.subsec_millis())
}

/// Builds the simulator optimised, but with debug assertions and overflow checks. Returns the path of the program.
pub(crate) fn build_optimized() -> Result<PathBuf, Failure> {
    run_command(&mut plain_cargo(["build", "--locked", "--profile", "soak", "--package", "liftbridge-simulation"]))?;
    Ok(target_directory()?.join("soak/sim"))
}
