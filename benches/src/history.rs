//! Measures what the console's history and the list of clients cost a publisher of many partitions.
//!
//! The reference is the build that `--other-server` names, or else this one without a history. The list of clients
//! cannot be turned off, so only an earlier build shows its cost.

use std::path::Path;
use std::time::{Duration, Instant};

use liftbridge_client::{AckPolicy, Client, GroupSeek, LogPosition, NewStream, QueueChanges, Record};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::runtime::Runtime;

use crate::figures::{median, per_second};
use crate::noop_server::VALUE;
use crate::process::ServerProcess;
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

const BOUND: Bound = Bound::AtLeast(0.98);
const PARTITIONS_OF_A_STREAM: u32 = 10;
/// Each group has a position in each partition, and so has one queue.
const GROUPS: [&str; 3] = ["billing", "reports", "search"];
const IDLE_CONNECTIONS: usize = 200;
/// What a stream gets before the publisher waits for the acks.
const BURST: u64 = 500;
/// A round is as long as the interval of the samples, so it has one.
const ROUND_TIME: Duration = Duration::from_secs(10);
const RETENTION: &str =
    "streams.retention.max.bytes: 2MiB\nstreams.segment.max.bytes: 1MiB\nstreams.cleaner.interval: 10s\n";

/// One of the two servers.
struct Side {
    server: ServerProcess,
    client: Client,
    streams: Vec<String>,
    _idle_connections: Vec<TcpStream>,
    _directory: TempDir,
}

/// Measures publishing, and the processor time of the idle server.
///
/// # Errors
/// If a server does not start, or refuses a request.
pub fn measure(scale: &Scale, other: Option<&Path>) -> Result<Vec<Row>, Failure> {
    let runtime = Runtime::new()?;
    let program = directory::binaries()?.join("liftbridged");
    let start = |program, settings| runtime.block_on(Side::start(program, settings, scale.led_partitions));
    let sides =
        [start(&program, "")?, other.map_or_else(|| start(&program, "limits.history.bytes: 0"), |it| start(it, ""))?];
    let round_time = ROUND_TIME.min(scale.idle_time);
    let mut rates = [Vec::new(), Vec::new()];
    // The first round creates the files, and does not count.
    for number in 0..=scale.rounds.max(1) {
        for side in [number % 2, 1 - number % 2] {
            let rate = runtime.block_on(sides[side].publish_for(round_time))?;
            rates[side].extend((number > 0).then_some(rate));
        }
    }
    // The speed of a machine drifts by more than the bound, so each round counts against its neighbour.
    let ratio = median(rates[0].iter().zip(&rates[1]).map(|(ours, reference)| ours / reference).collect());
    let reference = median(rates[1].clone());
    let [idle, idle_reference] = idle_percents(&sides, 3 * scale.idle_time)?;
    let name = format!("history: {} partitions with {} groups and a queue", scale.led_partitions, GROUPS.len());
    Ok(vec![
        Row::new(&name, reference * ratio, Unit::MessagesPerSecond).beside(reference).bound(BOUND),
        Row::new(format!("{name}, idle, of one processor"), idle, Unit::Percent).beside(idle_reference),
    ])
}

/// It waits first, until the servers have synced and cleaned what they got.
fn idle_percents(sides: &[Side; 2], time: Duration) -> Result<[f64; 2], Failure> {
    let processor_times = || Ok::<_, Failure>([sides[0].server.processor_time()?, sides[1].server.processor_time()?]);
    std::thread::sleep(time);
    let before = processor_times()?;
    std::thread::sleep(time);
    let after = processor_times()?;
    Ok([0, 1].map(|side| 100.0 * after[side].saturating_sub(before[side]).div_duration_f64(time)))
}

impl Side {
    async fn start(program: &Path, settings: &str, partition_count: u32) -> Result<Self, Failure> {
        let directory = directory::scratch()?;
        let server =
            ServerProcess::configured(program, &directory.path().join("data"), &format!("{RETENTION}{settings}"))?;
        let client = Client::builder([server.address().to_string()]).connect().await?;
        let streams = Vec::from_iter((0..partition_count / PARTITIONS_OF_A_STREAM).map(|it| format!("stream-{it}")));
        for stream in &streams {
            client.create_stream(NewStream::new(stream).partitions(PARTITIONS_OF_A_STREAM)).await?;
        }
        for group in GROUPS {
            client.seek_group(group, GroupSeek::new(&streams, LogPosition::Earliest)).await?;
        }
        client.create_queue("jobs", QueueChanges::new().streams(&streams).set("dead-letter", "drop")).await?;
        let mut idle_connections = Vec::new();
        for _ in 0..IDLE_CONNECTIONS {
            idle_connections.push(TcpStream::connect(server.kafka_address()?).await?);
        }
        Ok(Self { server, client, streams, _idle_connections: idle_connections, _directory: directory })
    }

    /// Publishes to all partitions, and returns the messages per second.
    async fn publish_for(&self, time: Duration) -> Result<f64, Failure> {
        let mut producers = Vec::new();
        for stream in &self.streams {
            producers.push(self.client.producer_for(stream).ack(AckPolicy::Leader).build().await?);
        }
        let start = Instant::now();
        let mut count = 0;
        while start.elapsed() < time {
            let mut acks = Vec::new();
            for producer in &producers {
                for key in (0..BURST).map(u64::to_be_bytes) {
                    acks.push(producer.send(Record::new(&VALUE).key(&key)).await?);
                }
            }
            for ack in acks {
                ack.await?;
                count += 1;
            }
        }
        Ok(per_second(count, start.elapsed()))
    }
}
