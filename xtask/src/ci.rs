//! The checks that a change has to pass, in two tiers.
//!
//! The quick tier has what every change needs, and a suite for each part that differs from a base commit. The full
//! tier has every step. `steps` lists them, `selection` chooses among them, and `runner` runs them.

mod runner;
mod selection;
mod steps;
mod times;

use std::collections::BTreeSet;

use clap::Args;

use self::runner::{Priority, Runner};
use self::selection::Selection;
use self::steps::{BACKGROUND, PREPARATION, README, STAGES};
use crate::workspace::Failure;

/// The options of `cargo xtask ci`.
#[derive(Args)]
pub(crate) struct CiArguments {
    /// Run only these steps, one after the other. An unknown name prints them.
    #[arg(conflicts_with_all = ["full", "base", "list", "list_programs"])]
    steps: Vec<String>,
    /// Run every step.
    #[arg(long)]
    full: bool,
    /// Also run the suites for the paths that differ from this commit, in commits or in the work tree.
    #[arg(long, value_name = "COMMIT", conflicts_with = "full")]
    base: Option<String>,
    /// Run nothing, and print the chosen steps.
    #[arg(long)]
    list: bool,
    /// Run nothing, and print the programs that the chosen steps need besides compilers and interpreters.
    #[arg(long, conflicts_with = "list")]
    list_programs: bool,
}

/// Runs a tier, or the named steps. The last line names the step that failed, or the tests that were tried twice.
pub(crate) fn run(arguments: &CiArguments) -> Result<(), Failure> {
    if !arguments.steps.is_empty() {
        return arguments.steps.iter().try_for_each(|name| steps::named(name)?.run_here());
    }
    let selection = if arguments.full { Selection::Full } else { Selection::quick(arguments.base.as_deref())? };
    let chosen = steps::all().filter(|step| selection.has(step));
    if arguments.list_programs {
        chosen.flat_map(|step| step.programs).collect::<BTreeSet<_>>().iter().for_each(|name| println!("{name}"));
        return Ok(());
    }
    for step in chosen {
        match selection.changed_path_of(step) {
            Some(path) => println!("{}, because {path} has changed", step.name),
            None if arguments.list => println!("{}", step.name),
            None => {}
        }
    }
    if arguments.list {
        return Ok(());
    }
    let runner = Runner::new(selection)?;
    runner.side_by_side(PREPARATION, Priority::Normal);
    runner.side_by_side(README, Priority::Normal);
    std::thread::scope(|scope| {
        scope.spawn(|| runner.side_by_side(BACKGROUND, Priority::Lowest));
        STAGES.iter().for_each(|lanes| runner.side_by_side(lanes, Priority::Normal));
    });
    runner.finish()
}
