//! Builds the programs under test, and finds them.

use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;

/// The path of one of our programs, built from the present sources.
///
/// The first call in a test process runs `cargo build` for all programs. Only cargo knows whether they are up to
/// date, and testing an old build would prove nothing. If `LIFTBRIDGE_BIN_DIR` is set, the programs in that
/// directory are used as they are.
pub fn binary(name: &str) -> PathBuf {
    static DIRECTORY: OnceLock<PathBuf> = OnceLock::new();
    DIRECTORY.get_or_init(directory).join(name)
}

fn directory() -> PathBuf {
    if let Some(directory) = std::env::var_os("LIFTBRIDGE_BIN_DIR") {
        return directory.into();
    }
    let test = std::env::current_exe().expect("a test knows its own path");
    // The test is somewhere below `<target>/<profile>/build/`. The programs are in `<target>/<profile>/`.
    let builds = test.ancestors().find(|folder| folder.ends_with("build"));
    let directory = builds.and_then(|folder| folder.parent()).expect("tests lie in the target directory").to_path_buf();
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut build = Command::new(cargo);
    // With `--workspace` and `--examples`, cargo selects the same features as for `cargo test --workspace`. So no
    // library is compiled a second time.
    build.args(["build", "--quiet", "--locked", "--workspace", "--examples"]).current_dir(env!("CARGO_MANIFEST_DIR"));
    build.args(["--bin", "liftbridged", "--bin", "liftbridge-admin", "--bin", "liftbridge"]);
    // The build script of `ring` watches these variables, which cargo has set for this test.
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    for name in names.filter(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")) {
        build.env_remove(name);
    }
    if directory.ends_with("release") {
        build.arg("--release");
    }
    let status = build.status().expect("cargo can be run");
    assert!(status.success(), "the binaries under test cannot be built");
    directory
}
