//! Runs every check that a change has to pass. Each check can also run as a command of its own.
//!
//! Tests with real servers wait for timeouts about half of their time. So the lints and the simulation run beside
//! them, at the lowest priority.

use std::process::Command;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use crate::workspace::{Failure, build_programs, cargo, note_programs_built, run as run_command, shown};
use crate::{all_tests, cluster_test, conformance, layers, lint, packages, released, sim, tidy};

/// The simulations that every run includes, with the number of seeds and the steps for each. The seeds are new in
/// every run, so over time the runs cover more and more of them.
const SIMULATIONS: &[(sim::World, u64, u64)] = &[(sim::World::Node, 200, 400), (sim::World::Cluster, 10, 600)];

/// The duration of the cluster test in every run, in seconds. Its schedule of faults is new each time.
const CLUSTER_SECONDS: u64 = 30;

/// A check, and what the last line of the output says of it; empty = nothing.
type Step = (&'static str, fn() -> Result<String, Failure>);

/// The checks that take seconds, and the build.
const BUILD: &[Step] = &[
    ("format", || done(run_cargo(&["fmt", "--all", "--", "--check"]))),
    ("tidy", || done(tidy::run())),
    ("layers", || done(layers::run())),
    ("build", || done(run_cargo(&["build", "--workspace", "--bins", "--tests", "--examples", "--locked"]))),
];

/// The checks that may be delayed. The first ones leave cargo's lock to the tests, which need it to begin.
const BACKGROUND: &[Step] = &[
    ("dependencies", || {
        done(run_cargo(&["deny", "--locked", "check", "--hide-inclusion-graph", "bans", "licenses", "sources"]))
    }),
    ("packages", || done(packages::run())),
    ("clippy", || {
        // The feature adds the fuzz targets, which no other step compiles.
        let all = ["clippy", "--quiet", "--workspace", "--all-targets", "--features", "liftbridge-fuzz/check"];
        done(run_cargo(&[&all[..], &["--locked", "--", "-D", "warnings"]].concat()))
    }),
    ("lint", || done(lint::run())),
    ("docs", || {
        let mut command = cargo(["doc", "--quiet", "--workspace", "--no-deps", "--locked"]);
        // With `--examples`, cargo selects the same features as for clippy, and does not check the libraries again.
        command.args(["--lib", "--examples", "--bin", "liftbridged", "--bin", "liftbridge", "--bin", "xtask"]);
        println!("    {}", shown(&command));
        done(run_command(command.env("RUSTDOCFLAGS", "-D warnings")))
    }),
    ("released", || done(released::run(released::ReleasedArguments::default()))),
    ("simulation", || done(fresh_simulation())),
];

/// The checks that depend on real time.
const TESTS: &[Step] = &[
    ("tests", all_tests::run),
    // This suite runs alone. It accepts no refusal, and a server that waits too long for a processor loses its lease.
    ("conformance", || done(conformance::run())),
    ("clients and operations", clients_and_operations),
    ("cluster", || done(short_cluster_test())),
];

/// These suites run one test at a time, and have long deadlines. So two of them can share two processors.
const CLIENT_SUITES: &[Step] = &[
    ("conformance-readme", || done(conformance::readme::run(&conformance::readme::ReadmeArguments::default()))),
    ("conformance-http", || done(conformance::http::run(&conformance::http::HttpArguments::default()))),
    ("conformance-security", || done(conformance::security::run_in_ci())),
    ("conformance-kafka", || done(conformance::kafka::run(&conformance::kafka::KafkaArguments::default()))),
];
const OPERATIONS_SUITE: &[Step] =
    &[("conformance-operations", || done(conformance::operations::run(&Default::default())))];

/// Runs all checks. The last line names the check that failed, or the tests that were tried twice.
pub(crate) fn run() -> Result<(), Failure> {
    let started = Instant::now();
    run_steps(BUILD)?;
    note_programs_built();
    let failed = |error| Failure(format!("cannot run the lints: {error}"));
    let mut command = Command::new("nice");
    command.args(["-n", "19"]).arg(build_programs(&["xtask"], false)?.join("xtask")).arg("ci-background");
    let (tested, checked) = side_by_side(|| run_steps(TESTS), || command.output());
    let checked = checked.map_err(failed)?;
    print!("{}", String::from_utf8_lossy(&checked.stdout));
    // The warnings of checks that passed would push a failed test out of sight.
    if !checked.status.success() {
        print!("{}", String::from_utf8_lossy(&checked.stderr));
    }
    let remarks = tested?;
    if !checked.status.success() {
        return Err(Failure("ci stopped at `cargo xtask ci-background`".to_owned()));
    }
    println!("ci passed in {:.0} s{remarks}", started.elapsed().as_secs_f64());
    Ok(())
}

/// Runs only the lints and the simulation.
pub(crate) fn background() -> Result<(), Failure> {
    run_steps(BACKGROUND).map(drop)
}

/// Runs the steps and stops at the first one that fails. Returns their remarks for the last line.
fn run_steps(steps: &[Step]) -> Result<String, Failure> {
    let mut remarks = String::new();
    for (name, step) in steps {
        println!("==> {name}");
        let started = Instant::now();
        remarks += &step().map_err(|failure| Failure(format!("ci stopped at `{name}`: {failure}")))?;
        println!("    {name}: ok in {:.1} s", started.elapsed().as_secs_f64());
    }
    Ok(remarks)
}

fn clients_and_operations() -> Result<String, Failure> {
    let (clients, operations) = side_by_side(|| run_steps(CLIENT_SUITES), || run_steps(OPERATIONS_SUITE));
    Ok(clients? + &operations?)
}

/// Runs `other` on a thread of its own, and waits for both.
fn side_by_side<T, U: Send>(one: impl FnOnce() -> T, other: impl FnOnce() -> U + Send) -> (T, U) {
    std::thread::scope(|scope| {
        let other = scope.spawn(other);
        (one(), other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    })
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

fn short_cluster_test() -> Result<(), Failure> {
    ["all", "weather"].into_iter().try_for_each(|scenario| {
        cluster_test::run(&cluster_test::ClusterTestArguments {
            seed: None,
            seconds: CLUSTER_SECONDS,
            nodes: 3,
            scenario: scenario.to_owned(),
            data: None,
            release: false,
        })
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
