//! The steps of CI: their tiers, and which of them run side by side.
//!
//! Tests with real servers wait about half of their time. So everything that only computes runs beside them, at the
//! lowest priority: the build of the Rust tests, the lints and the release build.

use std::path::Path;
use std::process::Command;

use super::paths::{
    ALL_LISTENERS, ARCHIVE, CLUSTER_TEST, DOCS, FOR_CONTRIBUTORS, FUZZ_AND_BENCHES, GO_CLIENTS, HTTP, HTTP_SUITE,
    JETSTREAM, KAFKA, KAFKA_SUITE, LIBRARIES, MANUAL, MANUAL_SUITES, MQTT, MQTT_SUITE, NETWORK, OPERATIONS,
    OPERATIONS_SUITE, PACKAGING, PLATFORMS, POWERCUT, PYTEST, PYTHON_SUITES, Paths, README_COMMANDS, RUST_TESTS,
    SECURITY, SIMULATOR, SLOW_TESTS, STATE_MACHINES, STORAGE, TABLES,
};
use super::step::{Lane, Step};
use crate::conformance::{http, jetstream, kafka, manual, mqtt, operations, pytest, readme, security};
use crate::workspace::{
    Failure, build_programs, build_release, cargo, output_of, root, run as run_command, shown, target_directory,
};
use crate::{
    all_tests, cluster_test, code_size, conformance, dist, layers, lint, other_systems, packages, released, site, tidy,
};

/// The duration of the cluster test in every run, in seconds. Its schedule of faults is new each time.
const CLUSTER_SECONDS: u64 = 30;

// What whole kinds of steps never read.
const UNREAD_BY_COMPILERS: &[Paths] = &[DOCS, FOR_CONTRIBUTORS, PYTHON_SUITES];
const UNREAD_BY_RUST_PROGRAMS: &[Paths] = &[DOCS, FOR_CONTRIBUTORS, PYTHON_SUITES, RUST_TESTS];
const UNREAD_BY_MANUAL_SUITES: &[Paths] = &[FOR_CONTRIBUTORS, RUST_TESTS, HTTP_SUITE, MQTT_SUITE, OPERATIONS_SUITE];
const UNREAD_BY_POWERCUT: &[Paths] =
    &[DOCS, FOR_CONTRIBUTORS, RUST_TESTS, HTTP_SUITE, KAFKA_SUITE, MANUAL_SUITES, MQTT_SUITE, OPERATIONS_SUITE];
const UNREAD_BY_JETSTREAM: &[Paths] =
    &[FOR_CONTRIBUTORS, RUST_TESTS, HTTP_SUITE, KAFKA_SUITE, MANUAL_SUITES, MQTT_SUITE, OPERATIONS_SUITE];
const UNREAD_BY_NETWORK: &[Paths] =
    &[FOR_CONTRIBUTORS, RUST_TESTS, HTTP_SUITE, KAFKA_SUITE, MANUAL_SUITES, MQTT_SUITE, OPERATIONS_SUITE];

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

/// Nothing runs beside these steps.
pub(super) const ALONE: &[Lane] = &[&[
    // These two need the server's usual ports, and the README's commands need cargo's lock.
    Step::full("conformance-readme", &[README_COMMANDS], || done(readme::run(&Default::default())))
        .needing(&["kcat"])
        .never_reading(UNREAD_BY_MANUAL_SUITES),
    Step::full("conformance-manual", &[MANUAL], || done(manual::run(&Default::default())))
        .needing(&["kcat", "mosquitto_pub", "mvn"])
        .never_reading(UNREAD_BY_MANUAL_SUITES),
    // It measures how long clients wait, which other load on the processors would lengthen.
    Step::full("conformance-network", &[ALL_LISTENERS, NETWORK, PYTEST], || done(pytest::run("network")))
        .needing(&["mvn"])
        .never_reading(UNREAD_BY_NETWORK),
]];

