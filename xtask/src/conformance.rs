//! Runs the Go programs in `conformance/go`, which do the actual checks. They run the unchanged Go client against a
//! new server, its consumer groups against a cluster of three, and the Go client of NATS against two servers: one
//! with the embedded endpoint, and one that is connected to a NATS server. One more program uses the calls that
//! take FlatBuffers. This module builds and starts the servers.

mod founding;
pub(crate) mod http;
pub(crate) mod kafka;
pub(crate) mod libraries;
pub(crate) mod operations;
pub(crate) mod readme;
pub(crate) mod security;

use std::io::{BufRead, BufReader, ErrorKind};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use clap::Subcommand;

use crate::workspace::{Failure, build_programs, root, run_to_end, shown};

/// The clients that `cargo xtask conformance` runs in place of the Go client.
#[derive(Subcommand)]
pub(crate) enum Suite {
    /// Runs Kafka's clients and tools, and the bridge. Needs Python, Java, Maven, Go, Node.js and kcat.
    Kafka(kafka::KafkaArguments),
    /// Runs the tools of operators. Needs Python, Node.js, Chromium, promtool, helm, mandoc and systemd-analyze.
    Operations(operations::OperationsArguments),
    /// Runs the commands and programs of the README in their order. Needs Python, Go, curl and kcat.
    Readme(readme::ReadmeArguments),
}

/// The timeout between members of a consumer group and their coordinator. It is so short that the tests can lose
/// several of them within a minute.
const GROUP_TIMEOUT: &str = "6s";

/// The number of subscriptions that a server allows. One connection opens all of them at once, which is more than
/// gRPC servers usually allow.
const SUBSCRIPTIONS_MAX: &str = "8300";

/// Runs the programs. Fails if Go or `nats-server` is not installed.
pub(crate) fn run() -> Result<(), Failure> {
    if Command::new("go").arg("version").stdout(Stdio::null()).stderr(Stdio::null()).status().is_err() {
        return Err(Failure("the Go client cannot be tested: install Go".to_owned()));
    }
    let nats = NatsServer::start()?;
    let program = build_programs(&["liftbridged"], false)?.join("liftbridged");
    let data = DataDirectory::create()?;
    let server = Server::start(&program, &data.path.join("alone"), &[])?;
    run_go(go_program(".").env("LIFTBRIDGE_ADDRESS", &server.address))?;
    let server = Server::start(&program, &data.path.join("flatbuffers"), &[])?;
    run_go(go_program("./flatbuffers").env("LIFTBRIDGE_ADDRESS", &server.address))?;
    founding::run_from_the_first_moment(&program, &data.path)?;
    let cluster = start_cluster(&program, &data.path)?;
    let servers = cluster.iter().map(|(id, server)| format!("{id}={}={}", server.address, server.process.id()));
    run_go(go_program("./cluster").env("LIFTBRIDGE_SERVERS", servers.collect::<Vec<_>>().join(",")))?;
    drop(cluster);
    let server = Server::start(&program, &data.path.join("endpoint"), &["--embedded-nats"])?;
    run_nats_client(&server, &server.nats)?;
    let address = format!("nats://{}", nats.address);
    let server = Server::start(&program, &data.path.join("attached"), &["--nats-servers", &address])?;
    run_nats_client(&server, &nats.address)
}

fn run_nats_client(server: &Server, nats: &str) -> Result<(), Failure> {
    run_go(go_program("./nats").env("LIFTBRIDGE_ADDRESS", &server.address).env("NATS_ADDRESS", nats))
}

fn go_program(package: &str) -> Command {
    let mut program = Command::new("go");
    program.args(["run", package]).current_dir(root().join("conformance/go"));
    program.env("LIFTBRIDGE_LIMITS_SUBSCRIPTIONS", SUBSCRIPTIONS_MAX);
    program
}

/// Runs a Go program. If it fails, the error names the step: that line would be lost in the output of CI.
fn run_go(program: &mut Command) -> Result<(), Failure> {
    let ended = run_to_end(program.stdout(Stdio::inherit()))?;
    let errors = String::from_utf8_lossy(&ended.stderr);
    eprint!("{errors}");
    if ended.status.success() {
        return Ok(());
    }
    let step = errors.lines().find_map(|line| line.strip_prefix("FAIL "));
    let reason = step.map_or_else(|| ended.status.to_string(), |step| step.trim().to_owned());
    Err(Failure(format!("{} failed: {reason}", shown(program))))
}

/// Starts three servers that form a cluster, and returns them with their ids.
fn start_cluster(program: &Path, data: &Path) -> Result<Vec<(&'static str, Server)>, Failure> {
    let mut servers: Vec<(&str, Server)> = Vec::new();
    for id in ["a", "b", "c"] {
        let mut arguments = vec!["--id", id, "--cluster-listen", "127.0.0.1:0"];
        let founder = servers.first().map(|(_, founder)| founder.peer.clone());
        if let Some(founder) = &founder {
            arguments.extend(["--join", founder]);
        }
        let server = Server::start(program, &data.join(id), &arguments)?;
        servers.push((id, server));
    }
    Ok(servers)
}

/// A new data directory that is deleted at the end of the run.
struct DataDirectory {
    path: PathBuf,
}

