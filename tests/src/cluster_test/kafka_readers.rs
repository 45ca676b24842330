//! Consumers that speak Kafka's protocol. One follows each partition during the whole run. One more reads the
//! partitions from their start again and again, so that faults also meet readers of the archive.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::Instant;

use super::Failure;
use super::kafka::KafkaPartition;
use super::read_back::Record;
use super::workload::{Load, RETRY_EVERY, every};

/// The time from one fetch of a consumer to the next. It leaves the processors to the servers.
const FETCH_EVERY: Duration = Duration::from_millis(50);
/// The time from the start of one replay to the next.
const REPLAY_EVERY: Duration = Duration::from_secs(2);
/// How long the last reading may get no record.
const RECORD_MAX: Duration = Duration::from_secs(20);

/// The records that one consumer got, from the start of a partition on.
#[derive(Debug)]
pub(super) struct KafkaReading {
    pub(super) partition: usize,
    pub(super) records: Vec<Record>,
}

/// Starts the consumers. They end when the load is over.
pub(super) fn start(load: &Load) -> JoinSet<Vec<KafkaReading>> {
    let mut readers = JoinSet::new();
    for partition in 0..load.partitions as usize {
        let load = load.clone();
        readers.spawn(async move { vec![read(&load, partition, Until::LoadIsOver).await] });
    }
    readers.spawn(replay(load.clone()));
    readers
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Until {
    LoadIsOver,
    HighWatermark,
}

async fn replay(load: Load) -> Vec<KafkaReading> {
    let (mut readings, mut pause) = (Vec::new(), every(REPLAY_EVERY));
    while !load.is_over() {
        pause.tick().await;
        readings.push(read(&load, readings.len() % load.partitions as usize, Until::HighWatermark).await);
    }
    readings
}

async fn read(load: &Load, partition: usize, until: Until) -> KafkaReading {
    let mut client = KafkaPartition::new(&load.kafka_servers, &load.stream, partition);
    let (mut records, mut pause) = (Vec::new(), every(FETCH_EVERY));
    while !load.is_over() {
        pause.tick().await;
        let next = end_of(&records);
        match client.fetch(next).await {
            Ok(fetched) => {
                records.extend(fetched.records);
                if until == Until::HighWatermark && end_of(&records) >= fetched.high_watermark {
                    break;
                }
            }
            Err(setback) => load.ledger.kafka_failed("reader", &setback, || format!("{next} of partition {partition}")),
        }
    }
    KafkaReading { partition, records }
}

/// Reads all committed records of a partition that gets no more messages.
pub(super) async fn read_all(servers: &[SocketAddr], stream: &str, partition: usize) -> Result<KafkaReading, Failure> {
    let mut client = KafkaPartition::new(servers, stream, partition);
    let (mut records, mut trying, mut progress) = (Vec::new(), every(RETRY_EVERY), Instant::now());
    loop {
        trying.tick().await;
        let next = end_of(&records);
        let failure = |why: String| Failure::new(format!("Kafka's client at {next} of partition {partition}"), why);
        match client.fetch(next).await {
            Ok(fetched) if !fetched.records.is_empty() || next >= fetched.high_watermark => {
                records.extend(fetched.records);
                if end_of(&records) >= fetched.high_watermark {
                    return Ok(KafkaReading { partition, records });
                }
                progress = Instant::now();
            }
            Err(setback) if setback.is_wrong() || progress.elapsed() > RECORD_MAX => {
                return Err(failure(setback.to_string()));
            }
            Ok(_) if progress.elapsed() > RECORD_MAX => return Err(failure("no record came in time".to_owned())),
            Ok(_) | Err(_) => {}
        }
    }
}

fn end_of(records: &[Record]) -> u64 {
    records.last().map_or(0, |record| record.offset + 1)
}
