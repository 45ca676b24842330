//! The ways to misbehave. A new way is one row and its script.

mod administration;
mod jetstream;
mod links;
mod mqtt;
mod schemas;
mod tables;
mod transactions;

use liftbridge_kafka_codec::messages::{api_versions, describe_configs, metadata};
use liftbridge_test_mqtt_client::ClientPacket;

use super::kafka::fetch_from;
use super::listeners::Protocol::{self, Grpc, Http1, Http2, Kafka, Mqtt, Nats, WebSocket};
use super::requests::{Sender, lines, messages_path, of_kafka, of_mqtt, raw};
use super::script::{Manner, Opening, Request, Script};
use super::site::{BACKLOG_MESSAGE_BYTES, NOISE, WIDE, WIDE_PARTITIONS};
use crate::api::wire::StartPosition;

const KIB: usize = 1024;
const MIB: usize = 1024 * KIB;
/// A request of this size counts as small at every listener.
const SMALL_BYTES: usize = 15 * KIB;
/// A body that the HTTP API still checks as a whole.
const BODY_BYTES: usize = 15 * MIB;
/// The connections of a client that has many calls on each.
const FEW: usize = 4;
/// The most streams on one HTTP/2 connection of the HTTP API.
const HTTP_STREAMS_MAX: usize = 128;

/// One way to misbehave.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// What the clients do.
    pub name: &'static str,
    /// The listeners at which that is possible.
    pub protocols: &'static [Protocol],
    /// Whether the clients hold subscriptions, for which a server may take more memory.
    pub subscribes: bool,
    /// What a server computes for the clients.
    pub work: Work,
    /// Which test runs the row with small limits.
    pub tier: Tier,
    pub(super) script: fn(&Sender) -> Script,
}

/// The kinds of work for which the manual allows a server different amounts of memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Work {
    /// The work grows only with the size of the requests.
    Plain,
    /// The clients keep threads for costly work busy.
    Costly,
    /// The costly work also needs compiled schemas.
    WithSchemas,
}

/// The groups of tests in CI.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tier {
    /// The row runs for every change.
    Quick,
    /// The row keeps a debug build busy for seconds.
    Slow,
}

impl Row {
    const fn new(name: &'static str, protocols: &'static [Protocol], script: fn(&Sender) -> Script) -> Self {
        Self { name, protocols, subscribes: false, work: Work::Plain, tier: Tier::Quick, script }
    }

    const fn causing(self, work: Work) -> Self {
        Self { work, ..self.slow() }
    }

    const fn slow(self) -> Self {
        Self { tier: Tier::Slow, ..self }
    }

    const fn subscribing(self) -> Self {
        Self { subscribes: true, ..self }
    }
}

