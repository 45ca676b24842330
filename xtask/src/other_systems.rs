//! Type-checks the code for the systems on which CI does not run: everything for macOS, and the client for Windows.
//!
//! Nothing is linked, so this needs only the standard library of each target, and no SDK.

use std::process::Command;

use crate::workspace::{Failure, plain_cargo, root, run as run_command, shown, target_directory};

struct System {
    target: &'static str,
    /// The arguments of cargo that choose what has to compile there.
    code: &'static [&'static str],
}

const SYSTEMS: [System; 2] = [
    System { target: "aarch64-apple-darwin", code: &["--workspace", "--all-targets"] },
    System { target: "x86_64-pc-windows-msvc", code: &["--package", "liftbridge-client", "--lib", "--examples"] },
];

/// Fails on an error, and on a warning.
pub(crate) fn run() -> Result<(), Failure> {
    for system in SYSTEMS {
        let mut check = check_command(&system)?;
        println!("    {}", shown(&check));
        run_command(&mut check)?;
    }
    Ok(())
}

fn check_command(System { target, code }: &System) -> Result<Command, Failure> {
    let mut check = plain_cargo(["check", "--quiet", "--locked", "--target", target]);
    // In a folder of its own, it does not wait for other builds.
    let folder = target_directory()?.join("other-systems");
    check.args(*code).arg("--target-dir").arg(&folder);
    check.env("RUSTFLAGS", "-D warnings");
    let stand_in = root().join("xtask/src/other_systems/empty-output.sh");
    check.env(format!("CC_{target}"), &stand_in).env(format!("AR_{target}"), &stand_in);
    // Without this, build scripts would ask Xcode for its SDK.
    check.env("SDKROOT", folder);
    Ok(check)
}
