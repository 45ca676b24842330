//! Finds the root directory of the workspace and runs other programs in it.

use std::fmt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// The reason why a command failed. It has one line, or several if there is a list of findings.
#[derive(Debug)]
pub(crate) struct Failure(pub(crate) String);

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The root directory of the workspace.
pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask lies in the workspace's root").to_path_buf()
}

/// The variable with the program through which cargo compiles our own crates.
const WRAPPER: &str = "RUSTC_WORKSPACE_WRAPPER";

/// A `cargo` command that compiles as CI does. So the commands of xtask and CI share what they have built.
pub(crate) fn cargo<'a>(arguments: impl IntoIterator<Item = &'a str>) -> Command {
    let mut command = plain_cargo(arguments);
    compile_as_in_ci(&mut command);
    command
}

/// Makes each cargo that this command starts lint our crates while it compiles them.
pub(crate) fn compile_as_in_ci(command: &mut Command) {
    command.env(WRAPPER, root().join("xtask/src/ci/compile-and-lint.sh"));
    if cfg!(target_os = "linux") {
        // The compiler is faster if its allocator uses huge pages.
        command.env("MALLOC_CONF", "thp:always,metadata_thp:always");
    }
}

/// A `cargo` command that compiles as a user does, in the root directory. It uses the same cargo that started this
/// program.
pub(crate) fn plain_cargo<'a>(arguments: impl IntoIterator<Item = &'a str>) -> Command {
    let program = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(program);
    command.args(arguments).current_dir(root()).env_remove(WRAPPER);
    // Cargo has set these variables for this program. The build script of `ring` watches them. If they were passed
    // on, `ring` and every crate above it would be built again.
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    for name in names.filter(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")) {
        command.env_remove(name);
    }
    command
}

/// This variable says that all programs of the dev profile are up to date. [`build_programs`] then does not start
/// cargo, which would wait for the builds and lints that CI runs in the background.
pub(crate) const PROGRAMS_BUILT: &str = "XTASK_PROGRAMS_BUILT";

/// Builds the programs with these names, and returns the directory that holds them.
pub(crate) fn build_programs(names: &[&str], release: bool) -> Result<PathBuf, Failure> {
    let mut build = if release {
        // The simulator would give tokio a clock that can be paused, and a measured server must have the one that
        // users get.
        plain_cargo(["build", "--locked", "--workspace", "--release", "--exclude", "liftbridge-simulation"])
    } else {
        // With `--examples`, cargo selects the same features as for `cargo test`, so the two share their libraries.
        cargo(["build", "--locked", "--workspace", "--examples"])
    };
    build.args(names.iter().flat_map(|name| ["--bin", name]));
    if release || std::env::var_os(PROGRAMS_BUILT).is_none() {
        run(&mut build)?;
    }
    Ok(target_directory()?.join(if release { "release" } else { "debug" }))
}

/// Builds the three programs as `cargo build --release` does, and returns the directory that holds them.
pub(crate) fn build_release() -> Result<PathBuf, Failure> {
    run(&mut plain_cargo(["build", "--locked", "--release"]))?;
    Ok(target_directory()?.join("release"))
}

/// The directory for cargo's output.
pub(crate) fn target_directory() -> Result<PathBuf, Failure> {
    // This program is in `<target>/debug/`, wherever the environment has put the target directory.
    let program = std::env::current_exe().map_err(|error| Failure(format!("cannot find xtask: {error}")))?;
    program.ancestors().nth(2).map(Path::to_owned).ok_or_else(|| Failure("xtask is in no target directory".to_owned()))
}

/// Runs a command and passes on its output. Returns an error if it fails.
pub(crate) fn run(command: &mut Command) -> Result<(), Failure> {
    let status = command.status().map_err(|error| Failure(format!("cannot start {}: {error}", shown(command))))?;
    if status.success() { Ok(()) } else { Err(Failure(format!("{} failed ({status})", shown(command)))) }
}

/// Runs a command and returns its standard output. Its standard error is shown only if it fails.
pub(crate) fn output_of(command: &mut Command) -> Result<String, Failure> {
    let output = run_to_end(command)?;
    if !output.status.success() {
        let reason = String::from_utf8_lossy(&output.stderr);
        return Err(Failure(format!("{} failed ({}): {}", shown(command), output.status, reason.trim_end())));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Runs a command and returns what it printed, even if it fails.
pub(crate) fn run_to_end(command: &mut Command) -> Result<Output, Failure> {
    command.output().map_err(|error| Failure(format!("cannot start {}: {error}", shown(command))))
}

/// The command as a user would type it.
pub(crate) fn shown(command: &Command) -> String {
    let program = Path::new(command.get_program()).file_name().unwrap_or(command.get_program());
    std::iter::once(program).chain(command.get_args()).map(|part| part.to_string_lossy()).collect::<Vec<_>>().join(" ")
}