/// All ways to misbehave.
pub const ROWS: &[Row] = &[
    Row::new("silent connections", &[Grpc, Http1, Kafka, Nats, Mqtt], silent),
    Row::new("idle connections", Protocol::ALL, idle),
    Row::new("lengths without bytes", Protocol::ALL, lengths_without_bytes),
    Row::new("stalled large requests", Protocol::ALL, stalled_large),
    Row::new("stalled small requests", Protocol::ALL, stalled_small),
    Row::new("calls without bodies", &[Grpc, Http2], without_bodies),
    Row::new("stalled compressed bodies", &[Http1, Http2], stalled_compressed),
    Row::new("slow senders", Protocol::ALL, slow),
    Row::new("repeated names", &[Grpc, Kafka], repeated_names),
    Row::new("many empty fields", &[Grpc], empty_fields),
    Row::new("unread large answers", &[Grpc, Kafka], large_answers),
    Row::new("unread small answers", Protocol::ALL, small_answers),
    Row::new("unread messages", Protocol::ALL, unread_messages).subscribing(),
    Row::new("waiting reads", &[Http1, Http2, Kafka], waiting_reads).subscribing(),
    Row::new("unread takes from a queue", &[Grpc, Http1, Http2], unread_takes).subscribing(),
    Row::new("too many subscriptions", &[Grpc, Http1, Http2, WebSocket, Nats, Mqtt], subscriptions).subscribing(),
    Row::new("unfinished CONNECT packets", &[Mqtt], mqtt::unfinished_connects),
    Row::new("unreleased messages of QoS 2", &[Mqtt], mqtt::unreleased_messages).slow(),
    Row::new("unread retained messages", &[Mqtt], mqtt::unread_retained_messages).subscribing().slow(),
    Row::new("many shared subscriptions", &[Mqtt], mqtt::many_shared_filters).subscribing().slow(),
    Row::new("overlapping filters", &[Mqtt], mqtt::overlapping_filters).subscribing().slow(),
    Row::new("unread shared subscriptions", &[Mqtt], mqtt::unread_shared_messages).subscribing().slow(),
    Row::new("unread deliveries of JetStream", &[Nats], jetstream::unread_deliveries).subscribing().slow(),
    Row::new("unread pulls of JetStream", &[Nats], jetstream::unread_pulls).subscribing().slow(),
    Row::new("many consumers of JetStream", &[Nats], jetstream::many_consumers).subscribing().slow(),
    Row::new("many transactional names", &[Grpc, Kafka], transactions::many_names).slow(),
    Row::new("costly patterns of transactions", &[Kafka], transactions::costly_patterns).causing(Work::Costly),
    Row::new("unread lists", &[Grpc, Http1, Http2, Kafka], administration::lists),
    Row::new("moves of a group", &[Grpc, Http1, Http2], administration::moves).slow(),
    Row::new("unread copies for a link", &[Grpc], links::own_copies).subscribing().slow(),
    Row::new("unread refusals for a link", &[Grpc], links::foreign_copies).slow(),
    Row::new("many patterns of a link", &[Grpc], links::many_patterns).causing(Work::Costly),
    Row::new("compatibility checks", &[Grpc, Http1, Http2], schemas::compatibility_checks).causing(Work::WithSchemas),
    Row::new("costly checked publishes", &[Grpc, Http1, Http2, Kafka, Nats], schemas::checked_publishes)
        .causing(Work::WithSchemas),
    Row::new("unread decoded messages", &[Http1, Http2, WebSocket], schemas::decoded_reads).causing(Work::WithSchemas),
    Row::new("unread decoded takes", &[Http1, Http2], schemas::decoded_takes).causing(Work::WithSchemas),
    Row::new("searches in the console", &[Http1, Http2], schemas::searches).causing(Work::WithSchemas),
    Row::new("unread files of a table", &[Http1, Http2], tables::unread_files),
    Row::new("unread loads of a table", &[Http1, Http2], tables::unread_loads),
    Row::new("unread descriptions of a table", &[Http1, Http2], tables::unread_descriptions),
];

/// Every other connection sends one byte, with which a request can begin at each listener.
fn silent(sender: &Sender) -> Script {
    Script { opening: Opening::Nothing, ..Script::new(sender.scale.connections_beyond_limit, [raw(""), raw("P")]) }
}

/// The connections log in, which takes one request in gRPC and HTTP.
fn idle(sender: &Sender) -> Script {
    let request = match sender.protocol {
        Grpc => sender.metadata(vec!["missing".to_owned()]),
        Http1 | Http2 => sender.read("partition=0&from=new", "application/json"),
        WebSocket | Kafka | Nats | Mqtt => raw(""),
    };
    Script::new(sender.scale.connections_beyond_limit, [request])
}

fn lengths_without_bytes(sender: &Sender) -> Script {
    let requests: Vec<Request> =
        large_sizes(sender.protocol).iter().map(|bytes| sender.unfinished(*bytes, 0)).collect();
    Script { repeats: streams(sender, 16), ..Script::new(sender.scale.connections, requests) }
}

fn stalled_large(sender: &Sender) -> Script {
    let sizes = large_sizes(sender.protocol);
    let requests: Vec<Request> = sizes.iter().map(|bytes| sender.unfinished(*bytes, bytes - 1)).collect();
    let count = (sender.scale.bytes * sizes.len()).div_ceil(sizes.iter().sum());
    spread(sender, requests, count.max(sizes.len()))
}

