//! The steps of CI: their tiers, and which of them run side by side.
//!
//! Tests with real servers wait about half of their time. So everything that only computes runs beside them, at the
//! lowest priority: the build of the Rust tests, the lints and the simulation.

use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use super::runner::{Lane, Step};
use crate::conformance::{http, kafka, manual, mqtt, operations, pytest, readme, security};
use crate::workspace::{Failure, build_programs, cargo, output_of, root, run as run_command, shown, target_directory};
use crate::{
    all_tests, cluster_test, conformance, dist, layers, lint, other_systems, packages, released, sim, site, tidy,
};

// A step names some of these groups. It joins the quick tier if a changed path begins with one of their prefixes.
const STORAGE: &[&str] = &[
    "crates/boxed/",
    "crates/types/",
    "crates/commitlog/",
    "crates/replication/",
    "crates/partition/",
    "crates/metadata-raft/",
    "crates/broker/",
    "crates/peer/",
];
const STATE_MACHINES: &[&str] = &[
    "crates/coordinator/",
    "crates/groups/",
    "crates/transactions/",
    "crates/queues/",
    "crates/schemas/",
    "crates/links/",
];
const ARCHIVE: &[&str] = &["crates/tiered-storage/", "crates/object-stores/"];
const SIMULATOR: &[&str] = &["tests/simulation/", "tests/dice/", "tests/mqtt-client/"];
const SLOW_TESTS: &[&str] = &["tests/src/", "tests/tests/system/", "crates/http/", "crates/listener/", "crates/nats/"];
const CLUSTER_TEST: &[&str] = &["tests/src/cluster_test", "tests/src/bin/cluster_test.rs", "crates/client/"];
const ALL_LISTENERS: &[&str] = &["crates/server/", "crates/gate/", "crates/listener-core/"];
const PYTEST: &[&str] = &["conformance/common/", "xtask/src/conformance"];
const KAFKA: &[&str] = &[
    "crates/kafka/",
    "crates/kafka-codec/",
    "crates/kafka-bridge/",
    "crates/registry-client/",
    "crates/broker/src/kafka",
    "crates/http/src/registry",
    "conformance/kafka/",
];
const HTTP: &[&str] = &["crates/http/", "crates/ingest-formats/", "crates/listener/", "conformance/http/"];
const MQTT: &[&str] = &["crates/mqtt", "crates/subject-tree/", "crates/broker/src/mqtt", "conformance/mqtt/"];
const SECURITY: &[&str] = &[
    "crates/auth/",
    "crates/access-wire/",
    "crates/audit/",
    "crates/gate/",
    "crates/errors/",
    "crates/listener/",
    "crates/policy-file/",
    "crates/pool/",
    "crates/tls/",
    "crates/user-stores/",
    "conformance/security/",
    "conformance/go/security/",
];
const OPERATIONS: &[&str] = &[
    "crates/server-api/",
    "crates/server/",
    "crates/diagnostics/",
    "crates/trace/",
    "crates/otlp/",
    "crates/tables/",
    "crates/log-tools/",
    "crates/go-directory/",
    "crates/version/",
    "crates/http/src/console",
    "bins/",
    "crates/cli/",
    "ops/",
    "compose",
    "Dockerfile",
    "docs/docker.md",
    "conformance/operations/",
];
const GO_CLIENTS: &[&str] = &[
    "crates/server-api/",
    "crates/nats/",
    "crates/broker/",
    "proto/",
    "conformance/go/",
    "tests/src/bin/go_conformance.rs",
];
const README_COMMANDS: &[&str] = &[
    "README.md",
    "docs/grpc.md",
    "bins/",
    "crates/cli/",
    "xtask/install/",
    "crates/client/examples/",
    "conformance/readme/",
];
const MANUAL: &[&str] = &["docs/", "examples/", "bins/", "crates/cli/", "conformance/manual/"];
const LIBRARIES: &[&str] = &[
    "crates/client/",
    "crates/commitlog/",
    "crates/types/",
    "crates/auth/",
    "crates/access-wire/",
    "crates/tls/",
    "proto/",
];
const PLATFORMS: &[&str] =
    &["bins/", "crates/cli/", "crates/partition/src/platform", "crates/server/", "xtask/src/other_systems"];

