//! The checks that a change has to pass, in three tiers.
//!
//! The quick tier has what every change needs. The full tier adds real clients, clusters and simulations, and the
//! release tier has every step. A changed path pulls the steps that it concerns into an earlier tier.
//!
//! `steps` lists the steps, `selection` chooses among them, and `runner` runs them. `passes` remembers with which
//! `inputs` each step has passed, for `--resume`.

mod inputs;
mod passes;
mod paths;
mod runner;
mod selection;
mod step;
mod steps;
mod times;

use std::collections::BTreeSet;

use clap::Args;

use self::passes::EarlierPasses;
use self::runner::{Priority, Runner};
use self::selection::Selection;
use self::step::Tier;
use self::steps::{ALONE, BACKGROUND, PREPARATION, STAGES};
use crate::workspace::Failure;

/// The options of `cargo xtask ci`.
#[derive(Args)]
pub(crate) struct CiArguments {
    /// Run only these steps, one after the other. An unknown name prints them.
    #[arg(conflicts_with_all = ["full", "release", "base", "resume", "list", "list_programs"])]
    steps: Vec<String>,
    /// Run the full tier. Without `--base`, it compares with `origin/main`.
    #[arg(long)]
    full: bool,
    /// Run the release tier, which has every step.
    #[arg(long, conflicts_with_all = ["full", "base"])]
    release: bool,
    /// Also run the steps for the paths that differ from this commit, in commits or in the work tree.
    #[arg(long, value_name = "COMMIT")]
    base: Option<String>,
    /// Skip each step that has passed before, if none of its inputs has changed since.
    #[arg(long)]
    resume: bool,
    /// Run nothing, and print the chosen steps.
    #[arg(long)]
    list: bool,
    /// Run nothing, and print the programs that the chosen steps need besides compilers and interpreters.
    #[arg(long, conflicts_with = "list")]
    list_programs: bool,
}

impl CiArguments {
    fn tier(&self) -> Tier {
        if self.release {
            Tier::Release
        } else if self.full {
            Tier::Full
        } else {
            Tier::Quick
        }
    }
}

/// Runs a tier, or the named steps. The last line names the step that failed, or the tests that were tried twice.
pub(crate) fn run(arguments: &CiArguments) -> Result<(), Failure> {
    if !arguments.steps.is_empty() {
        return arguments.steps.iter().try_for_each(|name| steps::named(name)?.run_here());
    }
    let selection = Selection::new(arguments.tier(), arguments.base.as_deref())?;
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
    if let Some(base) = selection.base() {
        let left_out = Vec::from_iter(steps::all().filter(|step| !selection.has(step)).map(|step| step.name));
        println!("left out, after a comparison with {base}: {}", left_out.join(", "));
    }
    if arguments.list {
        return Ok(());
    }
    let earlier_passes = if arguments.resume { EarlierPasses::Count } else { EarlierPasses::DoNotCount };
    let runner = Runner::new(selection, earlier_passes)?;
    runner.side_by_side(PREPARATION, Priority::Normal);
    runner.side_by_side(ALONE, Priority::Normal);
    std::thread::scope(|scope| {
        scope.spawn(|| runner.side_by_side(BACKGROUND, Priority::Lowest));
        STAGES.iter().for_each(|lanes| runner.side_by_side(lanes, Priority::Normal));
    });
    runner.finish()
}
