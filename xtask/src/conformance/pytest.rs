//! Prepares a suite that uses pytest. Its folder in `conformance` lists its libraries, and its tests start the servers.

use std::path::PathBuf;
use std::process::Command;

use super::libraries::{Installer, install, install_for_java, install_for_node, install_for_python};
use crate::workspace::{Failure, build_programs, root, run as run_command, target_directory};

/// The folders of the suites.
const SUITES: [&str; 11] = [
    "readme",
    "manual",
    "http",
    "security",
    "mqtt",
    "jetstream",
    "operations",
    "kafka",
    "powercut",
    "network",
    "tables",
];

/// A kind of libraries: the file that lists them in a suite, and the folder that gets them.
struct Libraries {
    list: &'static str,
    folder: &'static str,
    installer: Installer,
}

const LIBRARIES: [Libraries; 3] = [
    Libraries { list: "requirements.txt", folder: "python", installer: install_for_python },
    Libraries { list: "package.json", folder: "node", installer: install_for_node },
    Libraries { list: "pom.xml", folder: "java", installer: install_for_java },
];

/// The folder for the libraries and other files of a suite.
pub(super) fn folder(suite: &str) -> Result<PathBuf, Failure> {
    Ok(target_directory()?.join(format!("conformance-{suite}")))
}

/// Builds the programs and installs the libraries. Returns the command that runs the tests.
pub(super) fn command(suite: &str, release: bool) -> Result<Command, Failure> {
    let programs = build_programs(&["liftbridged", "liftbridge-admin", "liftbridge"], release)?;
    install_for(suite)?;
    let folder = folder(suite)?;
    let mut pytest = Command::new(folder.join("python/bin/python"));
    pytest.args(["-m", "pytest"]).current_dir(root().join("conformance").join(suite));
    pytest.env("LIFTBRIDGE_PROGRAMS", programs).env("NODE_PATH", folder.join("node/node_modules"));
    pytest.env("KAFKA_JARS", folder.join("java/jars"));
    Ok(pytest)
}

/// Runs all tests of a suite that has no options.
pub(crate) fn run(suite: &str) -> Result<(), Failure> {
    run_command(&mut command(suite, false)?)
}

/// Installs the libraries of all suites.
pub(crate) fn install_for_all() -> Result<(), Failure> {
    SUITES.into_iter().try_for_each(install_for)
}

pub(super) fn install_for(suite: &str) -> Result<(), Failure> {
    for libraries in LIBRARIES {
        let list = root().join("conformance").join(suite).join(libraries.list);
        if list.exists() {
            install(&list, &folder(suite)?.join(libraries.folder), libraries.installer)?;
        }
    }
    Ok(())
}
