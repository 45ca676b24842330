//! Scripts that make a server compile schemas, check values and decode messages.

use prost::Message as _;
use serde_json::json;

use super::FEW;
use crate::api;
use crate::misbehaving::kafka::KafkaLink;
use crate::misbehaving::listeners::Protocol::{Grpc, Kafka, Nats, WebSocket};
use crate::misbehaving::requests::{Sender, messages_path, raw};
use crate::misbehaving::schemas::{CHOICES, NULLS, NULLS_QUEUE, costly_schema, costly_value, registration};
use crate::misbehaving::script::{Opening, Request, Script};
use crate::misbehaving::site::WIDE;

pub(super) fn compatibility_checks(sender: &Sender) -> Script {
    let schema = costly_schema(sender.scale);
    let request = match sender.protocol {
        Grpc => {
            let request = registration(WIDE, "PROTOBUF", &schema);
            sender.call_at("/liftbridge.v1.Schemas/CheckSchema", &request.encode_to_vec())
        }
        _ => {
            let body = json!({ "schemaType": "PROTOBUF", "schema": schema });
            sender.post_whole(&format!("/compatibility/subjects/{WIDE}-value/versions"), body.to_string())
        }
    };
    on_all_connections(sender, [request])
}

pub(super) fn checked_publishes(sender: &Sender) -> Script {
    let value = costly_value(sender.scale);
    let request = match sender.protocol {
        Grpc => sender.call_with("Publish", &api::publish(CHOICES, 0, &value)),
        Kafka => raw(KafkaLink::batch(CHOICES, value.as_bytes(), 1, -1)),
        Nats => raw(format!("PUB {CHOICES} {}\r\n{value}\r\n", value.len())),
        _ => sender.post_whole(&format!("/v1/streams/{CHOICES}/publish/raw"), value),
    };
    on_all_connections(sender, [request])
}

pub(super) fn decoded_reads(sender: &Sender) -> Script {
    let path = messages_path(NULLS, "from=earliest&values=decoded");
    if sender.protocol == WebSocket {
        return Script { opening: Opening::Complete(path), ..on_all_connections(sender, [raw("")]) }.deaf();
    }
    let forms = ["application/json", "application/x-ndjson", "text/event-stream"];
    on_all_connections(sender, forms.map(|form| sender.get(&path, &[("accept", form)]))).deaf()
}

/// Some takes ask for all messages. The others ask for one, so that many answers are unread at the same time.
pub(super) fn decoded_takes(sender: &Sender) -> Script {
    let path = |limit| format!("/v1/queues/{NULLS_QUEUE}/take?limit={limit}&wait=60&values=decoded");
    on_all_connections(sender, [1, 1000].map(|limit| sender.post_whole(&path(limit), String::new()))).deaf()
}

/// No message has the text, so a search decodes all of them. The last export has no filter, and is not read.
pub(super) fn searches(sender: &Sender) -> Script {
    let calls =
        ["messages?text=absent", "live?text=absent", "export?format=ndjson&text=absent", "export?format=ndjson"];
    let request = |call| sender.get(&format!("/console/api/{call}&stream={NULLS}&from=earliest"), &[]);
    on_all_connections(sender, calls.map(request)).deaf()
}

fn on_all_connections(sender: &Sender, requests: impl Into<Vec<Request>>) -> Script {
    Script { repeats: FEW, ..Script::new(sender.scale.connections, requests) }
}