/// The steps that may be delayed. Those that need cargo's lock for the dev profile share a lane.
pub(super) const BACKGROUND: &[Lane] = &[
    &[
        Step::quick("build-tests", || done(run_cargo(&["build", "--workspace", "--tests", "--examples", "--locked"]))),
        Step::quick("released", || done(released::run(Default::default()))),
        Step::release("clippy", &[FUZZ_AND_BENCHES], clippy).never_reading(UNREAD_BY_COMPILERS),
        Step::release("docs", &[LIBRARIES], docs).never_reading(UNREAD_BY_COMPILERS),
        Step::release("packages", &[LIBRARIES], || done(packages::run())).never_reading(UNREAD_BY_RUST_PROGRAMS),
    ],
    &[
        Step::quick("dependencies", dependencies).needing(&["cargo-deny"]),
        Step::quick("lint", || done(lint::run())).needing(&["actionlint", "shellcheck"]),
        Step::release("other-systems", &[PLATFORMS, LIBRARIES], || done(other_systems::run()))
            .needing(&["rust-targets"])
            .never_reading(UNREAD_BY_COMPILERS),
        Step::release("dist", &[PACKAGING], pack_dev_build)
            .needing(&["buildah", "helm"])
            .never_reading(UNREAD_BY_RUST_PROGRAMS),
        // No path pulls these in, because they need a release build.
        Step::release("code-size", &[], || done(code_size::run())),
        Step::release("release-archive", &[], pack_release_build).needing(&["buildah", "helm"]),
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
        ])
        .never_reading(&[FOR_CONTRIBUTORS, RUST_TESTS, HTTP_SUITE, KAFKA_SUITE, MANUAL_SUITES, MQTT_SUITE])],
        &[
            Step::full("conformance-kafka", &[ALL_LISTENERS, KAFKA, STATE_MACHINES, PYTEST], || {
                done(kafka::run(&Default::default()))
            })
            .needing(&["kcat", "mosquitto_pub", "mvn", "postgresql"])
            .never_reading(&[
                FOR_CONTRIBUTORS,
                RUST_TESTS,
                HTTP_SUITE,
                MANUAL_SUITES,
                MQTT_SUITE,
                OPERATIONS_SUITE,
            ]),
            Step::full("cluster-weather", &[STORAGE, CLUSTER_TEST], || done(short_cluster_test("weather", None)))
                .never_reading(UNREAD_BY_RUST_PROGRAMS),
        ],
        &[
            Step::full("conformance-http", &[ALL_LISTENERS, HTTP, PYTEST], || done(http::run(&Default::default())))
                .needing(&["chromium"])
                .never_reading(&[
                    FOR_CONTRIBUTORS,
                    RUST_TESTS,
                    KAFKA_SUITE,
                    MANUAL_SUITES,
                    MQTT_SUITE,
                    OPERATIONS_SUITE,
                ]),
            Step::full("conformance-security", &[ALL_LISTENERS, SECURITY, PYTEST], || done(security::run_in_ci()))
                .needing(&["kcat", "postgresql", "slapd"])
                .never_reading(&[
                    DOCS,
                    FOR_CONTRIBUTORS,
                    RUST_TESTS,
                    HTTP_SUITE,
                    KAFKA_SUITE,
                    MANUAL_SUITES,
                    MQTT_SUITE,
                    OPERATIONS_SUITE,
                ]),
            Step::full("conformance-mqtt", &[ALL_LISTENERS, MQTT, PYTEST], || done(mqtt::run(&Default::default())))
                .needing(&["kcat", "mosquitto", "mosquitto_pub"])
                .never_reading(&[
                    DOCS,
                    FOR_CONTRIBUTORS,
                    RUST_TESTS,
                    HTTP_SUITE,
                    KAFKA_SUITE,
                    MANUAL_SUITES,
                    OPERATIONS_SUITE,
                ]),
            Step::full("conformance-jetstream", &[ALL_LISTENERS, JETSTREAM, PYTEST], || {
                done(jetstream::run(&Default::default()))
            })
            .needing(&["kcat"])
            .never_reading(UNREAD_BY_JETSTREAM),
            Step::full("conformance-tables", &[TABLES, PYTEST], || done(pytest::run("tables")))
                .needing(&["minio"])
                .never_reading(&[
                    DOCS,
                    FOR_CONTRIBUTORS,
                    RUST_TESTS,
                    HTTP_SUITE,
                    KAFKA_SUITE,
                    MANUAL_SUITES,
                    MQTT_SUITE,
                ]),
        ],
    ],
    &[&[
        // These run for a fixed time. Beside other tests they would get fewer messages and faults done.
        Step::full("cluster-faults", &[STORAGE, CLUSTER_TEST], || done(short_cluster_test("all", Some("local"))))
            .never_reading(UNREAD_BY_RUST_PROGRAMS),
        Step::full("cluster-tiered", &[STORAGE, ARCHIVE, CLUSTER_TEST], || {
            done(short_cluster_test("all", Some("tiered")))
        })
        .never_reading(UNREAD_BY_RUST_PROGRAMS),
        Step::full("conformance-powercut", &[STORAGE, POWERCUT, PYTEST], || done(pytest::run("powercut")))
            .never_reading(UNREAD_BY_POWERCUT),
        // Cargo waits here if `build-tests` has not ended yet. The tests of xtask read the whole repository.
        Step::quick("tests", all_tests::run).needing(&["nats-server"]).never_reading(&[]),
        // These include the fixed seeds of the simulated clusters. `cargo xtask soak` runs fresh ones.
        Step::full(
            "slow-tests",
            &[STORAGE, STATE_MACHINES, ARCHIVE, MQTT, TABLES, SIMULATOR, SLOW_TESTS],
            all_tests::run_slow,
        )
        .needing(&["nats-server"])
        .never_reading(&[FOR_CONTRIBUTORS, PYTHON_SUITES]),
        // It accepts no refusal, and a server that waits too long for a processor or the disk loses its lease.
        Step::full("conformance-go", &[ALL_LISTENERS, GO_CLIENTS], || done(conformance::run()))
            .needing(&["nats-server"])
            .never_reading(UNREAD_BY_RUST_PROGRAMS),
    ]],
];

