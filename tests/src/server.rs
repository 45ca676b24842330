//! Real `liftbridged` processes: starting them, stopping them, and reading their output.
//!
//! The operating system chooses the ports. They are read from the line that a server prints when it is ready, so
//! tests can run side by side. The functions here wait for events only, never for a fixed time. Their deadline
//! means that the server hangs.

mod binaries;
mod output;

use std::future::Future;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

pub use binaries::binary;
pub use output::Output;

/// How long any step may take before the test fails because the server hangs. This is far more than a busy machine
/// needs.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// The time between two checks of a condition.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// Prints that a test cannot run here, and why. CI counts these lines.
pub fn left_out(reason: &str) {
    // The test harness hides what `eprintln!` prints in a test that passes.
    let _ = std::io::Write::write_all(&mut std::io::stderr(), format!("LEFT OUT: {reason}\n").as_bytes());
}

/// Awaits `future`. Panics after [`TIMEOUT`], with `what` in the message.
pub async fn within<T>(what: &str, future: impl Future<Output = T>) -> T {
    match tokio::time::timeout(TIMEOUT, future).await {
        Ok(value) => value,
        Err(_) => panic!("{what} did not happen within {TIMEOUT:?}"),
    }
}

/// Waits before a condition is checked again. A loop without a pause would take the processor from the servers that are
/// tested.
pub async fn next_check() {
    let first = tokio::time::Instant::now() + CHECK_INTERVAL;
    tokio::time::interval_at(first, CHECK_INTERVAL).tick().await;
}

/// The options for starting a server.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The lines of its configuration file. Without lines there is no file.
    pub config: Vec<String>,
    /// Additional arguments.
    pub arguments: Vec<String>,
    /// Additional environment variables.
    pub environment: Vec<(String, String)>,
    /// Its working directory; `None` = that of the test.
    pub directory: Option<PathBuf>,
}

impl Options {
    /// These options with one more line of configuration.
    #[must_use]
    pub fn with_config(mut self, line: impl Into<String>) -> Self {
        self.config.push(line.into());
        self
    }

    /// These options with one more argument.
    #[must_use]
    pub fn with_argument(mut self, argument: impl Into<String>) -> Self {
        self.arguments.push(argument.into());
        self
    }
}

/// A server that ended before it was ready.
#[derive(Debug)]
pub struct Refusal {
    /// Its exit status.
    pub status: ExitStatus,
    /// Its standard error.
    pub stderr: String,
}

/// A running server. Dropping it kills it.
#[derive(Debug)]
pub struct Server {
    process: Child,
    /// The address of its gRPC listener.
    pub grpc: SocketAddr,
    /// The address of its HTTP listener.
    pub http: SocketAddr,
    /// The address of its listener for other servers, if it has one.
    pub peer: Option<SocketAddr>,
    /// The address of its listener for NATS clients, if it has one.
    pub nats: Option<SocketAddr>,
    /// The address of its first listener for Kafka's clients, if it has one.
    pub kafka: Option<SocketAddr>,
    /// The address of its listener for MQTT's clients, if it has one.
    pub mqtt: Option<SocketAddr>,
    /// The data directory that it reports.
    pub data: PathBuf,
    stdout: Output,
    stderr: Output,
}

impl Server {
    /// Starts a server on this data directory and waits until it is ready.
    pub async fn start(data: &Path) -> Self {
        Self::start_with(data, &Options::default()).await
    }

    /// Starts a server with these options and waits until it is ready.
    pub async fn start_with(data: &Path, options: &Options) -> Self {
        match Self::try_start(data, options).await {
            Ok(server) => server,
            Err(refusal) => panic!("liftbridged did not start ({}): {}", refusal.status, refusal.stderr),
        }
    }

    /// Starts a server with these options. Returns an error if it ends before it is ready.
    pub async fn try_start(data: &Path, options: &Options) -> Result<Self, Refusal> {
        let mut command = command(data, options);
        Self::spawn(&mut command).await
    }

    /// Runs a prepared command until the server is ready or ends.
    pub async fn spawn(command: &mut Command) -> Result<Self, Refusal> {
        Self::spawn_until(command, "ready").await
    }

