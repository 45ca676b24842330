//! Drives Liftbridge and Kafka with the same client: franz-go, in the program of `benches/franz`.
//!
//! Kafka's Java tools take most of a small machine, so their rates say little about a server.

use std::process::{Command, Output};
use std::rc::Rc;
use std::time::Duration;

use liftbridge_client::Client;
use tokio::runtime::Handle;

use crate::Failure;
use crate::go_program::{GoProgram, run_step};
use crate::versus::contender::{AckWaits, Contender, Durability, Offer};
use crate::versus::liftbridge::syncs_before_commit;
use crate::versus::load::Load;
use crate::versus::request_costs::{RequestCosts, counting};

/// How the messages are spread and packed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shape {
    name: &'static str,
    partitions: u32,
    producers: u32,
    batch_bytes: u32,
    pub(super) length: Length,
}

/// How many messages are sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Length {
    /// As `--messages` says, as fast as the server takes them.
    Short,
    /// So many that a server has to write to the disk what it would put off in a short run.
    Lasting,
    /// This many a second.
    Paced(u64),
}

const LASTING_GIBIBYTES: u64 = 4;

/// How long a shape with a rate runs.
const PACED_SECONDS: u64 = 5;
const FULL: Shape =
    Shape { name: "1 MB batches", partitions: 1, producers: 1, batch_bytes: 1_000_000, length: Length::Short };

pub(super) const SHAPES: [Shape; 5] = [
    FULL,
    Shape { name: "16 KiB batches", batch_bytes: 16 * 1024, ..FULL },
    Shape { name: "100 partitions", partitions: 100, producers: 4, ..FULL },
    Shape { name: "1,000 partitions", partitions: 1000, producers: 4, ..FULL },
    Shape { name: "20,000 a second", partitions: 12, producers: 4, length: Length::Paced(20_000), ..FULL },
];

impl Shape {
    /// The messages of this shape, if the others get `usual`.
    pub(super) fn load(self, usual: &Load) -> Load {
        let messages = match self.length {
            Length::Short => usual.messages,
            Length::Lasting => (LASTING_GIBIBYTES << 30) / u64::from(usual.size),
            Length::Paced(rate) => rate * PACED_SECONDS,
        };
        Load::random(messages, usual.size)
    }

    /// The same shape as a lasting load. A paced one has none.
    pub(super) fn lasting(self) -> Option<Self> {
        (self.length == Length::Short).then_some(Self { length: Length::Lasting, ..self })
    }

    /// Messages a second. `None` = as many as the server takes.
    fn rate(self) -> Option<u64> {
        match self.length {
            Length::Paced(rate) => Some(rate),
            Length::Short | Length::Lasting => None,
        }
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

/// One server under the load of one shape.
pub(super) struct Franz {
    pub(super) program: Rc<GoProgram>,
    pub(super) server: Server,
    pub(super) address: String,
    pub(super) shape: Shape,
    pub(super) load: Load,
    pub(super) replicas: u16,
    pub(super) topic: String,
    pub(super) ack_waits: Option<AckWaits>,
    /// The processes whose costs are counted. Empty if none are.
    pub(super) counted_processes: Vec<u32>,
    pub(super) request_costs: Option<RequestCosts>,
}

impl Franz {
    /// Runs a step of the program. Returns what it prints.
    fn run(&self, step: &str) -> Result<Output, Failure> {
        let Shape { partitions, producers, batch_bytes, .. } = self.shape;
        let (Load { messages, size, .. }, flushed) = (&self.load, matches!(self.server, Server::FlushedKafka));
        let numbers = format!(
            "-partitions={partitions} -producers={producers} -batch-bytes={batch_bytes} -messages={messages} \
             -size={size} -flushed={flushed} -replicas={} -rate={}",
            self.replicas,
            self.shape.rate().unwrap_or_default()
        );
        let client = self.program.path();
        // `perf` may hide the client's exit code. So only steps that print a report run under it.
        let is_counted = !self.counted_processes.is_empty() && matches!(step, "publish" | "read");
        let mut command = if is_counted { counting(&self.counted_processes, client) } else { Command::new(client) };
        command.args(["-address", &self.address, "-topic", &self.topic]).args(numbers.split(' '));
        run_step(command, step)
    }

    /// Runs a step that moves all messages. Returns how long that took.
    fn timed(&mut self, step: &str) -> Result<Duration, Failure> {
        let output = self.run(step)?;
        let report = String::from_utf8(output.stdout)?;
        let remarks = String::from_utf8_lossy(&output.stderr);
        let [seconds, messages, bytes, requests, waits @ ..] = &report.split_whitespace().collect::<Vec<_>>()[..]
        else {
            return Err(format!("cannot read the client's report: {report}{remarks}").into());
        };
        self.load.check(messages.parse()?, bytes.parse()?)?;
        if !self.counted_processes.is_empty() {
            let costs = RequestCosts::of(&remarks, requests.parse()?);
            self.request_costs = Some(costs.ok_or_else(|| format!("`perf` has not counted all events: {remarks}"))?);
        }
        if let [median, percentile_99, _longest] = waits {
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
        let name = format!("{server}, franz-go {work} {}", self.shape.name);
        if self.shape.length == Length::Lasting { format!("{name}, {LASTING_GIBIBYTES} GiB") } else { name }
    }
}

impl Contender for Franz {
    fn publishing(&self) -> String {
        let config = if matches!(self.server, Server::FlushedKafka) { ", `flush.messages=1`" } else { "" };
        self.name("publishes") + config
    }

    fn reading(&self) -> Option<String> {
        (self.shape.rate().is_none() && !matches!(self.server, Server::Least { .. })).then(|| self.name("reads"))
    }

    fn load(&self) -> &Load {
        &self.load
    }

    fn ack_waits(&self) -> Option<AckWaits> {
        self.ack_waits
    }

    fn request_costs(&self) -> Option<RequestCosts> {
        self.request_costs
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
