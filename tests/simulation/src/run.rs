//! Runs one seed. The result is a summary, or a failure with the command that repeats it.

use std::fmt;

use super::summary::{ACKED, REUSED_FILES, Summary};
use super::world::World;

/// The kind of a simulated world.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WorldKind {
    /// One partition on one server.
    Node,
    /// Servers that form a cluster.
    Cluster,
    /// Clusters with links between them.
    Federation,
    /// A cluster with MQTT's clients.
    Mqtt,
    /// A cluster with JetStream's clients.
    JetStream,
    /// A cluster with JetStream streams that remove single messages.
    Removals,
    /// A cluster that keeps an Iceberg table.
    Tables,
}

impl WorldKind {
    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::Cluster => "cluster",
            Self::Federation => "federation",
            Self::Mqtt => "mqtt",
            Self::JetStream => "jetstream",
            Self::Removals => "removals",
            Self::Tables => "tables",
        }
    }
}

/// A broken rule.
#[derive(Debug)]
pub struct Failure {
    pub(super) world: WorldKind,
    pub(super) seed: u64,
    /// The step in which it was noticed. It is `steps + 1` if it was noticed after the last step.
    pub(super) step: u64,
    /// The planned number of steps.
    pub(super) steps: u64,
    pub(super) broken: String,
    pub(super) newest: Vec<String>,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { world, seed, step, steps, broken, newest } = self;
        for line in newest {
            writeln!(f, "    {line}")?;
        }
        writeln!(f, "seed {seed}, step {step}: {broken}")?;
        // A failure after the last step has the number `steps + 1`. What happens after the last step depends on the
        // number of steps, so do not add one.
        let (kind, steps) = (world.name(), step.min(steps));
        write!(f, "see it again: cargo xtask sim --world {kind} --seed {seed} --steps {steps}")
    }
}

/// Runs one seed for this many steps.
///
/// # Errors
/// If a rule is broken.
pub fn run(seed: u64, steps: u64) -> Result<Summary, Failure> {
    let mut world = World::new(seed);
    for step in 1..=steps {
        if let Err(broken) = world.step(step) {
            let newest = world.trace().newest().map(str::to_owned).collect();
            return Err(Failure { world: WorldKind::Node, seed, step, steps, broken, newest });
        }
    }
    let counts = [
        (ACKED, world.acked_count() as u64),
        (REUSED_FILES, world.reused_file_count()),
        ("openings", world.lives()),
        ("virtual seconds", world.virtual_time().as_secs()),
    ];
    let counts = counts.into_iter().map(|(name, count)| (name.to_owned(), count)).collect();
    Ok(Summary { fingerprint: world.trace().fingerprint(), counts })
}
