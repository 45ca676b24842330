//! A simulation of the whole protocol: several brokers with model logs, a model controller, and a network that
//! loses, duplicates, delays and reorders messages. A seed determines everything that happens, and a failure prints
//! its seed.
//!
//! To run more histories: `SEEDS=5000 cargo test -p liftbridge-replication --test protocol`. To repeat one history,
//! set `SEED=17` instead.

mod checker;
mod controller;
mod model_log;
mod node;
mod random;
mod world;

use std::time::Duration;

use world::World;

/// The number of histories that run by default. They take a fraction of a second.
const SEEDS: u64 = 150;
/// The number of steps in one history before the faults end.
const STEPS: u32 = 1500;

fn from_environment(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

fn run(seed: u64, steps: u32) -> World {
    let mut world = World::new(seed);
    for _ in 0..steps {
        world.step();
    }
    world.heal();
    world
}

/// Prints the seed of a history that panics.
struct Told(u64);

impl Drop for Told {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("the history of SEED={} failed", self.0);
        }
    }
}

#[test]
fn nothing_committed_is_lost_or_changed_whatever_happens() {
    let first = from_environment("SEED");
    let count = first.map_or_else(|| from_environment("SEEDS").unwrap_or(SEEDS), |_| 1);
    let first = first.unwrap_or(0);
    let mut committed = 0;
    for seed in first..first + count {
        let told = Told(seed);
        let world = run(seed, STEPS);
        committed += world.checker.committed_count();
        drop(told);
    }
    let least = count * 40;
    assert!(committed >= least, "only {committed} records were committed in {count} histories: they prove little");
}

/// Long enough for a few round trips, and much shorter than the allowed lag of a replica.
const SOON: Duration = Duration::from_secs(2);

#[test]
fn one_full_disk_does_not_delay_acknowledgements_for_long() {
    for seed in 0..60 {
        let told = Told(seed);
        let mut world = World::fair(seed);
        (0..300).for_each(|_| world.step());
        let full = usize::try_from(seed % 3).expect("it is small");
        let took = world.fill_and_wait(full, 30);
        assert!(took < SOON, "the disk of broker {full} is full, and the next acknowledgements take {took:?}");
        assert_ne!(world.leader(), full, "there are others that have room");
        world.heal();
        drop(told);
    }
}

#[test]
fn one_seed_is_one_history() {
    let traces: Vec<String> = (0..2).map(|_| run(11, STEPS).trace.clone()).collect();
    assert_eq!(traces[0], traces[1]);
    assert_ne!(traces[0], run(12, STEPS).trace);
}
