//! `install` is the same as `cargo setup`, which is a program of its own: see `xtask/install`.

use crate::workspace::{Failure, plain_cargo, run as run_command};

#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct InstallArguments {
    /// Optimise the programs: several times as fast, and twice as long to build. For everything but a first try.
    #[arg(long)]
    release: bool,
}

/// Builds the programs and copies them to the directory that `cargo install` uses.
pub(crate) fn run(arguments: InstallArguments) -> Result<(), Failure> {
    let mut setup = plain_cargo(["run", "--quiet", "--package", "liftbridge-install", "--"]);
    run_command(setup.args(arguments.release.then_some("--release")))
}
