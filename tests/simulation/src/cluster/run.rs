//! Runs one seed of whole clusters. The result is a summary, or a failure with the command that repeats it.

use std::panic::{AssertUnwindSafe, catch_unwind};

use parking_lot::Mutex;

use super::fault::ClusterFault;
use super::federation::Federation;
use super::jetstream::{JetStreamFault, RemovalFault};
use super::mqtt::MqttFault;
use super::tables::TableFault;
use super::world::{JetStreamWorld, MqttWorld, RemovalsWorld, TablesWorld, World};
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
/// it has a process to itself whose random bytes do, as in the program `sim`. A planted fault must break a rule.
///
/// # Errors
/// If a rule is broken, or the code under test panics.
pub fn run_cluster(seed: u64, steps: u64, fault: Option<ClusterFault>) -> Result<Summary, Failure> {
    run(World::new(seed).with_fault(fault), WorldKind::Cluster, seed, steps)
}

/// The same for clusters with links between them.
///
/// # Errors
/// See [`run_cluster`].
pub fn run_federation(seed: u64, steps: u64) -> Result<Summary, Failure> {
    run(Federation::new(seed), WorldKind::Federation, seed, steps)
}

/// The same for a cluster with MQTT's clients.
///
/// # Errors
/// See [`run_cluster`].
pub fn run_mqtt(seed: u64, steps: u64, fault: Option<MqttFault>) -> Result<Summary, Failure> {
    run(MqttWorld::new(seed).with_fault(fault), WorldKind::Mqtt, seed, steps)
}

/// The same for a cluster with JetStream's clients.
///
/// # Errors
/// See [`run_cluster`].
pub fn run_jetstream(seed: u64, steps: u64, fault: Option<JetStreamFault>) -> Result<Summary, Failure> {
    run(JetStreamWorld::new(seed).with_fault(fault), WorldKind::JetStream, seed, steps)
}

/// The same for a cluster with JetStream streams that remove single messages.
///
/// # Errors
/// See [`run_cluster`].
pub fn run_removals(seed: u64, steps: u64, fault: Option<RemovalFault>) -> Result<Summary, Failure> {
    run(RemovalsWorld::new(seed).with_fault(fault), WorldKind::Removals, seed, steps)
}

/// The same for a cluster that keeps an Iceberg table.
///
/// # Errors
/// See [`run_cluster`].
pub fn run_tables(seed: u64, steps: u64, fault: Option<TableFault>) -> Result<Summary, Failure> {
    run(TablesWorld::new(seed).with_fault(fault), WorldKind::Tables, seed, steps)
}

fn run(mut world: impl Simulated, kind: WorldKind, seed: u64, steps: u64) -> Result<Summary, Failure> {
    std::panic::set_hook(Box::new(|panic| {
        PANIC.lock().get_or_insert_with(|| panic.to_string());
    }));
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
