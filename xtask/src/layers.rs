//! Checks which of our crates depend on which others. `LAYERS` is the table of allowed dependencies. Adding one to
//! it is a design change and needs a reason.

use std::collections::BTreeMap;

use serde::Deserialize;

use crate::circles;
use crate::workspace::{Failure, cargo, output_of};

/// The rules for one crate.
struct Layer {
    name: &'static str,
    /// The crates of this workspace that the crate may depend on, except for its own tests.
    may_use: MayUse,
    /// External crates that the crate must not depend on, because they would mix in the job of another layer.
    never: &'static [&'static str],
}

enum MayUse {
    Only(&'static [&'static str]),
    Everything,
}

/// The crates from bottom to top. No crate may depend on one that comes later in this list.
const LAYERS: &[Layer] = &[
    Layer {
        name: "liftbridge-types",
        may_use: MayUse::Only(&[]),
        never: &["tokio", "prost", "tonic", "rand", "serde"],
    },
    Layer { name: "liftbridge-proto", may_use: MayUse::Only(&[]), never: &["axum"] },
    Layer { name: "liftbridge-tls", may_use: MayUse::Only(&[]), never: &["tokio", "tonic", "axum", "hyper"] },
    Layer {
        name: "liftbridge-trace",
        may_use: MayUse::Only(&["liftbridge-types"]),
        never: &["tokio", "prost", "tonic", "hyper"],
    },
    Layer {
        name: "liftbridge-otlp",
        may_use: MayUse::Only(&["liftbridge-types", "liftbridge-tls", "liftbridge-trace"]),
        never: &["axum", "raft"],
    },
    Layer {
        name: "liftbridge-commitlog",
        may_use: MayUse::Only(&["liftbridge-types"]),
        never: &["tokio", "prost", "tonic", "raft"],
    },
    Layer {
        name: "liftbridge-replication",
        may_use: MayUse::Only(&["liftbridge-types"]),
        never: &["tokio", "prost", "tonic", "rand", "raft", "parking_lot"],
    },
    Layer {
        name: "liftbridge-auth",
        may_use: MayUse::Only(&["liftbridge-types"]),
        never: &["tokio", "tonic", "prost", "axum", "hyper", "raft", "rand"],
    },
    Layer {
        name: "liftbridge-pool",
        may_use: MayUse::Only(&["liftbridge-auth"]),
        never: &["tonic", "prost", "axum", "hyper", "raft"],
    },
    Layer {
        name: "liftbridge-access-wire",
        may_use: MayUse::Only(&["liftbridge-types", "liftbridge-proto", "liftbridge-auth"]),
        never: &["tokio", "tonic"],
    },
    Layer {
        name: "liftbridge-audit",
        may_use: MayUse::Only(&["liftbridge-types", "liftbridge-auth"]),
        never: &["tonic", "prost", "axum", "hyper", "raft"],
    },
    Layer {
        name: "liftbridge-policy-file",
        may_use: MayUse::Only(&["liftbridge-auth"]),
        never: &["tonic", "prost", "axum", "hyper", "raft"],
    },
    Layer {
        name: "liftbridge-user-stores",
        may_use: MayUse::Only(&["liftbridge-types", "liftbridge-tls", "liftbridge-auth"]),
        never: &["tonic", "prost", "axum", "raft"],
    },
    Layer {
        name: "liftbridge-metadata-raft",
        may_use: MayUse::Only(&[
            "liftbridge-types",
            "liftbridge-proto",
            "liftbridge-commitlog",
            "liftbridge-auth",
            "liftbridge-access-wire",
        ]),
        never: &["axum", "hyper"],
    },
    Layer {
        name: "liftbridge-tiered-storage",
        may_use: MayUse::Only(&["liftbridge-types", "liftbridge-commitlog", "liftbridge-metadata-raft"]),
        never: &["object_store", "tonic", "prost", "hyper", "rand"],
    },
    Layer {
        name: "liftbridge-object-stores",
        may_use: MayUse::Only(&["liftbridge-tiered-storage"]),
        never: &["tonic", "prost", "axum", "raft"],
    },
    Layer {
        name: "liftbridge-log-tools",
        may_use: MayUse::Only(&["liftbridge-types", "liftbridge-commitlog"]),
        never: &["tokio", "tonic", "raft", "clap"],
    },
    Layer {
        name: "liftbridge-go-directory",
        may_use: MayUse::Only(&["liftbridge-types", "liftbridge-commitlog"]),
        never: &["tokio", "tonic", "raft"],
    },
    Layer {
        name: "liftbridge-schemas",
        may_use: MayUse::Only(&["liftbridge-types"]),
        never: &["tokio", "http", "axum", "hyper", "reqwest", "tonic", "raft", "rand"],
    },
    Layer {
        name: "liftbridge-registry-client",
        may_use: MayUse::Only(&["liftbridge-types", "liftbridge-tls", "liftbridge-schemas"]),
        never: &["tonic", "prost", "axum", "raft"],
    },
    Layer {
        name: "liftbridge-ingest-formats",
        may_use: MayUse::Only(&["liftbridge-types"]),
        never: &["tokio", "http", "axum", "hyper", "tonic", "rand"],
    },
    Layer {
        name: "liftbridge-partition",
        may_use: MayUse::Only(&[
            "liftbridge-types",
            "liftbridge-auth",
            "liftbridge-pool",
            "liftbridge-trace",
            "liftbridge-commitlog",
            "liftbridge-replication",
        ]),
        never: &["tonic", "prost", "axum", "hyper", "raft", "rand"],
    },
    Layer {
        name: "liftbridge-kafka-codec",
        // Of the commit log, it uses the format of Kafka's batches.
        may_use: MayUse::Only(&["liftbridge-commitlog"]),
        never: &["tonic", "prost", "axum", "hyper", "raft"],
    },
    Layer {
        name: "liftbridge-keeper",
        may_use: MayUse::Only(&["liftbridge-types", "liftbridge-auth", "liftbridge-commitlog", "liftbridge-partition"]),
        never: &["tonic", "prost", "axum", "hyper", "raft", "rand"],
    },
    Layer {
        name: "liftbridge-groups",
        may_use: MayUse::Only(&[
            "liftbridge-types",
            "liftbridge-auth",
            "liftbridge-commitlog",
            "liftbridge-metadata-raft",
            "liftbridge-partition",
            "liftbridge-keeper",
            "liftbridge-kafka-codec",
        ]),
        never: &["tokio", "tonic", "prost", "axum", "hyper", "raft", "rand"],
    },
    Layer {
        name: "liftbridge-transactions",
        may_use: MayUse::Only(&[
            "liftbridge-types",
            "liftbridge-auth",
            "liftbridge-commitlog",
            "liftbridge-partition",
            "liftbridge-keeper",
            "liftbridge-kafka-codec",
        ]),
        never: &["tokio", "tonic", "prost", "axum", "hyper", "raft", "rand"],
    },
    Layer {
        name: "liftbridge-queues",
        may_use: MayUse::Only(&[
            "liftbridge-types",
            "liftbridge-auth",
            "liftbridge-commitlog",
            "liftbridge-partition",
            "liftbridge-keeper",
        ]),
        never: &["tokio", "tonic", "prost", "axum", "hyper", "raft", "rand"],
    },
    Layer {
        name: "liftbridge-broker",
        may_use: MayUse::Only(&[
            "liftbridge-queues",
            "liftbridge-transactions",
            "liftbridge-keeper",
            "liftbridge-groups",
            "liftbridge-types",
            "liftbridge-auth",
            "liftbridge-commitlog",
            "liftbridge-replication",
            "liftbridge-metadata-raft",
            "liftbridge-partition",
            "liftbridge-tiered-storage",
            "liftbridge-schemas",
        ]),
        never: &["tonic", "prost", "axum", "hyper"],
    },
    Layer {
        name: "liftbridge-gate",
        may_use: MayUse::Only(&[
            "liftbridge-queues",
            "liftbridge-transactions",
            "liftbridge-pool",
            "liftbridge-types",
            "liftbridge-auth",
            "liftbridge-audit",
            "liftbridge-policy-file",
            "liftbridge-broker",
            "liftbridge-schemas",
        ]),
        never: &["tonic", "prost", "axum", "hyper", "raft"],
    },
    Layer {
        name: "liftbridge-nats",
        may_use: MayUse::Only(&[
            "liftbridge-pool",
            "liftbridge-gate",
            "liftbridge-types",
            "liftbridge-proto",
            "liftbridge-tls",
            "liftbridge-auth",
            "liftbridge-broker",
        ]),
        never: &["tonic", "axum", "hyper", "raft"],
    },
    Layer {
        name: "liftbridge-kafka",
        may_use: MayUse::Only(&[
            "liftbridge-queues",
            "liftbridge-transactions",
            "liftbridge-groups",
            "liftbridge-pool",
            "liftbridge-gate",
            "liftbridge-types",
            "liftbridge-auth",
            "liftbridge-commitlog",
            "liftbridge-broker",
            "liftbridge-kafka-codec",
        ]),
        never: &["tonic", "prost", "axum", "hyper", "raft"],
    },
    Layer {
        name: "liftbridge-kafka-bridge",
        may_use: MayUse::Only(&[
            "liftbridge-types",
            "liftbridge-tls",
            "liftbridge-auth",
            "liftbridge-commitlog",
            "liftbridge-kafka-codec",
        ]),
        never: &["tonic", "prost", "axum", "hyper", "raft"],
    },
    Layer {
        name: "liftbridge-listener",
        may_use: MayUse::Only(&[
            "liftbridge-auth",
            "liftbridge-gate",
            "liftbridge-pool",
            "liftbridge-tls",
            "liftbridge-trace",
            "liftbridge-types",
        ]),
        never: &["axum", "prost", "raft"],
    },
    Layer {
        name: "liftbridge-diagnostics",
        may_use: MayUse::Only(&["liftbridge-broker", "liftbridge-types"]),
        never: &["tonic", "prost", "axum", "hyper", "raft"],
    },
    Layer {
        name: "liftbridge-peer",
        may_use: MayUse::Only(&[
            "liftbridge-queues",
            "liftbridge-transactions",
            "liftbridge-auth",
            "liftbridge-broker",
            "liftbridge-listener",
            "liftbridge-pool",
            "liftbridge-proto",
            "liftbridge-tls",
            "liftbridge-types",
        ]),
        never: &["axum", "raft"],
    },
    Layer {
        name: "liftbridge-http",
        may_use: MayUse::Only(&[
            "liftbridge-queues",
            "liftbridge-transactions",
            "liftbridge-auth",
            "liftbridge-broker",
            "liftbridge-diagnostics",
            "liftbridge-gate",
            "liftbridge-ingest-formats",
            "liftbridge-listener",
            "liftbridge-pool",
            "liftbridge-proto",
            "liftbridge-types",
            "liftbridge-schemas",
        ]),
        never: &["tonic", "prost", "raft"],
    },
    Layer {
        name: "liftbridge-server-api",
        may_use: MayUse::Only(&[
            "liftbridge-queues",
            "liftbridge-transactions",
            "liftbridge-access-wire",
            "liftbridge-auth",
            "liftbridge-broker",
            "liftbridge-diagnostics",
            "liftbridge-gate",
            "liftbridge-listener",
            "liftbridge-pool",
            "liftbridge-proto",
            "liftbridge-trace",
            "liftbridge-types",
            "liftbridge-schemas",
        ]),
        never: &["raft"],
    },
    Layer {
        name: "liftbridge-client",
        // Of the commit log, it uses the format of batches.
        may_use: MayUse::Only(&[
            "liftbridge-types",
            "liftbridge-proto",
            "liftbridge-tls",
            "liftbridge-commitlog",
            "liftbridge-auth",
            "liftbridge-access-wire",
        ]),
        never: &["axum", "raft"],
    },
    Layer {
        name: "liftbridge-server",
        may_use: MayUse::Only(&[
            "liftbridge-transactions",
            "liftbridge-audit",
            "liftbridge-auth",
            "liftbridge-broker",
            "liftbridge-commitlog",
            "liftbridge-diagnostics",
            "liftbridge-gate",
            "liftbridge-http",
            "liftbridge-kafka",
            "liftbridge-listener",
            "liftbridge-nats",
            "liftbridge-object-stores",
            "liftbridge-otlp",
            "liftbridge-peer",
            "liftbridge-policy-file",
            "liftbridge-server-api",
            "liftbridge-trace",
            "liftbridge-types",
            "liftbridge-user-stores",
            "liftbridge-registry-client",
        ]),
        never: &["prost", "raft"],
    },
    Layer { name: "liftbridged", may_use: MayUse::Only(&["liftbridge-server"]), never: &["tokio", "clap"] },
    Layer {
        name: "liftbridge-admin",
        // The client's own functions use the types of `liftbridge-types`.
        may_use: MayUse::Only(&[
            "liftbridge-types",
            "liftbridge-client",
            "liftbridge-commitlog",
            "liftbridge-auth",
            "liftbridge-audit",
            "liftbridge-kafka-bridge",
            "liftbridge-log-tools",
            "liftbridge-policy-file",
            // `publish` reads CSV as the HTTP API does.
            "liftbridge-ingest-formats",
            // An import can write an archive without a server.
            "liftbridge-metadata-raft",
            "liftbridge-tiered-storage",
            "liftbridge-object-stores",
            "liftbridge-go-directory",
            "liftbridge-schemas",
            "liftbridge-registry-client",
        ]),
        never: &["prost", "axum", "raft"],
    },
    // One program in front of the other two. It shares the code of one of them and starts the other.
    Layer {
        name: "liftbridge",
        may_use: MayUse::Only(&["liftbridge-admin"]),
        never: &["tokio", "prost", "axum", "raft"],
    },
    Layer { name: "liftbridge-dice", may_use: MayUse::Only(&[]), never: &[] },
    Layer { name: "liftbridge-simulation", may_use: MayUse::Everything, never: &[] },
    Layer { name: "liftbridge-tests", may_use: MayUse::Everything, never: &[] },
    Layer { name: "liftbridge-released", may_use: MayUse::Only(&["liftbridge-admin"]), never: &[] },
    Layer { name: "liftbridge-benches", may_use: MayUse::Everything, never: &[] },
    Layer { name: "liftbridge-fuzz", may_use: MayUse::Everything, never: &[] },
    Layer { name: "xtask", may_use: MayUse::Only(&[]), never: &["tokio"] },
    // Built before the programs, so it depends on nothing.
    Layer { name: "liftbridge-install", may_use: MayUse::Only(&[]), never: &["clap", "serde"] },
];

