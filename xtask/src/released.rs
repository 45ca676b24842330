//! Starts the check of `tests/released`, which compares this version's interfaces with those that were released.

use std::process::Command;

use crate::members::Workspace;
use crate::workspace::{Failure, build_programs, cargo, root, run as run_command};

/// The released crates, and those whose types they export again.
const DESCRIBED: [&str; 5] =
    ["liftbridge-client", "liftbridge-commitlog", "liftbridge-types", "liftbridge-auth", "liftbridge-proto"];

#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct ReleasedArguments {
    /// If nothing is broken, write the lists anew. That makes this version a release.
    #[arg(long)]
    record: bool,
}

/// Has rustdoc describe the crates, and runs the check.
pub(crate) fn run(arguments: ReleasedArguments) -> Result<(), Failure> {
    let programs = build_programs(&["released", "liftbridged", "liftbridge"], false)?;
    let json_folder = programs.with_file_name("rustdoc-json");
    // The files of an earlier run must not count. They may or may not be there.
    let _ = std::fs::remove_dir_all(&json_folder);
    let mut describe = cargo(["test", "--quiet", "--locked", "--doc"]);
    describe.args(Workspace::read()?.selection_with_all_features(&DESCRIBED));
    describe.env("RUSTDOC", root().join("tests/released/rustdoc-json.sh")).env("RUSTDOC_JSON_OUT", &json_folder);
    run_command(&mut describe)?;
    let mut check = Command::new(programs.join("released"));
    check.arg("--rustdoc").arg(json_folder).arg("--programs").arg(&programs);
    run_command(check.args(arguments.record.then_some("--record")))
}
