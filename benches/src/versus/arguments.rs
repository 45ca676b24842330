//! The options of the comparison.

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use liftbridge_client::AckPolicy;
use tokio::runtime::Handle;

use crate::Failure;
use crate::versus::contender::Contender;
use crate::versus::jetstream::JetStream;
use crate::versus::kafka::{Kafka, KafkaAck};
use crate::versus::liftbridge::{Liftbridge, Way};
use crate::versus::load::Load;

/// Compares servers that are already running, side by side in the same rounds.
///
/// Each server gets a new stream with one partition and one replica for each measurement. The stream is filled, read
/// back and deleted. Start the servers by hand, each with its data on the same disk, and stop other programs.
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("servers").required(true).multiple(true)))]
pub struct VersusArguments {
    /// A server of the Liftbridge API.
    #[arg(long, value_name = "HOST:PORT", group = "servers")]
    liftbridge: Option<String>,
    /// A Kafka broker. Kafka's own load generators drive it. The processor time of the client includes the start of
    /// Java.
    #[arg(long, value_name = "HOST:PORT", group = "servers", requires = "kafka_home")]
    kafka: Option<String>,
    /// The installation of Kafka with `bin/kafka-producer-perf-test.sh`.
    #[arg(long, value_name = "DIR")]
    kafka_home: Option<PathBuf>,
    /// A NATS server with JetStream.
    #[arg(long, value_name = "HOST:PORT", group = "servers")]
    nats: Option<String>,
    /// The NATS server syncs each message before its ack (`sync_interval: always`). It cannot be asked for that.
    #[arg(long, requires = "nats")]
    nats_synced: bool,
    /// How often everything is measured.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub(super) rounds: u32,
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
    /// Prints JSON with the figures of every round.
    #[arg(long)]
    pub json: bool,
}

impl VersusArguments {
    /// One contender for each server and way to publish.
    pub(super) fn contenders(&self, runtime: &Handle, load: &Load) -> Result<Vec<Box<dyn Contender>>, Failure> {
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
}