pub(super) fn all() -> impl Iterator<Item = &'static Step> {
    [PREPARATION, ALONE, BACKGROUND].into_iter().chain(STAGES.iter().copied()).flatten().copied().flatten()
}

pub(super) fn named(name: &str) -> Result<&'static Step, Failure> {
    all().find(|step| step.name == name).ok_or_else(|| {
        let names: Vec<&str> = all().map(|step| step.name).collect();
        Failure(format!("there is no step `{name}`, only {}", names.join(", ")))
    })
}

/// The builds have linted all other code, but they compile neither the fuzz targets nor Criterion's benchmarks.
fn clippy() -> Result<String, Failure> {
    let targets = ["--workspace", "--bins", "--bench", "*", "--features", "liftbridge-fuzz/check"];
    done(run_cargo(&[&["clippy", "--quiet", "--locked"], &targets[..], &["--", "-D", "warnings"]].concat()))
}

fn docs() -> Result<String, Failure> {
    let mut command = cargo(["doc", "--quiet", "--workspace", "--no-deps", "--locked"]);
    // With `--examples`, cargo selects the same features as for clippy, and does not check the libraries again.
    command.args(["--lib", "--examples", "--bin", "liftbridged", "--bin", "liftbridge", "--bin", "xtask"]);
    println!("    {}", shown(&command));
    done(run_command(command.env("RUSTDOCFLAGS", "-D warnings")))
}

/// Packs the programs that are built already, so that a change of the packages needs no release build.
fn pack_dev_build() -> Result<String, Failure> {
    pack_and_try(&build_programs(&["liftbridged", "liftbridge-admin", "liftbridge"], false)?, "dist")
}

fn pack_release_build() -> Result<String, Failure> {
    let programs = build_release()?;
    // The other tests have dev builds, which do not name their commit.
    let commit = output_of(Command::new("git").args(["rev-parse", "HEAD"]).current_dir(root()))?;
    let version = output_of(Command::new(programs.join("liftbridged")).arg("--version"))?;
    if !commit.get(..8).is_some_and(|digits| version.contains(digits)) {
        return Err(Failure(format!("`{}` does not name the commit {}", version.trim(), commit.trim())));
    }
    pack_and_try(&programs, "release-archive")
}

/// Packs the programs into this folder of `target/ci`, and runs the demo from the archive.
fn pack_and_try(programs: &Path, folder: &str) -> Result<String, Failure> {
    let out = target_directory()?.join("ci").join(folder);
    // The folder of an earlier run may or may not be there.
    let _ = std::fs::remove_dir_all(&out);
    let archive = dist::pack(programs, &out)?;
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
        for prefix in all().flat_map(|step| step.pulling_prefixes().chain(step.unread_prefixes())) {
            let (folder, start) = prefix.rsplit_once('/').unwrap_or(("", prefix));
            let mut entries = fs::read_dir(root().join(folder)).into_iter().flatten().flatten();
            assert!(entries.any(|entry| entry.file_name().to_string_lossy().starts_with(start)), "{prefix}");
        }
    }

    /// A suite names a file by a text such as `"docs/http.md"`, and imports another suite by `../kafka`.
    #[test]
    fn no_suite_names_a_path_that_it_is_said_never_to_read() {
        for step in all() {
            let Some(suite) = step.name.strip_prefix("conformance-") else { continue };
            for prefix in step.unread_prefixes().map(|prefix| prefix.trim_end_matches('/')) {
                let mut grep = Command::new("git");
                grep.args(["grep", "--untracked", "--fixed-strings", "-e", &format!("\"{prefix}")]);
                if let Some(other_suite) = prefix.strip_prefix("conformance/") {
                    grep.args(["-e", &format!("../{other_suite}")]);
                }
                grep.args(["--", &format!("conformance/{suite}"), "conformance/common", ":!*.md"]).current_dir(root());
                let found = grep.output().unwrap();
                let lines = String::from_utf8_lossy(&found.stdout);
                assert_eq!(found.status.code(), Some(1), "`{}` reads `{prefix}`:\n{lines}", step.name);
            }
        }
    }
}
