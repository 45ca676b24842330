//! The server of the demo: a `liftbridged` on loopback, with a temporary directory.

use std::io::{self, BufRead as _, BufReader};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use tempfile::TempDir;

use crate::demo::DemoError;
use crate::server::{self, CannotStart};

/// One protocol of the server.
struct Listener {
    clients: &'static str,
    /// The variable with its address.
    variable: &'static str,
    port: u16,
}

const LISTENERS: [Listener; 5] = [
    Listener { clients: "gRPC", variable: "LIFTBRIDGE_LISTEN", port: 9292 },
    Listener { clients: "HTTP", variable: "LIFTBRIDGE_HTTP_LISTEN", port: 9293 },
    Listener { clients: "Kafka's clients", variable: "LIFTBRIDGE_KAFKA_LISTEN", port: 9092 },
    Listener { clients: "NATS clients", variable: "LIFTBRIDGE_NATS_LISTEN", port: 4222 },
    Listener { clients: "MQTT's clients", variable: "LIFTBRIDGE_MQTT_LISTEN", port: 1883 },
];

/// Where the server listens.
#[derive(Default)]
pub(super) struct Addresses {
    pub(super) grpc: String,
    pub(super) http: String,
    pub(super) kafka: String,
    pub(super) nats: String,
    pub(super) mqtt: String,
}

/// A running server. Dropping it ends the server and deletes its data.
pub(super) struct DemoServer {
    process: Child,
    directory: TempDir,
    pub(super) addresses: Addresses,
}

impl DemoServer {
    /// Starts the server, and waits until it is ready.
    pub(super) fn start(free_ports: bool) -> Result<Self, DemoError> {
        let program = server::program();
        let mut command = without_settings(Command::new(&program));
        for listener in LISTENERS {
            let port = if free_ports { 0 } else { listener.usual_port()? };
            command.env(listener.variable, format!("127.0.0.1:{port}"));
        }
        let directory = TempDir::with_prefix("liftbridge-demo-").map_err(DemoError::Directory)?;
        command.args(["--embedded-nats", "--level", "warn", "--data-dir"]).arg(directory.path().join("data"));
        let store = directory.path().join("store");
        std::fs::create_dir(&store).map_err(DemoError::Directory)?;
        command
            .env("LIFTBRIDGE_STORAGE_TIERED_REMOTE_TYPE", "local")
            .env("LIFTBRIDGE_STORAGE_TIERED_REMOTE_PATH", store);
        let process = command.stdout(Stdio::piped()).spawn().map_err(|error| CannotStart { program, error })?;
        let mut server = Self { process, directory, addresses: Addresses::default() };
        server.addresses = server.wait_until_ready()?;
        Ok(server)
    }

    fn wait_until_ready(&mut self) -> Result<Addresses, DemoError> {
        let output = BufReader::new(self.process.stdout.take().expect("the output is piped"));
        for line in output.lines() {
            let line = line?;
            if let Some(words) = line.strip_prefix("liftbridged ready: ") {
                return Addresses::parse(words).ok_or(DemoError::UnknownServer(line));
            }
        }
        Err(DemoError::ServerEnded(self.process.wait()?))
    }

    pub(super) fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub(super) fn check_running(&mut self) -> Result<(), DemoError> {
        self.process.try_wait()?.map_or(Ok(()), |status| Err(DemoError::ServerEnded(status)))
    }
}

impl Drop for DemoServer {
    fn drop(&mut self) {
        // The data is deleted next, so an orderly stop would save nothing. Both calls fail only if the server is gone.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

impl Listener {
    /// The server would refuse a port in use too, but its advice names settings that the demo ignores.
    fn usual_port(&self) -> Result<u16, DemoError> {
        match TcpListener::bind((Ipv4Addr::LOCALHOST, self.port)) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
                Err(DemoError::PortInUse { port: self.port, clients: self.clients })
            }
            _ => Ok(self.port),
        }
    }
}

impl Addresses {
    /// Reads words such as `grpc=127.0.0.1:9292`.
    fn parse(words: &str) -> Option<Self> {
        let address = |name: &str| words.split(' ').find_map(|word| word.strip_prefix(name)).map(str::to_owned);
        Some(Self {
            grpc: address("grpc=")?,
            http: address("http=")?,
            kafka: address("kafka=")?,
            nats: address("nats=")?,
            mqtt: address("mqtt=")?,
        })
    }
}

/// The user's variables are meant for a real cluster. They could make the demo join it, or write to its store.
pub(super) fn without_settings(mut command: Command) -> Command {
    let is_setting = |name: &[u8]| name.starts_with(b"LIFTBRIDGE_") || name.starts_with(b"OTEL_");
    for (name, _) in std::env::vars_os().filter(|(name, _)| is_setting(name.as_encoded_bytes())) {
        command.env_remove(name);
    }
    command.stdin(Stdio::null());
    command
}
