//! The options of the comparison.

use std::path::PathBuf;
use std::rc::Rc;

use clap::{ArgGroup, Args};
use liftbridge_client::{AckPolicy, Client};
use tokio::runtime::Handle;

use crate::Failure;
use crate::go_program::GoProgram;
use crate::versus::contender::Contender;
use crate::versus::franz::{Franz, Length, SHAPES, Server, Shape};
use crate::versus::jetstream::JetStream;
use crate::versus::kafka::{Kafka, KafkaAck};
use crate::versus::liftbridge::{Liftbridge, Way};
use crate::versus::load::Load;
use crate::versus::ratio::Pair;

/// Compares servers that are already running, side by side in the same rounds.
///
/// Each server gets a new stream for each measurement. The stream is filled, read
/// back and deleted. Start the servers by hand, each with its data on the same disk, and stop other programs.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("servers").required(true).multiple(true)))]
#[command(group(ArgGroup::new("kafka_clients").multiple(true)))]
pub struct VersusArguments {
    /// A server of the Liftbridge API.
    #[arg(long, value_name = "HOST:PORT", group = "servers")]
    liftbridge: Option<String>,
    /// The listener for Kafka's clients of the same server. The client franz-go then drives it and Kafka in the same
    /// way, and the report has their ratios. Needs Go.
    #[arg(long, value_name = "HOST:PORT", group = "kafka_clients", requires = "liftbridge")]
    liftbridge_kafka: Option<String>,
    /// A Kafka broker.
    #[arg(long, value_name = "HOST:PORT", group = "servers", requires = "kafka_clients")]
    kafka: Option<String>,
    /// The installation of Kafka with `bin/kafka-producer-perf-test.sh`. Its own load generators then drive Kafka. The
    /// processor time of these clients includes the start of Java.
    #[arg(long, value_name = "DIR", group = "kafka_clients")]
    kafka_home: Option<PathBuf>,
    /// The program `least-server`, which only syncs what it gets. It shows what the machine allows in each shape.
    /// Can be repeated, for its different flags.
    #[arg(long, value_name = "HOST:PORT", requires = "liftbridge_kafka")]
    least: Vec<String>,
    /// The same with `--disk none`. It shows what the client allows.
    #[arg(long, value_name = "HOST:PORT", requires = "liftbridge_kafka")]
    least_without_disk: Option<String>,
    /// The replicas of each partition. With more than one, the servers are clusters, and only franz-go drives them.
    #[arg(long, default_value_t = 1, requires = "liftbridge_kafka")]
    replicas: u16,
    /// Also measures each shape of franz-go with 4 GiB. A short run ends before a server that does not sync has to
    /// write to the disk.
    #[arg(long, requires = "liftbridge_kafka")]
    lasting: bool,
    /// Counts the syncs, system calls, sleeps and page faults of the servers for each request of franz-go. It needs
    /// `perf` and root. Counting slows the servers down, so take rates from another run.
    #[arg(long, requires_all = ["liftbridge_kafka", "server_processes"])]
    counts: bool,
    /// Leaves out the ways to publish whose names have this text. Can be repeated.
    #[arg(long, value_name = "TEXT")]
    skip: Vec<String>,
    /// A NATS server with JetStream.
    #[arg(long, value_name = "HOST:PORT", group = "servers")]
    nats: Option<String>,
    /// The NATS server syncs each message before its ack (`sync_interval: always`). It cannot be asked for that.
    #[arg(long, requires = "nats")]
    nats_synced: bool,
    /// How often everything is measured.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(super) rounds: u32,
    /// Rounds before these, which are not counted. Java makes Kafka's code faster while it runs.
    #[arg(long, default_value_t = 1, value_name = "ROUNDS")]
    pub(super) warm_up_rounds: u32,
    /// Messages in each measurement.
    #[arg(long, default_value_t = 500_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub(super) messages: u64,
    /// Size of a message.
    #[arg(long, default_value_t = 256, value_name = "BYTES", value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub(super) size: u32,
    /// Where the speed of the disk is measured. It has to be the disk of the servers. Default: a temporary directory
    /// beside this program.
    #[arg(long = "limits-dir", value_name = "DIR")]
    pub(super) limits_directory: Option<PathBuf>,
    /// Process of a server, to measure its processor time. Can be repeated, once for each server.
    #[arg(long = "server-pid", value_name = "PID")]
    pub(super) server_processes: Vec<u32>,
    /// Draws the rates of franz-go beside Kafka without syncs into this SVG file.
    #[arg(long, value_name = "FILE")]
    pub(super) chart: Option<PathBuf>,
    /// Prints JSON with the figures of every round.
    #[arg(long)]
    pub json: bool,
}

