//! Drives Liftbridge and Kafka with the same client: franz-go, in the program of `benches/franz`.
//!
//! Kafka's Java tools take most of a small machine, so their rates say little about a server.

use std::process::Command;
use std::rc::Rc;
use std::time::Duration;

use liftbridge_client::Client;
use tempfile::TempDir;
use tokio::runtime::Handle;

use crate::Failure;
use crate::versus::contender::{AckWaits, Contender, Durability, Offer};
use crate::versus::liftbridge::syncs_before_commit;
use crate::versus::load::Load;

/// How the messages are spread and packed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    name: &'static str,
    partitions: u32,
    producers: u32,
    batch_bytes: u32,
    /// Messages a second. `None` = as many as the server takes.
    rate: Option<u64>,
}

/// How long a shape with a rate runs.
const PACED_SECONDS: u64 = 5;
const FULL: Shape = Shape { name: "1 MB batches", partitions: 1, producers: 1, batch_bytes: 1_000_000, rate: None };

pub(super) const SHAPES: [Shape; 5] = [
    FULL,
    Shape { name: "16 KiB batches", batch_bytes: 16 * 1024, ..FULL },
    Shape { name: "100 partitions", partitions: 100, producers: 4, ..FULL },
    Shape { name: "1,000 partitions", partitions: 1000, producers: 4, ..FULL },
    Shape { name: "20,000 a second", partitions: 12, producers: 4, rate: Some(20_000), ..FULL },
];

impl Shape {
    /// The messages of this shape, if the others get `usual`.
    pub(super) fn load(self, usual: &Load) -> Load {
        Load::random(self.rate.map_or(usual.messages, |rate| rate * PACED_SECONDS), usual.size)
    }
}

/// The server at the other end.
#[derive(Clone)]
pub(super) enum Server {
    /// The client of its own API asks whether it syncs.
    Liftbridge { runtime: Handle, client: Client },
    /// With its default, which does not sync before an ack.
    Kafka,
    /// With `flush.messages=1`.
    FlushedKafka,
    /// See [`least_server`](crate::least_server).
    Least { syncs: bool },
}

/// The Go program. It is deleted with this value.
pub(super) struct Program(TempDir);

impl Program {
    pub(super) fn build() -> Result<Self, Failure> {
        let folder = TempDir::new()?;
        let mut go = Command::new("go");
        go.args(["build", "-o"])
            .arg(folder.path().join("franz"))
            .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/franz"));
        let status =
            go.status().map_err(|error| format!("cannot start `go`, which builds the Kafka client: {error}"))?;
        if status.success() { Ok(Self(folder)) } else { Err(format!("`go build` ended with {status}").into()) }
    }
}

/// One server under the load of one shape.
pub(super) struct Franz {
    pub(super) program: Rc<Program>,
    pub(super) server: Server,
    pub(super) address: String,
    pub(super) shape: Shape,
    pub(super) load: Load,
    pub(super) replicas: u16,
    pub(super) topic: String,
    pub(super) ack_waits: Option<AckWaits>,
}

impl Franz {
    /// Runs a step of the program. Returns what it prints.
    fn run(&self, step: &str) -> Result<String, Failure> {
        let Shape { partitions, producers, batch_bytes, rate, .. } = self.shape;
        let (Load { messages, size, .. }, flushed) = (&self.load, matches!(self.server, Server::FlushedKafka));
        let numbers = format!(
            "-partitions={partitions} -producers={producers} -batch-bytes={batch_bytes} -messages={messages} \
             -size={size} -flushed={flushed} -replicas={} -rate={}",
            self.replicas,
            rate.unwrap_or_default()
        );
        let mut command = Command::new(self.program.0.path().join("franz"));
        command.args(["-address", &self.address, "-topic", &self.topic]).args(numbers.split(' ')).arg(step);
        let output = command.output()?;
        if !output.status.success() {
            return Err(format!("`{step}` failed: {}", String::from_utf8_lossy(&output.stderr).trim_end()).into());
        }
        Ok(String::from_utf8(output.stdout)?)
    }

    /// Runs a step that moves all messages. Returns how long that took.
    fn timed(&mut self, step: &str) -> Result<Duration, Failure> {
        let report = self.run(step)?;
        let [seconds, messages, bytes, waits @ ..] = &report.split_whitespace().collect::<Vec<_>>()[..] else {
            return Err(format!("cannot read the client's report: {report}").into());
        };
        self.load.check(messages.parse()?, bytes.parse()?)?;
        if let [median, percentile_99] = waits {
            self.ack_waits = Some(AckWaits { median: median.parse()?, percentile_99: percentile_99.parse()? });
        }
        Ok(Duration::try_from_secs_f64(seconds.parse()?)?)
    }

    fn name(&self, work: &str) -> String {
        let server = match self.server {
            Server::Liftbridge { .. } => "Liftbridge",
            Server::Kafka | Server::FlushedKafka => "Kafka",
            Server::Least { .. } => &format!("least server at {}", self.address),
        };
        format!("{server}, franz-go {work} {}", self.shape.name)
    }
}

impl Contender for Franz {
    fn publishing(&self) -> String {
        let config = if matches!(self.server, Server::FlushedKafka) { ", `flush.messages=1`" } else { "" };
        self.name("publishes") + config
    }

    fn reading(&self) -> Option<String> {
        (self.shape.rate.is_none() && !matches!(self.server, Server::Least { .. })).then(|| self.name("reads"))
    }

    fn load(&self) -> &Load {
        &self.load
    }

    fn ack_waits(&self) -> Option<AckWaits> {
        self.ack_waits
    }

    fn create(&mut self, stream: &str) -> Result<Offer, Failure> {
        stream.clone_into(&mut self.topic);
        self.run("create")?;
        let is_synced = match &self.server {
            Server::Liftbridge { runtime, client } => runtime.block_on(syncs_before_commit(client, stream))?,
            Server::Kafka => false,
            Server::FlushedKafka => true,
            Server::Least { syncs } => *syncs,
        };
        Ok(Offer::Ready(if is_synced { Durability::Synced } else { Durability::Written }))
    }

    fn publish(&mut self) -> Result<Duration, Failure> {
        self.timed("publish")
    }

    fn read(&mut self) -> Result<Duration, Failure> {
        self.timed("read")
    }

    fn delete(&mut self) -> Result<(), Failure> {
        self.run("delete").map(drop)
    }
}
