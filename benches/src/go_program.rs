//! Builds and runs the load generators that are written in Go.

use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use tempfile::TempDir;

use crate::Failure;

/// A built program. It is deleted with this value.
pub(crate) struct GoProgram {
    folder: TempDir,
    name: &'static str,
}

impl GoProgram {
    /// Builds the module in `benches/NAME`.
    pub(crate) fn build(name: &'static str) -> Result<Self, Failure> {
        let program = Self { folder: TempDir::new()?, name };
        let mut go = Command::new("go");
        go.args(["build", "-o"]).arg(program.path()).current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(name));
        let status = go.status().map_err(|error| format!("cannot start `go`, which builds `{name}`: {error}"))?;
        if status.success() { Ok(program) } else { Err(format!("`go build` ended with {status}").into()) }
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.folder.path().join(self.name)
    }
}

/// Runs a program with `step` as its last argument. Returns what it prints.
pub(crate) fn run_step(mut command: Command, step: &str) -> Result<Output, Failure> {
    command.arg(step);
    let output =
        command.output().map_err(|error| format!("cannot start `{}`: {error}", command.get_program().display()))?;
    if !output.status.success() {
        return Err(format!("`{step}` failed: {}", String::from_utf8_lossy(&output.stderr).trim_end()).into());
    }
    Ok(output)
}
