//! Runs the command-line programs as a user does, and returns their output.

use std::process::{Output, Stdio};

use tokio::process::Command;

use crate::server::{Server, binary, within};

/// The output of a command and its exit code.
#[derive(Debug)]
pub struct Ran {
    /// Its exit code.
    pub code: i32,
    /// Its standard output.
    pub stdout: String,
    /// Its standard error.
    pub stderr: String,
}

impl Ran {
    /// The standard output. Panics if the command failed.
    #[track_caller]
    pub fn succeeded(self) -> String {
        assert_eq!(self.code, 0, "liftbridge-admin failed: {}", self.stderr);
        self.stdout
    }
}

/// Runs `liftbridge-admin` against this server.
pub async fn admin(server: &Server, arguments: &[&str]) -> Ran {
    let address = server.grpc.to_string();
    let mut all = vec!["--address", address.as_str()];
    all.extend(arguments);
    admin_offline(&all).await
}

/// Runs `liftbridge-admin` without naming a server.
pub async fn admin_offline(arguments: &[&str]) -> Ran {
    run("liftbridge-admin", arguments).await
}

/// Runs one of the programs, without a terminal.
pub async fn run(program: &str, arguments: &[&str]) -> Ran {
    let mut command = Command::new(binary(program));
    command.args(arguments).stdin(Stdio::null()).kill_on_drop(true);
    let Output { status, stdout, stderr } =
        within("the end of a command", command.output()).await.expect("the program can be run");
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("output is text");
    Ran { code: status.code().unwrap_or(-1), stdout: text(stdout), stderr: text(stderr) }
}
