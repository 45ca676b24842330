//! Scripts that use JetStream's API.

use serde_json::{Value, json};

use super::FEW;
use crate::misbehaving::jetstream::{CONSUMER, STREAM, request_to};
use crate::misbehaving::requests::{Sender, raw};
use crate::misbehaving::script::Script;
use crate::misbehaving::site::NOISE;

fn create_consumer(config: &Value) -> String {
    request_to(&format!("$JS.API.CONSUMER.CREATE.{STREAM}"), &json!({ "stream_name": STREAM, "config": config }))
}

/// Each consumer has the whole backlog for its client.
pub(super) fn unread_deliveries(sender: &Sender) -> Script {
    let request = |number| {
        let inbox = format!("{NOISE}.pushed.{number}");
        raw(format!("SUB {inbox} 1\r\n{}", create_consumer(&json!({ "deliver_subject": inbox }))))
    };
    Script {
        repeats: 16,
        ..Script::new(sender.scale.connections, Vec::from_iter((0..sender.scale.connections).map(request)))
    }
    .deaf()
}

/// Some get the backlog, and the others wait for it.
pub(super) fn unread_pulls(sender: &Sender) -> Script {
    let pull = request_to(&format!("$JS.API.CONSUMER.MSG.NEXT.{STREAM}.{CONSUMER}"), &json!({ "batch": 1_000_000 }));
    Script::new(sender.scale.connections, [raw(format!("SUB {NOISE} 1\r\n{pull}"))]).in_all(sender.scale.calls).deaf()
}

/// Some connections create consumers with large configurations. The others list them, and do not read the lists.
pub(super) fn many_consumers(sender: &Sender) -> Script {
    let create = create_consumer(&json!({ "description": "x".repeat(30_000) }));
    let list = request_to(&format!("$JS.API.CONSUMER.LIST.{STREAM}"), &json!({}));
    Script::new(FEW, [raw(create), raw(format!("SUB {NOISE} 1\r\n{list}"))]).in_all(sender.scale.calls).deaf()
}
