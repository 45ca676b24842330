//! Real NATS servers. They need the program `nats-server`, for example from the Debian package of that name.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Stdio;

use async_nats::{Client, ConnectOptions, Subscriber};
use futures_util::StreamExt as _;
use rustix::process::{Pid, Signal, kill_process};
use tokio::process::{Child, Command};

use crate::cluster::lasting_address;
use crate::server::{Output, TIMEOUT, left_out, within};

/// Folders in which `nats-server` may be although they are not in the search path of ordinary users.
const FOLDERS: [&str; 3] = ["/usr/sbin", "/usr/local/sbin", "/usr/local/bin"];

/// A running `nats-server`. Dropping it kills it.
#[derive(Debug)]
pub struct NatsServer {
    process: Child,
    /// The address at which it listens, `host:port`.
    pub address: String,
    launch: Launch,
}

/// What a server is started with, the first time and after a kill.
#[derive(Debug)]
struct Launch {
    binary: PathBuf,
    address: SocketAddr,
    arguments: Vec<String>,
}

impl NatsServer {
    /// Starts a server with these additional arguments. If `nats-server` is not installed, prints that the test is
    /// left out and returns `None`.
    ///
    /// # Panics
    /// If `nats-server` is not installed and the variable `CI` is set.
    pub async fn start(arguments: &[&str]) -> Option<Self> {
        let Some(binary) = binary() else {
            const MISSING: &str = "this test needs `nats-server` (`apt-get install nats-server`)";
            assert!(std::env::var_os("CI").is_none(), "{MISSING}");
            left_out(MISSING);
            return None;
        };
        let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
        // While the server is killed, the system could give a port of its own choice to another test.
        Some(Self::run(Launch { binary, address: lasting_address(), arguments }).await)
    }

    async fn run(launch: Launch) -> Self {
        let Launch { binary, address, arguments } = &launch;
        let mut command = Command::new(binary);
        command.args(["--addr", &address.ip().to_string(), "--port", &address.port().to_string()]).args(arguments);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).kill_on_drop(true);
        let mut process = command.spawn().expect("nats-server can be run");
        let stderr = Output::collect(process.stderr.take().expect("stderr is piped"));
        for text in ["Listening for client connections", "Server is ready"] {
            let line = within("a NATS server that is ready", stderr.line_with(text)).await;
            assert!(line.is_some(), "nats-server did not start: {}", stderr.so_far());
        }
        Self { process, address: address.to_string(), launch }
    }

    /// The port at which it listens.
    pub fn port(&self) -> u16 {
        self.launch.address.port()
    }

    /// Makes the server read its configuration again.
    pub fn reload(&self) {
        let id = self.process.id().and_then(|id| Pid::from_raw(i32::try_from(id).ok()?)).expect("it is running");
        kill_process(id, Signal::HUP).expect("our child can be signalled");
    }

    /// Kills the server and waits until it has ended. The result can start it again at the same port.
    pub async fn kill(mut self) -> Killed {
        self.process.start_kill().expect("a running process can be killed");
        within("the end of a killed NATS server", self.process.wait()).await.expect("a process can be awaited");
        Killed { launch: self.launch }
    }
}

/// A NATS server that was killed.
#[derive(Debug)]
pub struct Killed {
    launch: Launch,
}

impl Killed {
    /// Starts the server again at the same port.
    pub async fn restart(self) -> NatsServer {
        NatsServer::run(self.launch).await
    }
}

/// A client of the NATS server at this address. Its own timeouts never end before those of the tests.
pub async fn client(address: &str) -> Client {
    let connecting = ConnectOptions::new().request_timeout(None).connection_timeout(2 * TIMEOUT).connect(address);
    within("a connection to NATS", connecting).await.expect("a NATS server lets clients in")
}

/// Subscribes, and waits until the server knows the subscription. A flush only waits until it is sent.
pub async fn subscribed(client: &Client, subject: &'static str) -> Subscriber {
    let subscriber = client.subscribe(subject).await.expect("the client is open");
    let inbox = client.new_inbox();
    let mut echo = client.subscribe(inbox.clone()).await.expect("the client is open");
    client.publish(inbox, "".into()).await.expect("the client is open");
    within("an echo", echo.next()).await.expect("the client is open");
    subscriber
}

fn binary() -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain(FOLDERS.map(PathBuf::from));
    folders.map(|folder| folder.join("nats-server")).find(|file| file.is_file())
}