fn stalled_small(sender: &Sender) -> Script {
    let count = sender.scale.calls.min(sender.scale.bytes / SMALL_BYTES);
    spread(sender, vec![sender.unfinished(SMALL_BYTES, SMALL_BYTES - 1)], count)
}

fn without_bodies(sender: &Sender) -> Script {
    let requests = match sender.protocol {
        Grpc => ["Publish", "PublishAsync", "Subscribe", "FetchMetadata"].map(|method| sender.call(method)).to_vec(),
        _ => vec![sender.unfinished(1, 0)],
    };
    spread(sender, requests, sender.scale.calls)
}

fn stalled_compressed(sender: &Sender) -> Script {
    spread(sender, vec![sender.compressed(BODY_BYTES)], sender.scale.bytes / BODY_BYTES)
}

fn slow(sender: &Sender) -> Script {
    let requests = [SMALL_BYTES, 500 * KIB].map(|bytes| sender.unfinished(bytes, bytes - 1));
    Script { manner: Manner::Slow, repeats: streams(sender, 2), ..Script::new(sender.scale.connections, requests) }
}

fn repeated_names(sender: &Sender) -> Script {
    let names = vec![WIDE.to_owned(); sender.scale.names];
    let requests = match sender.protocol {
        Grpc => vec![sender.metadata(names)],
        _ => {
            let resource_name = WIDE.to_owned();
            let topic =
                describe_configs::DescribeConfigsResource { resource_type: 2, resource_name, configuration_keys: None };
            let resources = vec![topic; names.len()];
            let configs = describe_configs::Request { resources, include_synonyms: true, include_documentation: true };
            let fetch = fetch_from(WIDE, sender.partition, 0, names.len());
            vec![kafka_metadata(Some(names)), of_kafka(&configs), of_kafka(&fetch)]
        }
    };
    Script::new(requests.len(), requests)
}

/// Each field has two bytes, and a hundred once it is decoded.
fn empty_fields(sender: &Sender) -> Script {
    let rules = sender.call_at("/liftbridge.v1.Access/AddPolicy", &b"\x0a\0".repeat(2_000_000));
    let messages = sender.call_at("/liftbridge.v1.Producers/PublishBatch", &b"\x32\0".repeat(700_000));
    Script::new(FEW, [rules, messages])
}

/// Some connections ask for all streams, again and again. The others name many streams that do not exist.
fn large_answers(sender: &Sender) -> Script {
    let missing = (0..sender.scale.names / 100).map(|number| format!("s{number}")).collect();
    let requests = match sender.protocol {
        Grpc => [sender.metadata(Vec::new()), sender.metadata(missing)],
        _ => [kafka_metadata(None), kafka_metadata(Some(missing))],
    };
    Script::new(FEW, requests).in_all(sender.scale.calls / 32).deaf()
}

/// Requests that need no right, where the listener has some.
fn small_answers(sender: &Sender) -> Script {
    let request = match sender.protocol {
        Grpc => sender.metadata(vec!["missing".to_owned()]),
        Http1 | Http2 => sender.get("/openapi.json", &[]),
        // A ping with the longest payload.
        WebSocket => raw([&[0x89, 0x80 | 125, 0, 0, 0, 0][..], &[0; 125]].concat()),
        Kafka => of_kafka(&api_versions::Request {
            client_software_name: "deaf".to_owned(),
            client_software_version: "1".to_owned(),
            ..Default::default()
        }),
        Nats => raw("PING\r\n"),
        Mqtt => of_mqtt([ClientPacket::PingReq]),
    };
    Script::new(FEW, [request]).in_all(sender.scale.calls).deaf()
}

