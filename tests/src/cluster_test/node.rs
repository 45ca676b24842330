//! One server, with its process, its log and its addresses, which stay the same when it restarts.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use rustix::process::Signal;
use tokio::process::Command;

use super::Failure;
use crate::server::{Options, Server, command};

/// How long a server may take until it serves. It has to wait for a majority of the cluster.
const READY_MAX: Duration = Duration::from_secs(60);
/// How long a server may take to stop.
const STOP_MAX: Duration = Duration::from_secs(30);
/// How many of the last log lines are shown if a server does not start.
const LAST_LINES: usize = 12;

/// Where a server listens.
#[derive(Clone, Copy, Debug)]
pub(super) struct Addresses {
    pub(super) api: SocketAddr,
    pub(super) kafka: SocketAddr,
    pub(super) mqtt: SocketAddr,
    /// For the other servers.
    pub(super) peer: SocketAddr,
}

/// One server, running or stopped.
#[derive(Debug)]
pub(super) struct Node {
    pub(super) id: String,
    pub(super) addresses: Addresses,
    options: Options,
    data: PathBuf,
    /// The log of all its runs.
    log: PathBuf,
    namespace: Option<String>,
    server: Option<Server>,
    is_frozen: bool,
}

impl Node {
    /// A server that has not been started.
    pub(super) fn new(
        id: String,
        addresses: Addresses,
        options: Options,
        folder: &Path,
        namespace: Option<String>,
    ) -> Self {
        let (data, log) = (folder.join("data"), folder.with_extension("log"));
        Self { id, addresses, options, data, log, namespace, server: None, is_frozen: false }
    }

    /// The directory of its data.
    pub(super) fn data(&self) -> &Path {
        &self.data
    }

    /// Whether it can answer.
    pub(super) fn is_up(&self) -> bool {
        self.server.is_some() && !self.is_frozen
    }

    /// Starts the server and waits until it serves.
    pub(super) async fn start(&mut self) -> Result<(), Failure> {
        let mut command = self.command();
        let started = tokio::time::timeout(READY_MAX, Server::spawn(&mut command)).await;
        match started {
            Ok(Ok(server)) => {
                self.server = Some(server);
                Ok(())
            }
            Ok(Err(refusal)) => Err(self.trouble(format!("ended with {} instead of serving", refusal.status))),
            Err(_) => Err(self.trouble(format!("did not serve within {READY_MAX:?}"))),
        }
    }

    /// Kills the server, as `kill -9` does.
    pub(super) async fn kill(&mut self) {
        self.is_frozen = false;
        if let Some(server) = self.server.take() {
            server.kill().await;
        }
    }

    /// Asks the server to stop and waits until it has.
    pub(super) async fn stop(&mut self) -> Result<(), Failure> {
        let Some(server) = self.server.take() else { return Ok(()) };
        server.signal(Signal::TERM);
        let ended = tokio::time::timeout(STOP_MAX, server.ended()).await;
        match ended {
            Ok((status, _)) if ExitStatus::success(&status) => Ok(()),
            Ok((status, _)) => Err(self.trouble(format!("ended with {status} when asked to stop"))),
            Err(_) => Err(self.trouble(format!("did not stop within {STOP_MAX:?}"))),
        }
    }

    /// Stops the process until [`thaw`](Self::thaw).
    pub(super) fn freeze(&mut self) {
        if let Some(server) = &self.server {
            server.signal(Signal::STOP);
            self.is_frozen = true;
        }
    }

    /// Lets the process continue where it was.
    pub(super) fn thaw(&mut self) {
        if let Some(server) = &self.server {
            server.signal(Signal::CONT);
            self.is_frozen = false;
        }
    }

    /// The newest term in which it was elected as the controller.
    pub(super) fn last_term_led(&self) -> Option<u64> {
        let said = fs::read_to_string(&self.log).ok()?;
        said.lines().filter_map(led_term).max()
    }

    /// The command that starts the server, in its namespace if it has one. Its output is appended to its log.
    fn command(&self) -> Command {
        let server = command(&self.data, &self.options);
        let server = server.as_std();
        let mut command = Command::new("sh");
        command.args(["-c", "log=\"$1\"; shift; exec \"$@\" 2>>\"$log\"", "sh"]).arg(&self.log);
        if let Some(namespace) = &self.namespace {
            command.args(["ip", "netns", "exec", namespace]);
        }
        command.arg(server.get_program()).args(server.get_args());
        for (name, value) in server.get_envs() {
            match value {
                Some(value) => command.env(name, value),
                None => command.env_remove(name),
            };
        }
        command
    }

    fn trouble(&self, what: String) -> Failure {
        let said = fs::read_to_string(&self.log).unwrap_or_default();
        let mut last: Vec<&str> = said.lines().rev().take(LAST_LINES).collect();
        last.reverse();
        Failure(format!("{} {what}; it said last:\n  {}", self.id, last.join("\n  ")))
    }
}

/// The term in a log line about a won election.
fn led_term(line: &str) -> Option<u64> {
    let rest = line.split_once("became leader at term ")?.1;
    rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_controller_is_known_by_what_it_says() {
        assert_eq!(led_term("INFO raft: became leader at term 12, raft_id: 1"), Some(12));
        assert_eq!(led_term("INFO raft: became follower at term 13, raft_id: 1"), None);
    }
}
