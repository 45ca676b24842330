//! Measures how fast one client publishes, reads and keeps positions at each listener. The reference is another build
//! of the server.
//!
//! Both servers run side by side, with the default settings. They take turns in many short rounds, and each begins
//! every other round. Publishers wait for the leader only, so that the disk decides as little as possible.
//!
//! Two processes of one build can differ for as long as they run. So the rounds are spread over several pairs of
//! servers.

mod consuming;

use std::path::Path;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::try_join_all;
use liftbridge_client::{AckPolicy, Client, Outgoing, Record};
use liftbridge_proto::api;
use liftbridge_tests::misbehaving::{HttpLink, KafkaLink, Listeners, Protocol, with_all_listeners};
use liftbridge_tests::server::{Options, Server, command_of};
use liftbridge_types::SchemaType;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use self::consuming::Consuming;
use crate::figures::{median, per_second, to_f64};
use crate::grpc::connection::{Connection, READ, WRITTEN};
use crate::grpc::publish::publish;
use crate::nats::client::Publisher;
use crate::noop_server::VALUE;
use crate::process::processor_time_of;
use crate::schemas::CheckedStream;
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

const BOUND: Bound = Bound::AtLeast(0.97);
/// A round here is short. For each round of other measurements, a new pair of servers runs this many.
const ROUNDS_OF_A_PAIR: usize = 8;
/// The unary calls that wait for their acks at the same time.
const UNARY_CALLS: u64 = 32;
/// The messages of a body of lines, and of a Kafka batch of 16 KiB.
const BODY_LINES: u64 = 1000;
const BATCH_RECORDS: u32 = 60;
/// The requests that a Kafka producer has in flight.
const KAFKA_REQUESTS: u64 = 5;

/// What a client does. Most ways publish.
#[derive(Clone, Copy, Debug)]
enum Way {
    Pipelined,
    Unary,
    Batches,
    HttpSingle,
    HttpLines,
    Kafka,
    Nats,
    CheckedSingles(SchemaType),
    CheckedBatches(SchemaType),
    Consuming(Consuming),
}

/// Each way with its name, and its messages in a round as a share of those in the measurements of gRPC.
const WAYS: [(Way, &str, f64); 18] = [
    (Way::Pipelined, "gRPC, pipelined", 0.3),
    (Way::Unary, "gRPC, 32 unary calls", 0.025),
    (Way::Batches, "gRPC, batches", 1.5),
    (Way::HttpSingle, "HTTP, one message in a body", 0.005),
    (Way::HttpLines, "HTTP, 1000 lines in a body", 0.6),
    (Way::Kafka, "Kafka, batches of 16 KiB", 0.6),
    (Way::Nats, "NATS, 128 B", 1.5),
    (Way::CheckedSingles(SchemaType::Avro), "gRPC, pipelined, checked by Avro", 0.3),
    (Way::CheckedBatches(SchemaType::Avro), "gRPC, batches, checked by Avro", 1.0),
    (Way::CheckedBatches(SchemaType::Json), "gRPC, batches, checked by JSON Schema", 0.4),
    (Way::Consuming(Consuming::Subscription), "gRPC, a subscription", 0.5),
    (Way::Consuming(Consuming::Batches), "gRPC, reading batches", 3.0),
    (Way::Consuming(Consuming::Queue), "gRPC, a worker of a queue", 3.0),
    (Way::Consuming(Consuming::HttpPages), "HTTP, pages of 1000 messages", 0.1),
    (Way::Consuming(Consuming::KafkaFetches), "Kafka, fetches of 1 MiB", 1.5),
    (Way::Consuming(Consuming::SetCursors), "gRPC, 32 cursors set at once", 0.01),
    (Way::Consuming(Consuming::FetchCursors), "gRPC, 32 cursors fetched at once", 0.015),
    (Way::Consuming(Consuming::KafkaCommits), "Kafka, 32 groups that commit", 0.015),
];

