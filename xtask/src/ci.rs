//! The checks that a change has to pass, and which of them run side by side.
//!
//! Tests with real servers wait about half of their time. So everything that only computes runs beside them, at the
//! lowest priority: the build of the Rust tests, the lints and the simulation.

mod runner;
mod times;

use std::time::{SystemTime, UNIX_EPOCH};

use clap::Args;

use self::runner::{Lane, Priority, Runner, Step};
use crate::conformance::{http, kafka, operations, pytest, readme, security};
use crate::workspace::{Failure, cargo, output_of, run as run_command, shown};
use crate::{all_tests, cluster_test, conformance, layers, lint, packages, released, sim, tidy};

/// The options of `cargo xtask ci`.
#[derive(Args)]
pub(crate) struct CiArguments {
    /// Run only these steps, one after the other. An unknown name prints them.
    steps: Vec<String>,
}

/// The simulations that every run includes, with the number of seeds and the steps for each. The seeds are new in
/// every run, so over time the runs cover more and more of them.
const SIMULATIONS: &[(sim::World, u64, u64)] = &[(sim::World::Node, 200, 400), (sim::World::Cluster, 10, 600)];

/// The duration of the cluster test in every run, in seconds. Its schedule of faults is new each time.
const CLUSTER_SECONDS: u64 = 30;

/// All other steps need these. Downloads overlap with the build.
const PREPARATION: &[Lane] = &[
    &[
        Step::new("format", || done(run_cargo(&["fmt", "--all", "--", "--check"]))),
        Step::new("tidy", || done(tidy::run())),
        Step::new("layers", || done(layers::run())),
        Step::new("build-programs", || done(run_cargo(&["build", "--workspace", "--bins", "--examples", "--locked"]))),
    ],
    &[Step::new("libraries", || done(pytest::install_for_all()))],
];

/// The README's commands need cargo's lock, so they run before the background takes it.
const README: &[Lane] = &[&[Step::new("conformance-readme", || done(readme::run(&Default::default())))]];

/// The steps that may be delayed. Those that need cargo's lock share a lane.
const BACKGROUND: &[Lane] = &[
    &[
        Step::new("build-tests", || done(run_cargo(&["build", "--workspace", "--tests", "--examples", "--locked"]))),
        Step::new("clippy", clippy),
        Step::new("docs", docs),
        Step::new("released", || done(released::run(Default::default()))),
        Step::new("packages", || done(packages::run())),
    ],
    &[
        Step::new("dependencies", dependencies),
        Step::new("lint", || done(lint::run())),
        Step::new("simulation", || done(fresh_simulation())),
    ],
];

/// The steps that depend on real time, in stages. A stage begins when the one before it has ended.
const STAGES: &[&[Lane]] = &[
    // These suites run one test at a time, and have long deadlines. So they can share two processors.
    &[
        &[Step::new("conformance-operations", || done(operations::run(&Default::default())))],
        &[
            Step::new("conformance-kafka", || done(kafka::run(&Default::default()))),
            Step::new("cluster-weather", || done(short_cluster_test("weather", None))),
        ],
        &[
            Step::new("conformance-http", || done(http::run(&Default::default()))),
            Step::new("conformance-security", || done(security::run_in_ci())),
        ],
    ],
    &[&[
        // These run for a fixed time. Beside other tests they would get fewer messages and faults done.
        Step::new("cluster-faults", || done(short_cluster_test("all", Some("local")))),
        Step::new("cluster-tiered", || done(short_cluster_test("all", Some("tiered")))),
        // Cargo waits here if `build-tests` has not ended yet.
        Step::new("tests", all_tests::run),
        // It accepts no refusal, and a server that waits too long for a processor or the disk loses its lease.
        Step::new("conformance-go", || done(conformance::run())),
    ]],
];

/// Runs all steps, or the named ones. The last line names the step that failed, or the tests that were tried twice.
pub(crate) fn run(arguments: &CiArguments) -> Result<(), Failure> {
    if !arguments.steps.is_empty() {
        return arguments.steps.iter().try_for_each(|name| step_named(name)?.run_here());
    }
    let runner = Runner::new()?;
    runner.side_by_side(PREPARATION, Priority::Normal);
    runner.side_by_side(README, Priority::Normal);
    std::thread::scope(|scope| {
        scope.spawn(|| runner.side_by_side(BACKGROUND, Priority::Lowest));
        STAGES.iter().for_each(|lanes| runner.side_by_side(lanes, Priority::Normal));
    });
    runner.finish()
}

fn steps() -> impl Iterator<Item = &'static Step> {
    [PREPARATION, README, BACKGROUND].into_iter().chain(STAGES.iter().copied()).flatten().copied().flatten()
}

fn step_named(name: &str) -> Result<&'static Step, Failure> {
    steps().find(|step| step.name == name).ok_or_else(|| {
        let names: Vec<&str> = steps().map(|step| step.name).collect();
        Failure(format!("there is no step `{name}`, only {}", names.join(", ")))
    })
}

fn clippy() -> Result<String, Failure> {
    // The feature adds the fuzz targets, which no other step compiles.
    let all = ["clippy", "--quiet", "--workspace", "--all-targets", "--features", "liftbridge-fuzz/check"];
    done(run_cargo(&[&all[..], &["--locked", "--", "-D", "warnings"]].concat()))
}

fn docs() -> Result<String, Failure> {
    let mut command = cargo(["doc", "--quiet", "--workspace", "--no-deps", "--locked"]);
    // With `--examples`, cargo selects the same features as for clippy, and does not check the libraries again.
    command.args(["--lib", "--examples", "--bin", "liftbridged", "--bin", "liftbridge", "--bin", "xtask"]);
    println!("    {}", shown(&command));
    done(run_command(command.env("RUSTDOCFLAGS", "-D warnings")))
}

/// Its warnings fill pages, so they are shown only if it fails.
fn dependencies() -> Result<String, Failure> {
    let mut command = cargo(["deny", "--locked", "check", "--hide-inclusion-graph", "bans", "licenses", "sources"]);
    done(output_of(&mut command).map(|verdict| print!("{verdict}")))
}

/// The result of a check that the last line does not mention.
fn done(result: Result<(), Failure>) -> Result<String, Failure> {
    result.map(|()| String::new())
}

fn run_cargo(arguments: &[&str]) -> Result<(), Failure> {
    let mut command = cargo(arguments.iter().copied());
    println!("    {}", shown(&command));
    run_command(&mut command)
}

fn short_cluster_test(scenario: &str, storage: Option<&str>) -> Result<(), Failure> {
    cluster_test::run(&cluster_test::ClusterTestArguments {
        seed: None,
        seconds: CLUSTER_SECONDS,
        nodes: 3,
        scenario: scenario.to_owned(),
        storage: storage.map(str::to_owned),
        data: None,
        release: false,
    })
}

fn fresh_simulation() -> Result<(), Failure> {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).map_err(|error| Failure(error.to_string()))?;
    let seed = since_epoch.as_secs();
    for (world, seeds, steps) in SIMULATIONS {
        println!("    {world:?}: seeds {seed}..{}", seed + seeds);
        let (seed, world, seeds, steps) = (Some(seed), *world, *seeds, *steps);
        sim::run(&sim::SimArguments { world, seed, steps, seeds, forever: false, release: false })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// A step's process finds it by its name. Of two steps with one name, the second would never run.
    #[test]
    fn no_two_steps_have_the_same_name() {
        assert_eq!(steps().map(|step| step.name).collect::<BTreeSet<_>>().len(), steps().count());
    }
}