impl DataDirectory {
    fn create() -> Result<Self, Failure> {
        let path = std::env::temp_dir().join(format!("liftbridge-conformance-{}", std::process::id()));
        std::fs::create_dir_all(&path)
            .map_err(|error| Failure(format!("cannot create {}: {error}", path.display())))?;
        Ok(Self { path })
    }
}

impl Drop for DataDirectory {
    fn drop(&mut self) {
        if let Err(error) = std::fs::remove_dir_all(&self.path) {
            eprintln!("cannot remove {}: {error}", self.path.display());
        }
    }
}

/// A server that is stopped at the end of the run.
struct Server {
    process: Child,
    /// The address for clients.
    address: String,
    /// The address for other servers. Empty if it has none.
    peer: String,
    /// The address for NATS clients. Empty if it has none.
    nats: String,
}

impl Server {
    fn start(program: &Path, data: &Path, arguments: &[&str]) -> Result<Self, Failure> {
        let failed = |error: std::io::Error| Failure(format!("cannot start liftbridged: {error}"));
        let mut process = Command::new(program)
            .args(["--listen", "127.0.0.1:0", "--http-listen", "127.0.0.1:0", "--data-dir"])
            .arg(data)
            .args(arguments)
            .env("LIFTBRIDGE_NATS_LISTEN", "127.0.0.1:0")
            .env("LIFTBRIDGE_GROUPS_CONSUMER_TIMEOUT", GROUP_TIMEOUT)
            .env("LIFTBRIDGE_GROUPS_COORDINATOR_TIMEOUT", GROUP_TIMEOUT)
            .env("LIFTBRIDGE_LIMITS_SUBSCRIPTIONS", SUBSCRIPTIONS_MAX)
            .stdout(Stdio::piped())
            .spawn()
            .map_err(failed)?;
        let output = process.stdout.take().ok_or_else(|| Failure("liftbridged has no output".to_owned()))?;
        let ready = ready_line(BufReader::new(output));
        // From here on, dropping this value stops the process.
        let mut server = Self { process, address: String::new(), peer: String::new(), nats: String::new() };
        let ready = ready.ok_or_else(|| Failure("liftbridged ended before it was ready".to_owned()))?;
        let part = |name| ready.split_whitespace().find_map(|part| part.strip_prefix(name)).unwrap_or_default();
        (server.address, server.peer) = (part("grpc=").to_owned(), part("peer=").to_owned());
        part("nats=").clone_into(&mut server.nats);
        Ok(server)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // Both calls fail only if the process has already ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A `nats-server` that is stopped at the end of the run.
struct NatsServer {
    process: Child,
    address: String,
}

impl NatsServer {
    fn start() -> Result<Self, Failure> {
        let failed = |error: std::io::Error| Failure(format!("cannot start nats-server: {error}"));
        // The port was free a moment ago, and it is unlikely that another program takes it.
        let address = TcpListener::bind("127.0.0.1:0").and_then(|listener| listener.local_addr()).map_err(failed)?;
        let port = address.port().to_string();
        // The search path of ordinary users often lacks the second directory.
        let start = |program| {
            let arguments = ["--addr", "127.0.0.1", "--port", &port];
            Command::new(program).args(arguments).stderr(Stdio::piped()).spawn()
        };
        let mut process = match start("nats-server").or_else(|_| start("/usr/sbin/nats-server")) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                return Err(Failure("NATS clients cannot be tested: install `nats-server`".to_owned()));
            }
            started => started.map_err(failed)?,
        };
        let log = process.stderr.take().ok_or_else(|| Failure("nats-server has no log".to_owned()))?;
        let server = Self { process, address: address.to_string() };
        let mut lines = BufReader::new(log).lines().map_while(Result::ok);
        if !lines.any(|line| line.contains("Server is ready")) {
            return Err(Failure("nats-server ended before it was ready".to_owned()));
        }
        // The log must be read to the end. Otherwise the server would block once the pipe is full.
        std::thread::spawn(move || lines.for_each(drop));
        Ok(server)
    }
}

impl Drop for NatsServer {
    fn drop(&mut self) {
        // Both calls fail only if the process has already ended.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// The line that a server prints when it is ready.
fn ready_line(output: impl BufRead) -> Option<String> {
    let mut lines = output.lines().map_while(Result::ok);
    lines.find_map(|line| line.strip_prefix("liftbridged ready: ").map(str::to_owned))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_says_where_it_is_once_it_serves() {
        let output = "starting\nliftbridged ready: grpc=127.0.0.1:4001 data=/tmp/x\nmore\n";
        assert_eq!(ready_line(output.as_bytes()).as_deref(), Some("grpc=127.0.0.1:4001 data=/tmp/x"));
        assert_eq!(ready_line("failed\n".as_bytes()), None);
    }

    #[test]
    fn the_error_of_a_program_names_the_step_that_failed() {
        let run = |script| run_go(Command::new("sh").args(["-c", script])).map_err(|failure| failure.0);
        assert_eq!(run("true"), Ok(()));
        assert!(
            run("printf 'FAIL  %s\\nmore' publish:refused >&2; exit 1").unwrap_err().ends_with(": publish:refused")
        );
        assert!(run("exit 3").unwrap_err().ends_with("failed: exit status: 3"));
    }
}