/// Measures the server beside this program against the server at `other`, in the ways whose names contain `filter`.
///
/// # Errors
/// If a server does not start, or refuses a request.
pub fn measure(scale: &Scale, other: Option<&Path>, filter: &str) -> Result<Vec<Row>, Failure> {
    let Some(other) = other else { return Ok(vec![Row::left_out("builds", "`--other-server` names no program")]) };
    let runtime = Runtime::new()?;
    let ours = directory::binaries()?.join("liftbridged");
    let ways: Vec<_> = WAYS.into_iter().filter(|(_, name, _)| name.contains(filter)).collect();
    if ways.is_empty() {
        return Err(format!("no row of the group `builds` has `{filter}` in its name").into());
    }
    let mut rounds_of_ways: Vec<_> = ways.iter().map(|_| [Vec::new(), Vec::new()]).collect();
    for _ in 0..scale.rounds.max(1) {
        let builds = [runtime.block_on(Build::start(&ours))?, runtime.block_on(Build::start(other))?];
        for (&(way, _, share), rounds) in ways.iter().zip(&mut rounds_of_ways) {
            #[expect(clippy::cast_possible_truncation, reason = "a count of messages")]
            let messages = (to_f64(scale.grpc_messages) * share) as u64;
            // The first round warms up, and does not count.
            for number in 0..=ROUNDS_OF_A_PAIR {
                for side in [number % 2, 1 - number % 2] {
                    let round = runtime.block_on(builds[side].round(way, messages))?;
                    rounds[side].extend((number > 0).then_some(round));
                }
            }
        }
    }
    let mut rows = Vec::new();
    for ((_, name, _), rounds) in ways.into_iter().zip(rounds_of_ways) {
        let rate = Paired::of(&rounds, |it| it.rate);
        let busy = Paired::of(&rounds, |it| it.busy_micros);
        let name = format!("builds: {name}");
        rows.push(Row::new(&name, rate.ours, Unit::MessagesPerSecond).beside(rate.other).bound(BOUND));
        rows.push(
            Row::new(format!("{name}, server's processor time"), busy.ours, Unit::Microseconds).beside(busy.other),
        );
    }
    Ok(rows)
}

/// Starts this server with its data in `directory`.
pub(crate) async fn start_with_all_listeners(
    program: &Path,
    directory: &TempDir,
    options: Options,
) -> Result<Server, Failure> {
    let mut command = command_of(program, &directory.path().join("data"), &with_all_listeners(options));
    Ok(Server::spawn(&mut command).await.map_err(|refusal| refusal.stderr)?)
}

/// One of the two servers.
struct Build {
    server: Server,
    connection: Connection,
    client: Client,
    client_without_batches: Client,
    avro: CheckedStream,
    json: CheckedStream,
    _directory: TempDir,
}

struct Round {
    rate: f64,
    /// The processor time of the server for each message.
    busy_micros: f64,
}

/// One figure of both servers. The speed of a shared machine drifts by more than the bound allows. So `ours` is the
/// other server's median times the median ratio of two rounds that followed each other.
struct Paired {
    ours: f64,
    other: f64,
}

impl Paired {
    fn of([ours, others]: &[Vec<Round>; 2], figure: fn(&Round) -> f64) -> Self {
        let other = median(others.iter().map(figure).collect());
        let ratios = ours.iter().zip(others).map(|(ours, other)| figure(ours) / figure(other));
        Self { ours: other * median(ratios.collect()), other }
    }
}

impl Build {
    async fn start(program: &Path) -> Result<Self, Failure> {
        let directory = directory::scratch()?;
        let server = start_with_all_listeners(program, &directory, Options::default()).await?;
        let connection = Connection::open(server.grpc, 0).await?;
        connection.create_streams(1).await?;
        let builder = Client::builder([server.grpc.to_string()]);
        let avro = CheckedStream::create(&builder, SchemaType::Avro).await?;
        let json = CheckedStream::create(&builder, SchemaType::Json).await?;
        let client_without_batches = builder.clone().without_batches().connect().await?;
        let client = builder.connect().await?;
        batches(&client, READ, &VALUE, consuming::STORED).await?;
        Ok(Self { server, connection, client, client_without_batches, avro, json, _directory: directory })
    }

    /// A round ends when its messages are committed, so no sync is left for the round of the other server.
    async fn round(&self, way: Way, messages: u64) -> Result<Round, Failure> {
        let first = self.committed(way).await?;
        let busy_before = processor_time_of(self.server.process_id())?;
        let start = Instant::now();
        let sent = self.run(way, messages).await?;
        while !matches!(way, Way::Consuming(_)) && self.committed(way).await? - first < sent {
            if start.elapsed() > Duration::from_secs(60) {
                return Err(format!("messages of {way:?} were not stored").into());
            }
            tokio::task::yield_now().await;
        }
        let rate = per_second(sent, start.elapsed());
        let busy = processor_time_of(self.server.process_id())?.saturating_sub(busy_before);
        Ok(Round { rate, busy_micros: busy.as_secs_f64() * 1e6 / to_f64(sent) })
    }

    fn checked(&self, schema_type: SchemaType) -> &CheckedStream {
        if schema_type == SchemaType::Avro { &self.avro } else { &self.json }
    }

