//! Starts the check of `tests/released`, which compares this version's interfaces with those that were released.

use std::process::Command;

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
    let mut describe = cargo(["doc", "--quiet", "--no-deps", "--locked", "--lib"]);
    describe.args(DESCRIBED.iter().flat_map(|name| ["--package", name]));
    // The flag has no other effect than that cargo does not take the JSON for the usual pages, or the reverse.
    describe.env("RUSTDOC", root().join("tests/released/rustdoc-json.sh")).env("RUSTDOCFLAGS", "--cfg json");
    run_command(&mut describe)?;
    let mut check = Command::new(programs.join("released"));
    check.arg("--rustdoc").arg(programs.with_file_name("doc")).arg("--programs").arg(&programs);
    run_command(check.args(arguments.record.then_some("--record")))
}