/// A package of the workspace, with the fields that this check needs.
#[derive(Deserialize)]
struct Package {
    name: String,
    dependencies: Vec<Dependency>,
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
    /// `None` for an ordinary dependency, otherwise `dev` or `build`.
    kind: Option<String>,
}

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Package>,
}

/// Compares the table with the dependencies that cargo reports.
pub(crate) fn run() -> Result<(), Failure> {
    let output = output_of(&mut cargo(["metadata", "--format-version", "1", "--no-deps", "--locked"]))?;
    let metadata: Metadata =
        serde_json::from_str(&output).map_err(|error| Failure(format!("cargo metadata: {error}")))?;
    let mut wrong = wrong_arrows(LAYERS, &metadata.packages);
    wrong.extend(circles::findings()?);
    if wrong.is_empty() { Ok(()) } else { Err(Failure(format!("layers\n  {}", wrong.join("\n  ")))) }
}

/// Every dependency that the table does not allow, one line each.
fn wrong_arrows(layers: &[Layer], packages: &[Package]) -> Vec<String> {
    let rows: BTreeMap<&str, &Layer> = layers.iter().map(|layer| (layer.name, layer)).collect();
    let mut wrong = Vec::new();
    for package in packages {
        let Some(layer) = rows.get(package.name.as_str()) else {
            wrong.push(format!("`{}` has no row in the table of xtask/src/layers.rs", package.name));
            continue;
        };
        for dependency in &package.dependencies {
            let place_of = |name: &str| layers.iter().position(|layer| layer.name == name);
            let target = place_of(&dependency.name);
            let place = Place { is_ours: target.is_some(), is_below: target < place_of(layer.name) };
            wrong.extend(objection(layer, dependency, place));
        }
    }
    for layer in layers {
        if !packages.iter().any(|package| package.name == layer.name) {
            wrong.push(format!("the table has a row for `{}`, the workspace has no such crate", layer.name));
        }
    }
    wrong
}

