//! Runs one seed of whole clusters. The result is a summary, or a failure with the command that repeats it.

use std::panic::{AssertUnwindSafe, catch_unwind};

use parking_lot::Mutex;

use super::federation::Federation;
use super::world::World;
use crate::run::{Failure, WorldKind};
use crate::summary::Summary;
use crate::trace::Trace;

/// The first panic. A runtime catches those of its tasks, so they would not reach the world.
static PANIC: Mutex<Option<String>> = Mutex::new(None);

/// A world of whole servers. Each error is a broken rule.
pub(super) trait Simulated {
    /// No server has started yet.
    fn new(seed: u64) -> Self;
    fn found(&mut self) -> Result<(), String>;
    fn step(&mut self, step: u64) -> Result<(), String>;
    /// Repairs everything, and waits until the servers have recovered.
    fn heal(&mut self) -> Result<(), String>;
    fn trace(&self) -> &Trace;
    fn summary(&self) -> Summary;
}

/// Runs one seed for this many steps, and then until the cluster has recovered. The run follows from the seed only if
/// it has a process to itself whose random bytes do, as in the program `sim`.
///
/// # Errors
/// If a rule is broken, or the code under test panics.
pub fn run_cluster(seed: u64, steps: u64) -> Result<Summary, Failure> {
    run::<World>(WorldKind::Cluster, seed, steps)
}

/// The same for clusters with links between them.
///
/// # Errors
/// See [`run_cluster`].
pub fn run_federation(seed: u64, steps: u64) -> Result<Summary, Failure> {
    run::<Federation>(WorldKind::Federation, seed, steps)
}

fn run<W: Simulated>(kind: WorldKind, seed: u64, steps: u64) -> Result<Summary, Failure> {
    std::panic::set_hook(Box::new(|panic| {
        PANIC.lock().get_or_insert_with(|| panic.to_string());
    }));
    let mut world = W::new(seed);
    for step in 0..=steps + 1 {
        let lived = catch_unwind(AssertUnwindSafe(|| match step {
            0 => world.found(),
            _ if step > steps => world.heal(),
            _ => world.step(step),
        }));
        if let Some(broken) = PANIC.lock().take().or_else(|| lived.ok()?.err()) {
            let newest = world.trace().newest().map(str::to_owned).collect();
            return Err(Failure { world: kind, seed, step, steps, broken, newest });
        }
    }
    Ok(world.summary())
}
