//! Measures what the console's history and the list of clients cost a publisher of many partitions.
//!
//! The reference is the build that `--other-server` names, or else this one without a history. The list of clients
//! cannot be turned off, so only an earlier build shows its cost.
//!
//! The speed of a machine drifts by more than the bound, so the servers take short turns. Two processes of one build
//! can differ for as long as they run, so each round has a new pair, and each side comes first in every other one.

use std::path::Path;
use std::time::{Duration, Instant};

use liftbridge_client::{AckPolicy, Client, GroupSeek, LogPosition, NewStream, QueueChanges, Record, StreamProducer};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::runtime::Runtime;

use crate::figures::{median, per_second, to_f64};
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
/// Both sides together publish for as long as two samples take.
const TURNS: usize = 20;
/// These create and sync the files, and do not count.
const WARM_UP_TURNS: usize = 3;
const TURN_TIME: Duration = Duration::from_millis(500);
const RETENTION: &str =
    "streams.retention.max.bytes: 2MiB\nstreams.segment.max.bytes: 1MiB\nstreams.cleaner.interval: 10s\n";

/// One of the two servers.
struct Side {
    server: ServerProcess,
    producers: Vec<StreamProducer>,
    _idle_connections: Vec<TcpStream>,
    _directory: TempDir,
}

/// What a side has done in a round.
#[derive(Clone, Copy, Default)]
struct Work {
    messages: u64,
    publishing_time: Duration,
    /// It includes the turns of the other side, in which this one takes samples too.
    processor_time: Duration,
}

impl Work {
    fn rate(self) -> f64 {
        per_second(self.messages, self.publishing_time)
    }

    fn busy_micros(self) -> f64 {
        self.processor_time.as_secs_f64() * 1e6 / to_f64(self.messages)
    }
}

/// Measures the rate of a publisher, and the server's processor time for each message.
///
/// # Errors
/// If a server does not start, or refuses a request.
pub fn measure(scale: &Scale, other: Option<&Path>) -> Result<Vec<Row>, Failure> {
    let runtime = Runtime::new()?;
    let program = directory::binaries()?.join("liftbridged");
    let start = |program, settings| runtime.block_on(Side::start(program, settings, scale.led_partitions));
    let start_reference = || other.map_or_else(|| start(&program, "limits.history.bytes: 0"), |it| start(it, ""));
    let mut rounds = Vec::new();
    for number in 0..scale.rounds.max(1) {
        let [ours, reference] = if number % 2 == 0 {
            runtime.block_on(take_turns(&[start(&program, "")?, start_reference()?]))?
        } else {
            let [reference, ours] = runtime.block_on(take_turns(&[start_reference()?, start(&program, "")?]))?;
            [ours, reference]
        };
        eprintln!("round {number}: {:.3} of the reference's rate", ours.rate() / reference.rate());
        rounds.push([ours, reference]);
    }
    let row = |name: String, figure: fn(Work) -> f64, unit| {
        let reference = median(rounds.iter().map(|[_, reference]| figure(*reference)).collect());
        let ratio = median(rounds.iter().map(|[ours, reference]| figure(*ours) / figure(*reference)).collect());
        Row::new(name, reference * ratio, unit).beside(reference)
    };
    let name = format!("history: {} partitions with {} groups and a queue", scale.led_partitions, GROUPS.len());
    Ok(vec![
        row(name.clone(), Work::rate, Unit::MessagesPerSecond).bound(BOUND),
        row(format!("{name}, server's processor time"), Work::busy_micros, Unit::Microseconds),
    ])
}

async fn take_turns(sides: &[Side; 2]) -> Result<[Work; 2], Failure> {
    for side in sides.iter().cycle().take(2 * WARM_UP_TURNS) {
        side.take_turn(&mut Work::default()).await?;
    }
    let before = [sides[0].server.processor_time()?, sides[1].server.processor_time()?];
    let mut work = [Work::default(); 2];
    for number in 0..TURNS {
        for side in [number % 2, 1 - number % 2] {
            sides[side].take_turn(&mut work[side]).await?;
        }
    }
    for side in [0, 1] {
        work[side].processor_time = sides[side].server.processor_time()?.saturating_sub(before[side]);
    }
    Ok(work)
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
        let mut producers = Vec::new();
        for stream in &streams {
            producers.push(client.producer_for(stream).ack(AckPolicy::Leader).build().await?);
        }
        Ok(Self { server, producers, _idle_connections: idle_connections, _directory: directory })
    }

    /// Publishes to all partitions, and adds that to `work`.
    async fn take_turn(&self, work: &mut Work) -> Result<(), Failure> {
        let start = Instant::now();
        while start.elapsed() < TURN_TIME {
            let mut acks = Vec::new();
            for producer in &self.producers {
                for key in (0..BURST).map(u64::to_be_bytes) {
                    acks.push(producer.send(Record::new(&VALUE).key(&key)).await?);
                }
            }
            for ack in acks {
                ack.await?;
                work.messages += 1;
            }
        }
        work.publishing_time += start.elapsed();
        Ok(())
    }
}
