//! Runs one seed of a whole cluster. The result is a summary, or a failure with the command that repeats it.

use std::panic::{AssertUnwindSafe, catch_unwind};

use parking_lot::Mutex;

use super::world::World;
use crate::run::{Failure, WorldKind};
use crate::summary::Summary;

/// The first panic. A runtime catches those of its tasks, so they would not reach the world.
static PANIC: Mutex<Option<String>> = Mutex::new(None);

/// Runs one seed for this many steps, and then until the cluster has recovered. The run follows from the seed only if
/// it has a process to itself whose random bytes do, as in the program `sim`.
///
/// # Errors
/// If a rule is broken, or the code under test panics.
pub fn run_cluster(seed: u64, steps: u64) -> Result<Summary, Failure> {
    std::panic::set_hook(Box::new(|panic| {
        PANIC.lock().get_or_insert_with(|| panic.to_string());
    }));
    let mut world = World::new(seed);
    for step in 0..=steps + 1 {
        let lived = catch_unwind(AssertUnwindSafe(|| match step {
            0 => world.found(),
            _ if step > steps => world.heal(),
            _ => world.step(step),
        }));
        if let Some(broken) = PANIC.lock().take().or_else(|| lived.ok()?.err()) {
            let newest = world.trace().newest().map(str::to_owned).collect();
            return Err(Failure { world: WorldKind::Cluster, seed, step, steps, broken, newest });
        }
    }
    Ok(world.summary())
}