    /// Runs a prepared command until the server ends, or prints that it is `ready` or `waiting` for the rest of its
    /// cluster.
    pub async fn spawn_until(command: &mut Command, how: &str) -> Result<Self, Refusal> {
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
        let mut process = command.spawn().expect("liftbridged can be run");
        let stdout = Output::collect(process.stdout.take().expect("stdout is piped"));
        let stderr = Output::collect(process.stderr.take().expect("stderr is piped"));
        let ready = within("a server that serves or ends", stdout.line_with(&format!("liftbridged {how}: "))).await;
        let Some(ready) = ready else {
            let status = within("the end of a refused server", process.wait()).await.expect("a process can be awaited");
            let stderr = within("the end of its output", stderr.all()).await;
            return Err(Refusal { status, stderr });
        };
        let part = |name: &str| ready_part(&ready, name).unwrap_or_else(|| panic!("`{name}` is missing in `{ready}`"));
        let address = |name: &str| part(name).parse().unwrap_or_else(|_| panic!("`{name}` is no address in `{ready}`"));
        let (grpc, http, data) = (address("grpc="), address("http="), PathBuf::from(part("data=")));
        let peer = ready_part(&ready, "peer=").map(|text| text.parse().expect("`peer=` is an address"));
        let nats = ready_part(&ready, "nats=").map(|text| text.parse().expect("`nats=` is an address"));
        let kafka = ready_part(&ready, "kafka=").map(|text| text.parse().expect("`kafka=` is an address"));
        let mqtt = ready_part(&ready, "mqtt=").map(|text| text.parse().expect("`mqtt=` is an address"));
        Ok(Self { process, grpc, http, peer, nats, kafka, mqtt, data, stdout, stderr })
    }

    /// Kills the server, as `kill -9` does, and waits until it has ended.
    pub async fn kill(mut self) {
        self.process.start_kill().expect("a running process can be killed");
        within("the end of a killed server", self.process.wait()).await.expect("a process can be awaited");
    }

    /// Sends a signal to the server.
    pub fn signal(&self, signal: Signal) {
        let id = self.process.id().expect("it is running");
        let id = Pid::from_raw(i32::try_from(id).expect("process ids are small")).expect("a process id is not 0");
        kill_process(id, signal).expect("our child can be signalled");
    }

    /// Waits until the server ends by itself.
    pub async fn ended(mut self) -> (ExitStatus, String) {
        let status = within("the end of a server", self.process.wait()).await.expect("a process can be awaited");
        let stderr = within("the end of its output", self.stderr.all()).await;
        (status, stderr)
    }

    /// Stops the server with SIGTERM, and expects a clean end.
    pub async fn stop(self) {
        self.signal(Signal::TERM);
        let (status, stderr) = self.ended().await;
        assert!(status.success(), "a stopped server ends with {status}: {stderr}");
    }

    /// The process id.
    pub fn process_id(&self) -> u32 {
        self.process.id().expect("it is running")
    }

    /// The standard error so far.
    pub fn stderr(&self) -> &Output {
        &self.stderr
    }

    /// The standard output so far.
    pub fn stdout(&self) -> &Output {
        &self.stdout
    }

    /// Sends a request to the HTTP listener. Returns the status code and the body.
    pub async fn http_get(&self, path: &str) -> (u16, String) {
        let mut stream = TcpStream::connect(self.http).await.expect("the HTTP listener accepts");
        let request = format!("GET {path} HTTP/1.1\r\nhost: {}\r\nconnection: close\r\n\r\n", self.http);
        stream.write_all(request.as_bytes()).await.expect("a request can be sent");
        let mut answer = String::new();
        within("an HTTP answer", stream.read_to_string(&mut answer)).await.expect("the answer is text");
        let status = answer.split(' ').nth(1).and_then(|code| code.parse().ok()).expect("a status line");
        let body = answer.split_once("\r\n\r\n").map(|(_, body)| body.to_owned()).unwrap_or_default();
        (status, body)
    }

    /// The value of a metric without labels.
    pub async fn metric(&self, name: &str) -> f64 {
        let (_, page) = self.http_get("/metrics").await;
        let line = page.lines().find(|line| line.split(' ').next() == Some(name));
        let value = line.and_then(|line| line.rsplit_once(' ')).and_then(|(_, value)| value.parse().ok());
        value.unwrap_or_else(|| panic!("`{name}` is missing in:\n{page}"))
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- liftbridged said:\n{}---", self.stderr.so_far());
        }
    }
}

/// The command that starts a server. The operating system chooses the ports.
pub fn command(data: &Path, options: &Options) -> Command {
    command_of(&binary("liftbridged"), data, options)
}

/// The same for this build of the server.
pub fn command_of(program: &Path, data: &Path, options: &Options) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("LIFTBRIDGE_")) {
        command.env_remove(name);
    }
    command.env("LIFTBRIDGE_LISTEN", "127.0.0.1:0").env("LIFTBRIDGE_HTTP_LISTEN", "127.0.0.1:0");
    command.arg("--data-dir").arg(data);
    if !options.config.is_empty() {
        let file = data.with_extension("yaml");
        std::fs::write(&file, options.config.join("\n")).expect("the configuration can be written");
        command.arg("--config").arg(file);
    }
    command.args(&options.arguments).envs(options.environment.iter().cloned());
    if let Some(directory) = &options.directory {
        command.current_dir(directory);
    }
    command
}

/// The word after `name` in the line that a server prints when it is ready.
pub fn ready_part<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    line.split_whitespace().find_map(|part| part.strip_prefix(name))
}