/// Some seeds of one simulated world.
struct Simulation {
    world: sim::World,
    seeds: u64,
    steps: u64,
}

/// The seeds are new in every run, so over time the runs cover more and more of them.
const SIMULATIONS: [Simulation; 4] = [
    Simulation { world: sim::World::Node, seeds: 200, steps: 400 },
    Simulation { world: sim::World::Cluster, seeds: 10, steps: 600 },
    Simulation { world: sim::World::Federation, seeds: 10, steps: 600 },
    Simulation { world: sim::World::Mqtt, seeds: 6, steps: 400 },
];

/// The duration of the cluster test in every run, in seconds. Its schedule of faults is new each time.
const CLUSTER_SECONDS: u64 = 30;

/// All other steps need these. Downloads overlap with the build.
pub(super) const PREPARATION: &[Lane] = &[
    &[
        Step::quick("format", || done(run_cargo(&["fmt", "--all", "--", "--check"]))),
        Step::quick("tidy", || done(tidy::run())),
        Step::quick("layers", || done(layers::run())),
        Step::quick("site", || done(site::run(&Default::default()))).needing(&["mdbook"]),
        Step::quick("build-programs", || {
            done(run_cargo(&["build", "--workspace", "--bins", "--examples", "--locked"]))
        }),
    ],
    // A suite that a path pulls in installs its libraries itself.
    &[Step::full("libraries", &[], || done(pytest::install_for_all())).needing(&["mvn"])],
];

/// These need the server's usual ports, and the README's commands need cargo's lock. So they run before all others.
pub(super) const README: &[Lane] = &[&[
    Step::full("conformance-readme", &[README_COMMANDS], || done(readme::run(&Default::default()))).needing(&["kcat"]),
    Step::full("conformance-manual", &[MANUAL], || done(manual::run(&Default::default()))).needing(&[
        "kcat",
        "mosquitto_pub",
        "mvn",
    ]),
]];

/// The steps that may be delayed. Those that need cargo's lock share a lane.
pub(super) const BACKGROUND: &[Lane] = &[
    &[
        Step::quick("build-tests", || done(run_cargo(&["build", "--workspace", "--tests", "--examples", "--locked"]))),
        Step::quick("released", || done(released::run(Default::default()))),
        Step::full("clippy", &[&["fuzz/"]], clippy),
        Step::full("docs", &[LIBRARIES], docs),
        Step::full("packages", &[LIBRARIES], || done(packages::run())),
    ],
    &[
        Step::quick("dependencies", dependencies).needing(&["cargo-deny"]),
        Step::quick("lint", || done(lint::run())).needing(&["actionlint", "shellcheck"]),
        Step::full("simulation", &[STORAGE, STATE_MACHINES, ARCHIVE, MQTT, SIMULATOR], || done(fresh_simulation())),
        Step::full("other-systems", &[PLATFORMS, LIBRARIES], || done(other_systems::run())).needing(&["rust-targets"]),
        Step::full("dist", &[&["xtask/src/dist", "ops/"]], pack_and_try).needing(&["buildah", "helm"]),
    ],
];

