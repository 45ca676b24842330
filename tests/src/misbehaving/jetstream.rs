//! The JetStream stream of the misbehaving clients.

use serde_json::{Value, json};

use super::Failure;
use super::listeners::{Listeners, Protocol, greet_nats, read_until, send};
use super::script::Scale;
use super::site::{BACKLOG_MESSAGE_BYTES, NOISE};

pub(super) const STREAM: &str = "events";
/// A pull consumer of it, which takes any number of pulls.
pub(super) const CONSUMER: &str = "workers";

/// The operation that makes a request. Its answer goes to [`NOISE`].
pub(super) fn request_to(subject: &str, body: &Value) -> String {
    let body = body.to_string();
    format!("PUB {subject} {NOISE} {}\r\n{body}\r\n", body.len())
}

/// Creates the stream with its backlog, and the consumer.
pub(super) async fn prepare(listeners: &Listeners, scale: Scale) -> Result<(), Failure> {
    let mut socket = listeners.connect(Protocol::Nats).await?;
    greet_nats(&mut socket, None, &format!("SUB {NOISE} 1\r\n")).await?;
    let config = json!({ "durable_name": CONSUMER, "ack_policy": "explicit", "max_waiting": 1_000_000 });
    let creations = [
        request_to(&format!("$JS.API.STREAM.CREATE.{STREAM}"), &json!({ "name": STREAM })),
        request_to(
            &format!("$JS.API.CONSUMER.CREATE.{STREAM}.{CONSUMER}"),
            &json!({ "stream_name": STREAM, "config": config }),
        ),
    ];
    let publish = request_to(STREAM, &"x".repeat(BACKLOG_MESSAGE_BYTES).into());
    for request in creations.iter().chain(std::iter::repeat_n(&publish, scale.backlog_bytes / BACKLOG_MESSAGE_BYTES)) {
        send(&mut socket, request.as_bytes()).await?;
        let answer = read_until(&mut socket, "}\r\n").await?;
        if answer.contains("\"error\"") {
            return Err(answer.into());
        }
    }
    Ok(())
}
