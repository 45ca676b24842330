//! `cargo setup`: builds the programs and puts them where the shell finds them. They are built together, because
//! separate builds would compile most of their libraries several times.
//!
//! This package has no dependencies, so that nothing has to be built before the programs.

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::{env, fs};

const PROGRAMS: &[&str] = &["liftbridged", "liftbridge-admin", "liftbridge"];

const HELP: &str = "Builds liftbridged, liftbridge-admin and liftbridge, and copies them to where `cargo install` does.

Usage: cargo setup [--release]

  --release  Optimise the programs: several times as fast, and twice as long to build. For everything but a first try.";

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let profile = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => "trial",
        ["--release"] => "release",
        ["--help" | "-h"] => {
            println!("{HELP}");
            return ExitCode::SUCCESS;
        }
        _ => {
            eprintln!("error: unknown arguments\n\n{HELP}");
            return ExitCode::FAILURE;
        }
    };
    match install(profile) {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("error: {failure}");
            ExitCode::FAILURE
        }
    }
}

fn install(profile: &str) -> Result<(), String> {
    let cargo = env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut build = Command::new(cargo);
    build.args(["build", "--locked", "--profile", profile]).current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    build.args(PROGRAMS.iter().flat_map(|program| ["--bin", program]));
    let status = build.status().map_err(|error| format!("cannot start cargo: {error}"))?;
    if !status.success() {
        return Err(format!("the programs were not built ({status})"));
    }
    let (built, folder) = (target_directory()?.join(profile), install_folder()?);
    fs::create_dir_all(&folder).map_err(|error| failed(&folder, &error))?;
    for program in PROGRAMS {
        let installed = folder.join(program);
        replace(&built.join(program), &installed).map_err(|error| failed(&installed, &error))?;
        println!("installed {}", installed.display());
    }
    let is_on_path = env::var_os("PATH").is_some_and(|path| env::split_paths(&path).any(|entry| entry == folder));
    if !is_on_path {
        println!("add {} to PATH to call them by name", folder.display());
    }
    Ok(())
}

/// Replaces an installed program. A running process keeps the old file.
fn replace(built: &Path, installed: &Path) -> std::io::Result<()> {
    let new = installed.with_extension("new");
    fs::copy(built, &new)?;
    fs::rename(&new, installed)
}

fn failed(path: &Path, error: &std::io::Error) -> String {
    format!("cannot write {}: {error}", path.display())
}

/// The directory for cargo's output. Cargo has put this program into a folder of it, and the others go beside that one.
fn target_directory() -> Result<PathBuf, String> {
    let program = env::current_exe().map_err(|error| format!("cannot find this program: {error}"))?;
    let target = program.parent().and_then(Path::parent).map(Path::to_path_buf);
    target.ok_or_else(|| format!("{} is in no target directory", program.display()))
}

/// The directory that `cargo install` uses: `$CARGO_INSTALL_ROOT`, `$CARGO_HOME` or `~/.cargo`.
fn install_folder() -> Result<PathBuf, String> {
    let set = |name: &str| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let root = set("CARGO_INSTALL_ROOT").or_else(|| set("CARGO_HOME"));
    let root = root.or_else(|| set("HOME").map(|home| home.join(".cargo")));
    root.map(|root| root.join("bin")).ok_or_else(|| "neither CARGO_HOME nor HOME is set".to_owned())
}
