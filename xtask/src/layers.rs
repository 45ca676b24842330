//! Checks which of our crates depend on which others.

mod layer;
mod programs;
mod table;
mod tools;

use std::collections::BTreeMap;

use self::layer::{Layer, MayUse};
use self::programs::PROGRAMS;
use self::table::LAYERS;
use self::tools::TOOLS;
use crate::circles;
use crate::members::{Dependency, Package, Workspace};
use crate::workspace::Failure;

/// Compares the table with the dependencies that cargo reports.
pub(crate) fn run() -> Result<(), Failure> {
    let mut wrong = wrong_arrows(&[LAYERS, PROGRAMS, TOOLS].concat(), &Workspace::read()?.packages);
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
            let place = Rank { is_ours: target.is_some(), is_below: target < place_of(layer.name) };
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
struct Rank {
    is_ours: bool,
    is_below: bool,
}

/// The problem with one dependency, if there is one. Tests may depend on every crate below their own, because tests
/// are not part of the programs.
fn objection(layer: &Layer, dependency: &Dependency, place: Rank) -> Option<String> {
    let Rank { is_ours: ours, is_below } = place;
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
        Package {
            name: name.to_owned(),
            dependencies: dependencies.iter().map(dependency).collect(),
            targets: Vec::new(),
        }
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
        let layers = [LAYERS, PROGRAMS].concat();
        for (place, layer) in layers.iter().enumerate() {
            let MayUse::Only(allowed) = layer.may_use else { continue };
            for name in allowed {
                let target = layers.iter().position(|other| other.name == *name);
                assert!(target.is_some_and(|target| target < place), "`{}` -> `{name}` points upward", layer.name);
            }
        }
    }
}