    async fn committed(&self, way: Way) -> Result<u64, Failure> {
        let stream = match way {
            Way::CheckedSingles(schema_type) | Way::CheckedBatches(schema_type) => self.checked(schema_type).name,
            _ => WRITTEN,
        };
        let partition = liftbridge_types::PartitionId::new(0).ok_or("there is a partition 0")?;
        Ok(self.client.fetch_partition_metadata(stream, partition).await?.high_watermark.get())
    }

    /// Sends or gets about this many messages or positions, and returns their number.
    async fn run(&self, way: Way, messages: u64) -> Result<u64, Failure> {
        let listeners = Listeners::of(&self.server, None);
        match way {
            Way::Pipelined => tokio::spawn(publish(self.connection.clone(), WRITTEN, messages)).await??,
            Way::Unary => return unary(&self.connection, messages.div_ceil(UNARY_CALLS)).await,
            Way::Batches => batches(&self.client, WRITTEN, &VALUE, messages).await?,
            Way::CheckedSingles(schema_type) => {
                singles(&self.client_without_batches, self.checked(schema_type), messages).await?
            }
            Way::CheckedBatches(schema_type) => {
                let CheckedStream { name, value } = self.checked(schema_type);
                batches(&self.client, name, value, messages).await?;
            }
            Way::HttpSingle => return by_http(&listeners, 1, messages).await,
            Way::HttpLines => return by_http(&listeners, BODY_LINES, messages.div_ceil(BODY_LINES)).await,
            Way::Kafka => return by_kafka(&listeners, messages.div_ceil(BATCH_RECORDS.into())).await,
            Way::Consuming(way) => return self.consume(way, &listeners, messages).await,
            Way::Nats => {
                let mut publisher = Publisher::connect(self.server.nats.ok_or("NATS is on")?, WRITTEN)?;
                tokio::task::spawn_blocking(move || publisher.publish(messages)).await??;
            }
        }
        Ok(messages)
    }
}

async fn unary(connection: &Connection, calls_in_a_row: u64) -> Result<u64, Failure> {
    let (stream, ack_policy) = (WRITTEN.to_owned(), api::AckPolicy::Leader.into());
    let request = &api::PublishRequest { value: VALUE, stream, ack_policy, expected_offset: -1, ..Default::default() };
    let callers = (0..UNARY_CALLS).map(|_| async move {
        let mut client = connection.client.clone();
        for _ in 0..calls_in_a_row {
            client.publish(request.clone()).await?;
        }
        Ok::<_, Failure>(())
    });
    try_join_all(callers).await?;
    Ok(UNARY_CALLS * calls_in_a_row)
}

async fn singles(client: &Client, stream: &CheckedStream, messages: u64) -> Result<(), Failure> {
    let producer = client.producer();
    let mut acks = Vec::new();
    for _ in 0..messages {
        acks.push(producer.publish(stream.name, Outgoing::new(stream.value.clone()).ack(AckPolicy::Leader)).await?);
    }
    for ack in acks {
        ack.await?;
    }
    Ok(())
}

async fn batches(client: &Client, stream: &str, value: &[u8], messages: u64) -> Result<(), Failure> {
    let producer = client.producer_for(stream).ack(AckPolicy::Leader).build().await?;
    let mut acks = Vec::new();
    for _ in 0..messages {
        acks.push(producer.send(Record::new(value)).await?);
    }
    for ack in acks {
        ack.await?;
    }
    Ok(())
}

async fn by_http(listeners: &Listeners, lines: u64, requests: u64) -> Result<u64, Failure> {
    let body = Bytes::from(format!("{}\n", "x".repeat(VALUE.len())).repeat(usize::try_from(lines)?));
    let path = format!("/v1/streams/{WRITTEN}/publish/raw?lines=true&ack=leader");
    let mut link = HttpLink::open(listeners, Protocol::Http1, None).await?;
    for _ in 0..requests {
        link.post(&path, body.clone()).await?;
    }
    Ok(lines * requests)
}

async fn by_kafka(listeners: &Listeners, requests: u64) -> Result<u64, Failure> {
    let mut link = KafkaLink::open(listeners, None).await?;
    let frame = KafkaLink::batch(WRITTEN, &VALUE, BATCH_RECORDS, 1);
    for number in 0..requests + KAFKA_REQUESTS {
        if number >= KAFKA_REQUESTS {
            link.stored().await?;
        }
        if number < requests {
            link.send(&frame).await?;
        }
    }
    Ok(requests * u64::from(BATCH_RECORDS))
}
