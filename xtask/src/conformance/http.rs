//! Runs the tests in `conformance/http`, in which unchanged programs and libraries use the HTTP API. This module
//! builds the programs and installs the libraries. The tests start their own servers.

use std::process::Command;

use clap::Args;

use super::libraries::{install, install_for_node, install_for_python};
use crate::workspace::{Failure, build_programs, root, run as run_command};

/// The options of `cargo xtask conformance-http`.
#[derive(Args, Default)]
pub(crate) struct HttpArguments {
    /// Send bodies of hundreds of MB, and let Schemathesis try 200 examples for each operation.
    #[arg(long)]
    full: bool,
    /// Test a release build.
    #[arg(long)]
    release: bool,
    /// Arguments for pytest, as in `-- -k curl`.
    #[arg(last = true)]
    pytest: Vec<String>,
}

/// Runs the tests. Fails if Python, Node.js, curl or Chromium is not installed.
pub(crate) fn run(arguments: &HttpArguments) -> Result<(), Failure> {
    let programs = build_programs(&["liftbridged", "liftbridge-admin"], arguments.release)?;
    let suite = root().join("conformance/http");
    let packages = programs.with_file_name("conformance-http");
    let (python, node) = (packages.join("python"), packages.join("node"));
    install(&suite.join("requirements.txt"), &python, install_for_python)?;
    install(&suite.join("package.json"), &node, install_for_node)?;
    let mut pytest = Command::new(python.join("bin/python"));
    pytest.args(["-m", "pytest"]).args(arguments.full.then_some("--full")).args(&arguments.pytest).current_dir(suite);
    pytest.env("LIFTBRIDGE_PROGRAMS", programs).env("NODE_PATH", node.join("node_modules"));
    run_command(&mut pytest)
}
