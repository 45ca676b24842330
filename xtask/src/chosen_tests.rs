//! Runs some tests with the flags and features of CI, and builds no other tests for that.

use std::process::Command;

use clap::Args;

use crate::members::{Package, Workspace};
use crate::workspace::{Failure, cargo, run as run_command};

/// The options of `cargo xtask test`.
#[derive(Args)]
pub(crate) struct TestArguments {
    /// `system` for the system tests, a crate such as `broker`, or `all`. Only `all` includes doctests.
    what: String,
    /// Parts of the names of tests, and flags for the test program such as `--nocapture` or `--ignored`.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

/// Builds and runs the tests. The system tests build the programs that they start.
pub(crate) fn run(arguments: &TestArguments) -> Result<(), Failure> {
    let mut command = test_command(&Workspace::read()?, &arguments.what)?;
    run_command(command.arg("--").args(arguments.arguments.iter().filter(|argument| *argument != "--")))
}

fn test_command(workspace: &Workspace, what: &str) -> Result<Command, Failure> {
    let mut command = cargo(["test", "--locked"]);
    match what {
        "all" => command.arg("--workspace"),
        "system" => command.args(["--workspace", "--test", "system"]),
        name => {
            let package = package_with_tests(workspace, name)?;
            command.args(workspace.selection_with_all_features(&[&package.name])).args(test_targets(package))
        }
    };
    Ok(command)
}

/// The package with this name, which may lack the `liftbridge-`.
fn package_with_tests<'a>(workspace: &'a Workspace, name: &str) -> Result<&'a Package, Failure> {
    let mut names = Vec::new();
    for package in workspace.packages.iter().filter(|package| !test_targets(package).is_empty()) {
        let short_name = package.name.trim_start_matches("liftbridge-");
        if name == package.name || name == short_name {
            return Ok(package);
        }
        names.push(short_name);
    }
    names.sort_unstable();
    Err(Failure(format!("there are no tests of `{name}`: choose system, all, {}", names.join(", "))))
}

/// The flags of `cargo test` that select the test programs of a package.
fn test_targets(package: &Package) -> Vec<String> {
    let mut flags = Vec::new();
    for target in package.targets.iter().filter(|target| target.test) {
        if target.is_library() {
            flags.push("--lib".to_owned());
        } else {
            flags.extend(target.kind.iter().map(|kind| format!("--{kind}={}", target.name)));
        }
    }
    flags
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace::shown;

    #[test]
    fn a_crate_stands_for_its_own_test_programs() {
        let workspace = Workspace::read().unwrap();
        let line = |what| test_command(&workspace, what).map(|command| shown(&command));
        assert!(line("broker").unwrap().ends_with(" -p liftbridge-broker --lib"));
        assert!(line("boxed").unwrap().ends_with(" -p liftbridge-boxed --lib"));
        assert!(line("liftbridge-simulation").unwrap().ends_with(" -p liftbridge-simulation --lib --test=seeds"));
        assert!(line("xtask").unwrap().ends_with(" -p xtask --bin=xtask"));
        assert!(line("brokers").unwrap_err().0.contains(", broker, "));
    }
}