/// Everything that is measured, and the rows whose ratios are reported.
pub(super) struct Lineup {
    pub(super) contenders: Vec<Box<dyn Contender>>,
    pub(super) pairs: Vec<Pair>,
}

/// The rows of one contender.
struct Names {
    publishing: String,
    reading: Option<String>,
}

impl VersusArguments {
    /// One contender for each server and way to publish.
    pub(super) fn lineup(&self, runtime: &Handle, load: &Load) -> Result<Lineup, Failure> {
        let mut lineup = self.with_franz(runtime, load)?;
        if self.replicas == 1 {
            lineup.contenders.extend(self.with_own_clients(runtime, load)?);
        }
        lineup.contenders.retain(|it| !self.skip.iter().any(|text| it.publishing().contains(text)));
        Ok(lineup)
    }

    fn with_own_clients(&self, runtime: &Handle, load: &Load) -> Result<Vec<Box<dyn Contender>>, Failure> {
        let mut contenders: Vec<Box<dyn Contender>> = Vec::new();
        if let Some(address) = &self.liftbridge {
            for way in [Way::Single, Way::Batches] {
                for ack in [AckPolicy::Leader, AckPolicy::All] {
                    contenders.push(Box::new(Liftbridge::connect(runtime, address, way, ack, load)?));
                }
            }
        }
        if let (Some(address), Some(home)) = (&self.kafka, &self.kafka_home) {
            for ack in [KafkaAck::Leader, KafkaAck::All, KafkaAck::Flushed] {
                contenders.push(Box::new(Kafka::new(home, address, ack, load)?));
            }
        }
        if let Some(address) = &self.nats {
            contenders.push(Box::new(JetStream::connect(runtime, address, self.nats_synced, load)?));
        }
        Ok(contenders)
    }

    fn with_franz(&self, runtime: &Handle, load: &Load) -> Result<Lineup, Failure> {
        let mut lineup = Lineup { contenders: Vec::new(), pairs: Vec::new() };
        let (Some(api), Some(address)) = (&self.liftbridge, &self.liftbridge_kafka) else { return Ok(lineup) };
        let (program, client) =
            (Rc::new(GoProgram::build("franz")?), runtime.block_on(Client::builder([api]).connect())?);
        let lasting = SHAPES.into_iter().filter_map(Shape::lasting).filter(|_| self.lasting);
        for shape in SHAPES.into_iter().chain(lasting) {
            let mut add = |server, address: &String| {
                let franz = Franz {
                    program: Rc::clone(&program),
                    server,
                    address: address.clone(),
                    shape,
                    load: shape.load(load),
                    replicas: self.replicas,
                    topic: String::new(),
                    ack_waits: None,
                    counted_processes: if self.counts { self.server_processes.clone() } else { Vec::new() },
                    request_costs: None,
                };
                let names = Names { publishing: franz.publishing(), reading: franz.reading() };
                lineup.contenders.push(Box::new(franz));
                names
            };
            let ours = add(Server::Liftbridge { runtime: runtime.clone(), client: client.clone() }, address);
            let least = self.least.iter().map(|address| (true, address));
            let least = least.chain(self.least_without_disk.iter().map(|address| (false, address)));
            let least = Vec::from_iter(least.map(|(syncs, address)| add(Server::Least { syncs }, address).publishing));
            let Some(address) = &self.kafka else { continue };
            let kafka = add(Server::Kafka, address);
            // A Kafka that syncs puts nothing off, so a lasting load would only take long.
            let flushed = (shape.length != Length::Lasting).then(|| add(Server::FlushedKafka, address).publishing);
            let pair = |ours: Option<&String>, theirs: Option<&String>| {
                Some(Pair { ours: ours?.clone(), theirs: theirs?.clone() })
            };
            let pairs = [
                pair(Some(&ours.publishing), Some(&kafka.publishing)),
                pair(Some(&ours.publishing), flushed.as_ref()),
                pair(ours.reading.as_ref(), kafka.reading.as_ref()),
            ];
            let of_least = least.iter().map(|least| pair(Some(least), Some(&kafka.publishing)));
            lineup.pairs.extend(pairs.into_iter().chain(of_least).flatten());
        }
        Ok(lineup)
    }
}
