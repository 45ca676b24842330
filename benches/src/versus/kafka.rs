//! Drives Kafka with the load generators of its makers, and reads their reports.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use crate::Failure;
use crate::figures::to_f64;
use crate::versus::contender::{Contender, Durability, Offer};
use crate::versus::load::Load;

/// Settings of the producer that differ from its defaults. Our client has the same batch size and waiting time.
const PRODUCER_SETTINGS: [&str; 3] = ["batch.size=262144", "linger.ms=5", "compression.type=none"];

/// What an ack means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KafkaAck {
    /// `acks=1`.
    Leader,
    /// `acks=all`.
    All,
    /// `acks=all`, for a topic whose broker syncs each batch before the ack.
    Flushed,
}

/// An installation of Kafka, and the address of a broker.
pub(super) struct Kafka {
    programs: PathBuf,
    address: String,
    ack: KafkaAck,
    load: Load,
    topic: String,
}

impl Kafka {
    pub(super) fn new(home: &Path, address: &str, ack: KafkaAck, load: &Load) -> Result<Self, Failure> {
        let programs = home.join("bin");
        let producer = programs.join("kafka-producer-perf-test.sh");
        if !producer.is_file() {
            return Err(format!("no Kafka is installed there: `{}` is missing", producer.display()).into());
        }
        Ok(Self { programs, address: address.to_owned(), ack, load: load.clone(), topic: String::new() })
    }

    /// Runs a program of the installation. Returns what it prints.
    fn run(&self, program: &str, arguments: &[&str]) -> Result<String, Failure> {
        // Numbers have a decimal point only in some languages.
        let output = Command::new(self.programs.join(program)).args(arguments).env("LC_ALL", "C").output()?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        if output.status.success() {
            return Ok(text);
        }
        let errors = String::from_utf8_lossy(&output.stderr);
        Err(format!("`{program}` ended with {}: {text}{errors}", output.status).into())
    }

    fn run_topics(&self, arguments: &[&str]) -> Result<(), Failure> {
        let always = ["--bootstrap-server", &self.address, "--topic", &self.topic];
        self.run("kafka-topics.sh", &[&always, arguments].concat()).map(|_| ())
    }
}

impl Contender for Kafka {
    fn publishing(&self) -> String {
        let ack = match self.ack {
            KafkaAck::Leader => "`acks=1`",
            KafkaAck::All => "`acks=all`",
            KafkaAck::Flushed => "`acks=all`, `flush.messages=1`",
        };
        format!("Kafka, publish batches, {ack}")
    }

    fn reading(&self) -> Option<String> {
        Some("Kafka, read batches".to_owned())
    }

    fn load(&self) -> &Load {
        &self.load
    }

    fn create(&mut self, stream: &str) -> Result<Offer, Failure> {
        stream.clone_into(&mut self.topic);
        let create = ["--create", "--partitions", "1", "--replication-factor", "1"];
        if self.ack == KafkaAck::Flushed {
            self.run_topics(&[&create[..], &["--config", "flush.messages=1"]].concat())?;
            return Ok(Offer::Ready(Durability::Synced));
        }
        self.run_topics(&create)?;
        Ok(Offer::Ready(Durability::Written))
    }

    fn publish(&mut self) -> Result<Duration, Failure> {
        let (messages, size) = (self.load.messages.to_string(), self.load.size.to_string());
        let acks = if self.ack == KafkaAck::Leader { "acks=1" } else { "acks=all" };
        let address = format!("bootstrap.servers={}", self.address);
        let load = ["--topic", &self.topic, "--num-records", &messages, "--record-size", &size, "--throughput", "-1"];
        let settings = ["--producer-props", &address, acks];
        let report = self.run("kafka-producer-perf-test.sh", &[&load[..], &settings, &PRODUCER_SETTINGS].concat())?;
        let rate = published_rate(&report).ok_or_else(|| format!("cannot read Kafka's report: {report}"))?;
        Ok(Duration::from_secs_f64(to_f64(self.load.messages) / rate))
    }

    fn read(&mut self) -> Result<Duration, Failure> {
        let messages = self.load.messages.to_string();
        let arguments = ["--bootstrap-server", &self.address, "--topic", &self.topic, "--messages", &messages];
        let report = self.run("kafka-consumer-perf-test.sh", &arguments)?;
        let (messages, elapsed) = read_back(&report).ok_or_else(|| format!("cannot read Kafka's report: {report}"))?;
        // The report rounds the number of bytes.
        self.load.check(messages, messages * u64::from(self.load.size))?;
        Ok(elapsed)
    }

    fn delete(&mut self) -> Result<(), Failure> {
        self.run_topics(&["--delete"])
    }
}

/// Messages a second, from the last line of the producer's report. Earlier lines are about parts of the run.
fn published_rate(report: &str) -> Option<f64> {
    let line = report.lines().rfind(|line| line.contains(" records sent, "))?;
    let (rate, _) = line.split(" records sent, ").nth(1)?.split_once(" records/sec")?;
    rate.parse().ok().filter(|rate| *rate > 0.0)
}

/// The number of messages and the time without that for joining the group, from the consumer's table.
fn read_back(report: &str) -> Option<(u64, Duration)> {
    let mut lines = report.lines().skip_while(|line| !line.starts_with("start.time"));
    let (head, values) = (lines.next()?, lines.next()?);
    let value = |name| {
        let column = head.split(',').position(|head| head.trim() == name)?;
        values.split(',').nth(column)?.trim().parse::<u64>().ok()
    };
    Some((value("data.consumed.in.nMsg")?, Duration::from_millis(value("fetch.time.ms")?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_line_of_the_producer_counts() {
        let report = "1204 records sent, 240.8 records/sec (0.06 MB/sec), 3.0 ms avg latency, 9.0 ms max latency.\n\
            500000 records sent, 431406.384 records/sec (105.32 MB/sec), 2.11 ms avg latency, 260.00 ms max latency, \
            1 ms 50th, 9 ms 95th, 20 ms 99th, 22 ms 99.9th.\n";
        assert_eq!(published_rate(report), Some(431_406.384));
        assert_eq!(published_rate("0 records sent, 0.0 records/sec (0 MB/sec)"), None);
        assert_eq!(published_rate("usage: producer-performance"), None);
    }

    #[test]
    fn the_columns_of_the_consumer_are_found_by_name() {
        let report = "WARNING: an option is old\n\
            start.time, end.time, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec, rebalance.time.ms, \
            fetch.time.ms, fetch.MB.sec, fetch.nMsg.sec\n\
            2026-01-02 03:04:05:006, 2026-01-02 03:04:09:006, 122.0703, 30.5, 500000, 125000.0, 3500, 500, 244.1, 1000000.0\n";
        assert_eq!(read_back(report), Some((500_000, Duration::from_millis(500))));
        assert_eq!(read_back("start.time, end.time\n"), None);
    }
}