/// The steps that depend on real time, in stages. A stage begins when the one before it has ended.
pub(super) const STAGES: &[&[Lane]] = &[
    // These suites run one test at a time, and have long deadlines. So they can share two processors.
    &[
        &[Step::full("conformance-operations", &[OPERATIONS, ARCHIVE, PYTEST], || {
            done(operations::run(&Default::default()))
        })
        .needing(&[
            "chromium",
            "docker-compose",
            "helm",
            "ip",
            "kcat",
            "mandoc",
            "minio",
            "mosquitto_pub",
            "promtool",
            "systemd-analyze",
        ])],
        &[
            Step::full("conformance-kafka", &[ALL_LISTENERS, KAFKA, STATE_MACHINES, PYTEST], || {
                done(kafka::run(&Default::default()))
            })
            .needing(&["kcat", "mosquitto_pub", "mvn", "postgresql"]),
            Step::full("cluster-weather", &[STORAGE, CLUSTER_TEST], || done(short_cluster_test("weather", None))),
        ],
        &[
            Step::full("conformance-http", &[ALL_LISTENERS, HTTP, PYTEST], || done(http::run(&Default::default())))
                .needing(&["chromium"]),
            Step::full("conformance-security", &[ALL_LISTENERS, SECURITY, PYTEST], || done(security::run_in_ci()))
                .needing(&["kcat", "postgresql", "slapd"]),
            Step::full("conformance-mqtt", &[ALL_LISTENERS, MQTT, PYTEST], || done(mqtt::run(&Default::default())))
                .needing(&["kcat", "mosquitto", "mosquitto_pub"]),
        ],
    ],
    &[&[
        // These run for a fixed time. Beside other tests they would get fewer messages and faults done.
        Step::full("cluster-faults", &[STORAGE, CLUSTER_TEST], || done(short_cluster_test("all", Some("local")))),
        Step::full("cluster-tiered", &[STORAGE, ARCHIVE, CLUSTER_TEST], || {
            done(short_cluster_test("all", Some("tiered")))
        }),
        // Cargo waits here if `build-tests` has not ended yet.
        Step::quick("tests", all_tests::run).needing(&["nats-server"]),
        Step::full("slow-tests", &[STORAGE, STATE_MACHINES, ARCHIVE, SIMULATOR, SLOW_TESTS], all_tests::run_slow)
            .needing(&["nats-server"]),
        // It accepts no refusal, and a server that waits too long for a processor or the disk loses its lease.
        Step::full("conformance-go", &[ALL_LISTENERS, GO_CLIENTS], || done(conformance::run()))
            .needing(&["nats-server"]),
    ]],
];

pub(super) fn all() -> impl Iterator<Item = &'static Step> {
    [PREPARATION, README, BACKGROUND].into_iter().chain(STAGES.iter().copied()).flatten().copied().flatten()
}

pub(super) fn named(name: &str) -> Result<&'static Step, Failure> {
    all().find(|step| step.name == name).ok_or_else(|| {
        let names: Vec<&str> = all().map(|step| step.name).collect();
        Failure(format!("there is no step `{name}`, only {}", names.join(", ")))
    })
}

/// The builds have linted all other code. The feature adds the fuzz targets, which no other step compiles.
fn clippy() -> Result<String, Failure> {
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

/// Packs the programs that are built already, because an optimised build would take longer than the rest of CI.
fn pack_and_try() -> Result<String, Failure> {
    let out = target_directory()?.join("ci/dist");
    // The folder of an earlier run may or may not be there.
    let _ = std::fs::remove_dir_all(&out);
    let archive = dist::pack(&build_programs(&["liftbridged", "liftbridge-admin", "liftbridge"], false)?, &out)?;
    done(run_command(Command::new(root().join(".ci/try-archive")).arg(archive)))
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
    for Simulation { world, seeds, steps } in SIMULATIONS {
        println!("    {world:?}: seeds {seed}..{}", seed + seeds);
        sim::run(&sim::SimArguments { world, seed: Some(seed), steps, seeds, forever: false, release: false })?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;

    use super::*;

    /// A step's process finds it by its name. Of two steps with one name, the second would never run.
    #[test]
    fn no_two_steps_have_the_same_name() {
        assert_eq!(all().map(|step| step.name).collect::<BTreeSet<_>>().len(), all().count());
    }

    /// After a rename, a prefix would silently stop pulling in its suite.
    #[test]
    fn each_prefix_matches_a_path() {
        for prefix in all().flat_map(Step::path_prefixes) {
            let (folder, start) = prefix.rsplit_once('/').unwrap_or(("", prefix));
            let mut entries = fs::read_dir(root().join(folder)).into_iter().flatten().flatten();
            assert!(entries.any(|entry| entry.file_name().to_string_lossy().starts_with(start)), "{prefix}");
        }
    }
}