fn unread_messages(sender: &Sender) -> Script {
    let (connections, all) = (sender.scale.connections, format!("partition={}&from=earliest", sender.partition));
    let script = match sender.protocol {
        Grpc => Script::new(FEW, [sender.subscribe(StartPosition::Earliest)]).in_all(sender.scale.bytes / MIB),
        Http1 | Http2 => {
            let forms = ["application/json", "application/x-ndjson", "text/event-stream"];
            let requests = forms.map(|form| sender.read(&all, form));
            Script { repeats: 2, ..Script::new(connections / 2, requests) }
        }
        WebSocket => {
            Script { opening: Opening::Complete(messages_path(WIDE, &all)), ..Script::new(connections / 2, [raw("")]) }
        }
        Kafka => {
            Script { repeats: 8, ..Script::new(connections, [of_kafka(&fetch_from(WIDE, sender.partition, 0, 1))]) }
        }
        // Each connection gets the messages of all, eight times.
        Nats => {
            let subscriptions: String = (0..8).map(|sid| format!("SUB {NOISE} {sid}\r\n")).collect();
            let head = format!("{subscriptions}PUB {NOISE} {}\r\n", 60 * KIB);
            let request = raw([head.as_bytes(), &lines(60 * KIB), b"\r\n"].concat());
            Script::new(connections, [request]).in_all(sender.scale.bytes / (60 * KIB * 8 * connections))
        }
        Mqtt => mqtt::unread_messages(sender),
    };
    script.deaf()
}

fn waiting_reads(sender: &Sender) -> Script {
    match sender.protocol {
        Kafka => {
            let end = sender.scale.backlog_bytes / BACKLOG_MESSAGE_BYTES;
            let request = fetch_from(WIDE, sender.partition, end as i64, 1);
            Script::new(sender.scale.connections, [of_kafka(&request)]).in_all(sender.scale.calls)
        }
        _ => spread(sender, vec![sender.read("partition=0&from=new&wait=60", "application/json")], sender.scale.calls),
    }
}

/// Some get the backlog, and the others wait for it.
fn unread_takes(sender: &Sender) -> Script {
    spread(sender, vec![sender.take()], sender.scale.calls).deaf()
}

/// A read by HTTP counts once for each partition.
fn subscriptions(sender: &Sender) -> Script {
    let count = sender.scale.subscriptions;
    let reads = count.div_ceil(WIDE_PARTITIONS.unsigned_abs() as usize);
    match sender.protocol {
        Grpc => spread(sender, vec![sender.subscribe(StartPosition::NewOnly)], count),
        WebSocket => Script {
            opening: Opening::Complete(messages_path(WIDE, "from=new")),
            ..spread(sender, vec![raw("")], reads)
        },
        Nats => {
            let operations: String = (0..count).map(|sid| format!("SUB {NOISE}.{sid} {sid}\r\n")).collect();
            Script::new(FEW, [raw(operations)])
        }
        Mqtt => mqtt::many_filters(sender),
        _ => spread(sender, vec![sender.read("from=new", "text/event-stream")], reads),
    }
}

/// The sizes of large requests that a listener takes. Kafka's first size is the largest before a login.
fn large_sizes(protocol: Protocol) -> &'static [usize] {
    match protocol {
        Grpc => &[4 * MIB],
        Http1 | Http2 => &[BODY_BYTES],
        WebSocket | Nats | Mqtt => &[1_000_000],
        Kafka => &[512 * KIB, 8 * MIB, 100 * MIB],
    }
}

/// Has up to `count` requests under way at the same time. Without HTTP/2, each needs a connection.
fn spread(sender: &Sender, requests: Vec<Request>, count: usize) -> Script {
    match sender.protocol {
        Grpc => Script::new(FEW, requests).in_all(count),
        Http2 => {
            let connections = count.div_ceil(HTTP_STREAMS_MAX).clamp(FEW, sender.scale.connections);
            Script::new(connections, requests).in_all(count.min(connections * HTTP_STREAMS_MAX))
        }
        _ => Script::new(count.min(sender.scale.connections), requests),
    }
}

/// How many unfinished requests one connection can have, up to `wanted`.
fn streams(sender: &Sender, wanted: usize) -> usize {
    if sender.protocol.is_http2() { wanted } else { 1 }
}

fn kafka_metadata(names: Option<Vec<String>>) -> Request {
    let topic = |name| metadata::MetadataRequestTopic { name: Some(name), ..Default::default() };
    let topics = names.map(|names| names.into_iter().map(topic).collect());
    of_kafka(&metadata::Request { topics, allow_auto_topic_creation: false, ..Default::default() })
}
