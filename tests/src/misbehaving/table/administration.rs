//! Scripts with the calls of operators, as far as an ordinary user may make them.

use liftbridge_kafka_codec::messages::{describe_topic_partitions, list_groups};
use liftbridge_proto::v1;
use prost::Message as _;
use serde_json::json;

use super::{FEW, spread};
use crate::misbehaving::listeners::Protocol::{Grpc, Kafka};
use crate::misbehaving::requests::{Sender, of_kafka};
use crate::misbehaving::script::Script;
use crate::misbehaving::site::{GROUP, QUEUE, WIDE, WIDE_PARTITIONS};

/// For some of these lists, a server asks all other servers or all partitions.
pub(super) fn lists(sender: &Sender) -> Script {
    let requests = match sender.protocol {
        Grpc => ["Admin/ListGroups", "Admin/ListKafkaGroups", "Queues/ListQueues", "Schemas/ListSubjects"]
            .map(|call| sender.call_at(&format!("/liftbridge.v1.{call}"), &[]))
            .to_vec(),
        Kafka => {
            vec![of_kafka(&list_groups::Request::default()), of_kafka(&describe_topic_partitions::Request::default())]
        }
        _ => vec![
            sender.get("/v1/streams?limit=10000", &[]),
            sender.get(&format!("/v1/streams/{WIDE}?limit=10000"), &[]),
            sender.get("/v1/groups?limit=10000", &[]),
            sender.get(&format!("/v1/queues/{QUEUE}"), &[]),
        ],
    };
    spread(sender, requests, sender.scale.calls / 32).deaf()
}

/// A move by gRPC names each partition many times. A move by HTTP searches each partition for a time.
pub(super) fn moves(sender: &Sender) -> Script {
    if sender.protocol == Grpc {
        let partitions = (0..WIDE_PARTITIONS).cycle().take(sender.scale.names / 4);
        let moves = partitions.map(|partition| v1::KafkaMove { stream: WIDE.to_owned(), partition, offset: Some(0) });
        let request = v1::MoveKafkaGroupRequest { group: GROUP.to_owned(), moves: moves.collect() };
        return Script::new(FEW, [sender.call_at("/liftbridge.v1.Admin/MoveKafkaGroup", &request.encode_to_vec())]);
    }
    let target = json!({ "stream": WIDE, "to": "2020-01-01T00:00:00Z" });
    let request = sender.post_whole(&format!("/v1/groups/{GROUP}/move?protocol=kafka"), target.to_string());
    spread(sender, vec![request], sender.scale.calls / 32)
}