/// The position of a dependency in the table.
struct Place {
    is_ours: bool,
    is_below: bool,
}

/// The problem with one dependency, if there is one. Tests may depend on every crate below their own, because tests
/// are not part of the programs.
fn objection(layer: &Layer, dependency: &Dependency, place: Place) -> Option<String> {
    let Place { is_ours: ours, is_below } = place;
    let (from, to) = (layer.name, dependency.name.as_str());
    let for_tests = dependency.kind.as_deref() == Some("dev");
    if !ours {
        // Tests may use external crates that the code must not use, for example an async runtime or random numbers.
        let forbidden = !for_tests && layer.never.contains(&to);
        return forbidden.then(|| format!("`{from}` depends on `{to}`, which it must never know"));
    }
    let allowed = match layer.may_use {
        MayUse::Everything => true,
        MayUse::Only(allowed) => allowed.contains(&to) || (for_tests && is_below),
    };
    (!allowed).then(|| format!("`{from}` depends on `{to}`{}", if for_tests { " in its tests" } else { "" }))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &[Layer] = &[
        Layer { name: "low", may_use: MayUse::Only(&[]), never: &["tokio"] },
        Layer { name: "high", may_use: MayUse::Only(&["low"]), never: &[] },
        Layer { name: "tests", may_use: MayUse::Everything, never: &[] },
    ];

    fn package(name: &str, dependencies: &[(&str, Option<&str>)]) -> Package {
        let dependency = |(name, kind): &(&str, Option<&str>)| Dependency {
            name: (*name).to_owned(),
            kind: kind.map(str::to_owned),
        };
        Package { name: name.to_owned(), dependencies: dependencies.iter().map(dependency).collect() }
    }

    #[track_caller]
    fn check(low: &[(&str, Option<&str>)], expected: &[&str]) {
        let packages = [
            package("low", low),
            package("high", &[("low", None)]),
            package("tests", &[("high", None), ("low", None)]),
        ];
        assert_eq!(wrong_arrows(TABLE, &packages), expected);
    }

    #[test]
    fn only_arrows_of_the_table_pass() {
        check(&[], &[]);
        check(&[("bytes", None)], &[]);
        check(&[("high", None)], &["`low` depends on `high`"]);
        check(&[("high", Some("build"))], &["`low` depends on `high`"]);
        check(&[("high", Some("dev"))], &["`low` depends on `high` in its tests"]);
        check(&[("tokio", None)], &["`low` depends on `tokio`, which it must never know"]);
        check(&[("tokio", Some("dev"))], &[]);
    }

    #[test]
    fn tests_may_use_what_stands_below() {
        const APART: &[Layer] = &[
            Layer { name: "low", may_use: MayUse::Only(&[]), never: &[] },
            Layer { name: "high", may_use: MayUse::Only(&[]), never: &[] },
        ];
        let wrong = |kind| wrong_arrows(APART, &[package("low", &[]), package("high", &[("low", kind)])]);
        assert_eq!(wrong(Some("dev")), Vec::<String>::new());
        assert_eq!(wrong(None), ["`high` depends on `low`"]);
    }

    #[test]
    fn crates_and_rows_come_in_pairs() {
        let packages = [package("low", &[]), package("high", &[]), package("stray", &[])];
        let expected = [
            "`stray` has no row in the table of xtask/src/layers.rs",
            "the table has a row for `tests`, the workspace has no such crate",
        ];
        assert_eq!(wrong_arrows(TABLE, &packages), expected);
    }

    #[test]
    fn no_row_allows_an_arrow_upward() {
        for (place, layer) in LAYERS.iter().enumerate() {
            let MayUse::Only(allowed) = layer.may_use else { continue };
            for name in allowed {
                let target = LAYERS.iter().position(|other| other.name == *name);
                assert!(target.is_some_and(|target| target < place), "`{}` -> `{name}` points upward", layer.name);
            }
        }
    }
}
