//! The simulation in the tests: seeds that are always tried, and that a seed is one run.

use liftbridge_tests::simulation::{Summary, run, run_cluster};

/// Seeds that are tried on every run of the tests; `cargo xtask sim` tries any number of others.
const SEEDS: u64 = 300;
const STEPS: u64 = 400;
/// Seeds that once broke a rule, with the steps it took. The bugs that they found are fixed; the seeds stay for as long
/// as the same rolls of the dice mean the same accidents. For good, tests of the log alone cover these bugs.
const ONCE_BROKEN: &[(u64, u64)] = &[(24, 220)];

/// The same for whole clusters, which take longer.
const CLUSTER_SEEDS: u64 = 20;
const CLUSTER_STEPS: u64 = 300;

#[track_caller]
fn check(seed: u64, steps: u64) -> usize {
    match run(seed, steps) {
        Ok(summary) => summary.acked,
        Err(failure) => panic!("{failure}"),
    }
}

#[test]
fn no_seed_breaks_a_rule() {
    let acked: usize = (0..SEEDS).map(|seed| check(seed, STEPS)).sum();
    assert!(acked > 1000, "the publishers get something done: {acked}");
}

#[test]
fn seeds_that_once_broke_a_rule_break_none_now() {
    for (seed, steps) in ONCE_BROKEN {
        check(*seed, *steps);
    }
}

#[test]
fn a_seed_is_one_run_and_another_seed_another() {
    let run = |seed| run(seed, STEPS).unwrap_or_else(|failure| panic!("{failure}"));
    let first = run(1);
    assert_eq!(first, run(1));
    assert_ne!(first.fingerprint, run(2).fingerprint);
}

/// The same for clusters. The bugs were a snapshot that was there for one start only, a server that was never heard
/// again, a failed sync that a restart forgot, a file `producers` that was never written after a read error, one
/// that was given up after a single read error, and a reset of a log that cut committed records before it failed.
const CLUSTERS_ONCE_BROKEN: &[(u64, u64)] =
    &[(3_000_504, 293), (3_000_259, 600), (14_000_540, 505), (100_341, 457), (300_409, 316), (31_000_050, 448)];

#[test]
fn cluster_seeds_that_once_broke_a_rule_break_none_now() {
    for (seed, steps) in CLUSTERS_ONCE_BROKEN {
        check_cluster(*seed, *steps);
    }
}

#[track_caller]
fn check_cluster(seed: u64, steps: u64) -> Summary {
    match run_cluster(seed, steps) {
        Ok(summary) => summary,
        Err(failure) => panic!("{failure}"),
    }
}

#[test]
fn no_seed_of_a_cluster_breaks_a_rule() {
    // On one thread, this test would outlast all others.
    let half = |first| Vec::from_iter((first..CLUSTER_SEEDS).step_by(2).map(|seed| check_cluster(seed, CLUSTER_STEPS)));
    let done: Vec<Summary> = std::thread::scope(|scope| {
        let odd = scope.spawn(|| half(1));
        half(0).into_iter().chain(odd.join().unwrap()).collect()
    });
    let sum = |count: fn(&Summary) -> usize| done.iter().map(count).sum::<usize>();
    let (acked, committed, duplicates) = (sum(|it| it.acked), sum(|it| it.committed), sum(|it| it.duplicates));
    assert!(acked > 500, "the publishers get something done: {acked}");
    assert!(committed > 500, "the consumers get something done: {committed}");
    assert!(duplicates > 200, "repeated messages are recognised: {duplicates}");
}

#[test]
fn a_seed_is_one_cluster_and_another_seed_another() {
    let run = |seed| run_cluster(seed, CLUSTER_STEPS).unwrap_or_else(|failure| panic!("{failure}"));
    let first = run(1);
    assert_eq!(first, run(1));
    assert_ne!(first.fingerprint, run(2).fingerprint);
}
