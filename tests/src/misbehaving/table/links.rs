//! Scripts that make the calls of a link. Any client can make them, also where no link exists.

use liftbridge_proto::v1;
use prost::Message as _;

use super::FEW;
use crate::misbehaving::requests::{Sender, grpc_message};
use crate::misbehaving::script::{Request, Script};
use crate::misbehaving::site::{ORDERS, WIDE};

/// A message with this many partitions fits into a small pool.
const WANTS_PER_MESSAGE: usize = 1000;
/// The most patterns with a `*` that a server takes.
const PATTERNS_MAX: usize = 256;

pub(super) fn own_copies(sender: &Sender) -> Script {
    copies(sender, WIDE)
}

/// Where rules are enforced, each partition gets a denial.
pub(super) fn foreign_copies(sender: &Sender) -> Script {
    copies(sender, ORDERS)
}

pub(super) fn many_patterns(sender: &Sender) -> Script {
    let describe = |patterns| {
        let request = v1::DescribeSourceRequest { patterns, ..Default::default() };
        sender.call_at("/liftbridge.v1.Links/Describe", &request.encode_to_vec())
    };
    let stars = "*".repeat(sender.scale.names / 32);
    let names = Vec::from_iter((0..sender.scale.names).map(|number| format!("s{number}")));
    let positions = v1::PositionsRequest {
        streams: vec![WIDE.to_owned(); sender.scale.names],
        with_states: true,
        ..Default::default()
    };
    let requests = [
        describe((0..PATTERNS_MAX).map(|number| format!("{stars}{number}")).collect()),
        describe(names.iter().map(|name| format!("{name}*")).collect()),
        describe(names),
        sender.call_at("/liftbridge.v1.Links/Positions", &positions.encode_to_vec()),
    ];
    Script::new(FEW, requests).in_all(sender.scale.connections / 4).deaf()
}

/// A server may end a call that names too many partitions, so some calls name fewer.
fn copies(sender: &Sender, stream: &str) -> Script {
    let most = sender.scale.names.min(100_000);
    let requests = [most, most, most / 10, most / 100].map(|count| copy(sender, stream, count));
    Script::new(FEW, requests).in_all(sender.scale.connections).deaf()
}

/// A call that asks for the backlog `count` times, gives unlimited credit, and stays open.
fn copy(sender: &Sender, stream: &str, count: usize) -> Request {
    let identity = sender.source.streams.iter().find(|it| it.name == stream).expect("the site has the stream").identity;
    let wants = Vec::from_iter((1..=count as u64).map(|slot| v1::CopyWant {
        slot,
        stream: stream.to_owned(),
        identity,
        partition: sender.partition.unsigned_abs(),
        from_start: true,
        ..Default::default()
    }));
    let greeting = v1::CopyRequest { cluster_id: sender.source.cluster_id.clone(), ..Default::default() };
    let call = sender.call_at("/liftbridge.v1.Links/Copy", &greeting.encode_to_vec());
    let mut body = call.body.to_vec();
    for part in wants.chunks(WANTS_PER_MESSAGE) {
        let request = v1::CopyRequest { credit: u64::MAX, wants: part.to_vec(), ..Default::default() };
        body.extend(grpc_message(&request.encode_to_vec()));
    }
    Request { head: call.head, body: body.into(), ends: false }
}
