//! `cargo setup` builds the programs and puts them where the shell finds them. `cargo demo` builds them and runs the
//! demo. They are built together, because separate builds would compile most of their libraries several times.
//!
//! This package has no dependencies, so that nothing has to be built before the programs.

use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::{env, fs};

const PROGRAMS: &[&str] = &["liftbridged", "liftbridge-admin", "liftbridge"];

const HELP: &str = "Builds liftbridged, liftbridge-admin and liftbridge, and copies them to where `cargo install` does.

Usage: cargo setup [--release]

  --release  Optimise the programs: several times as fast, and twice as long to build. For everything but a first try.";

const DEMO_HELP: &str = "Builds the programs for a first try, and runs `liftbridge demo`.

Usage: cargo demo [--free-ports]

  --free-ports  Let the system choose the ports, instead of 9292, 9293, 9092 and 4222.";

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let outcome = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => install("trial"),
        ["--release"] => install("release"),
        ["--help" | "-h"] => help(HELP),
        ["demo"] | ["demo", "--free-ports"] => demo(&arguments),
        ["demo", "--help" | "-h"] => help(DEMO_HELP),
        ["demo", ..] => Err(format!("unknown arguments\n\n{DEMO_HELP}")),
        _ => Err(format!("unknown arguments\n\n{HELP}")),
    };
    let Err(failure) = outcome else { return ExitCode::SUCCESS };
    eprintln!("error: {failure}");
    ExitCode::FAILURE
}

fn help(text: &str) -> Result<(), String> {
    writeln!(io::stdout(), "{text}").map_err(|error| error.to_string())
}

/// Builds the programs, and returns their folder.
fn build(profile: &str) -> Result<PathBuf, String> {
    let cargo = env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut build = Command::new(cargo);
    build.args(["build", "--locked", "--profile", profile]).current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    // The build script of `ring` watches these variables, which cargo has set for this program. With them, a plain
    // `cargo build` before or after this one would build most crates again.
    let names = env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    for name in names.filter(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")) {
        build.env_remove(name);
    }
    let status = build.status().map_err(|error| format!("cannot start cargo: {error}"))?;
    if !status.success() {
        return Err(format!("the programs were not built ({status})"));
    }
    Ok(target_directory()?.join(profile))
}

/// Replaces this process, so that Ctrl-C and the exit code are those of the demo.
fn demo(arguments: &[String]) -> Result<(), String> {
    let program = build("trial")?.join("liftbridge");
    let error = Command::new(&program).args(arguments).exec();
    Err(format!("cannot start {}: {error}", program.display()))
}

fn install(profile: &str) -> Result<(), String> {
    let (built, folder) = (build(profile)?, install_folder()?);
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
fn replace(built: &Path, installed: &Path) -> io::Result<()> {
    let new = installed.with_extension("new");
    fs::copy(built, &new)?;
    fs::rename(&new, installed)
}

fn failed(path: &Path, error: &io::Error) -> String {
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
