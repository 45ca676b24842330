//! The requests of JetStream's clients, and what their answers add to the history.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde_json::{Value, json};

use super::wire::{Incoming, ORDERED};
use super::{Durable, STREAM};
use crate::cluster::checkers::jetstream::{Content, Description, Get, History, Removed, StreamState};

const ACK_WAIT_NANOS: u64 = 1_000_000_000;
const MESSAGE_NOT_FOUND: u64 = 10037;

/// A request with one answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::cluster) enum Request {
    CreateStream {
        messages_max: Option<u64>,
    },
    SetLimit {
        messages_max: Option<u64>,
    },
    /// Removes the messages before this sequence.
    Purge {
        sequence: u64,
    },
    Describe,
    Get {
        sequence: u64,
    },
    CreateDurable(Durable),
    CreateOrdered {
        filter: &'static str,
        start: u64,
    },
    /// Sends the message with this number.
    Publish {
        number: u64,
    },
    Ack {
        consumer: Durable,
        sequence: u64,
        subject: String,
    },
}

/// A request that waits for its answer.
#[derive(Debug)]
pub(super) struct OpenRequest {
    pub(super) request: Request,
    pub(super) sent_at: Duration,
    /// The highest sequence that was acknowledged by then.
    acked_sequence: u64,
    removed: Removed,
}

impl OpenRequest {
    /// Notes a request in the history, and returns it with its message.
    pub(super) fn begin(request: Request, now: Duration, history: &mut History) -> (Self, Content) {
        match request {
            Request::CreateStream { messages_max } | Request::SetLimit { messages_max } => {
                history.removals.on_limit_asked(messages_max, now);
            }
            Request::Purge { sequence } => history.removals.on_purge_asked(sequence),
            Request::Publish { number } => history.message(number).attempt_count += 1,
            _ => {}
        }
        let content = content_of(&request, history);
        let acked_sequence = history.acked_sequence;
        (Self { request, sent_at: now, acked_sequence, removed: history.removals.removed(acked_sequence) }, content)
    }

    /// Notes the answer in the history. Returns whether the request has succeeded.
    pub(super) fn end(&self, incoming: &Incoming, now: Duration, history: &mut History) -> bool {
        let answer: Value = serde_json::from_str(&incoming.content.payload).unwrap_or_default();
        let error = answer["error"]["err_code"].as_u64();
        let is_refused = error.is_some() || incoming.status().is_some();
        let removable_sequence = history.removals.removable_sequence;
        match self.request {
            Request::Publish { number } if is_refused => history.message(number).refusal_count += 1,
            Request::Get { sequence } if !is_refused || error == Some(MESSAGE_NOT_FOUND) => {
                let found = (!is_refused).then(|| stored_content(&answer["message"]));
                history.gets.push(Get { sequence, found, removable_sequence });
                return true;
            }
            _ if is_refused => {}
            Request::Publish { number } => history.on_acked(number, answer["seq"].as_u64().unwrap_or(0)),
            Request::CreateStream { messages_max } | Request::SetLimit { messages_max } => {
                history.removals.on_limit_confirmed(messages_max, self.sent_at);
            }
            Request::Describe => {
                let state = state_of(&answer["state"]);
                let removed_sequence = history.removals.on_described(state.first_sequence, self.removed);
                let acked_sequence = self.acked_sequence;
                history.descriptions.push(Description { state, acked_sequence, removed_sequence, removable_sequence });
            }
            Request::Purge { sequence } => history.removals.on_purge_confirmed(sequence),
            Request::Ack { consumer, sequence, .. } => {
                history.confirmed_at.entry((consumer, sequence)).or_insert(now);
            }
            _ => {}
        }
        !is_refused
    }
}

fn content_of(request: &Request, history: &mut History) -> Content {
    let call =
        |name: &str, body: Value| Content::without_headers(&format!("$JS.API.{name}.{STREAM}"), &body.to_string());
    let stream = |limit: &Option<u64>| json!({ "name": STREAM, "subjects": ["orders.>"], "num_replicas": 3, "max_msgs": limit.unwrap_or(0) });
    let consumer = |config: Value| call("CONSUMER.CREATE", json!({ "stream_name": STREAM, "config": config }));
    match request {
        Request::CreateStream { messages_max } => call("STREAM.CREATE", stream(messages_max)),
        Request::SetLimit { messages_max } => call("STREAM.UPDATE", stream(messages_max)),
        Request::Purge { sequence } => call("STREAM.PURGE", json!({ "seq": sequence })),
        Request::Describe => call("STREAM.INFO", json!({ "subjects_filter": ">" })),
        Request::Get { sequence } => call("STREAM.MSG.GET", json!({ "seq": sequence })),
        Request::CreateDurable(durable) => {
            let mut creation = consumer(json!({
                "durable_name": durable.name(),
                "filter_subject": durable.filter(),
                "deliver_subject": if *durable == Durable::Push { durable.name() } else { "" },
                "ack_policy": "explicit",
                "ack_wait": ACK_WAIT_NANOS,
                "max_ack_pending": 12,
            }));
            creation.subject += &format!(".{}", durable.name());
            creation
        }
        Request::CreateOrdered { filter, start } => consumer(json!({
            "filter_subject": filter,
            "deliver_subject": format!("{ORDERED}.{}", history.readings.len()),
            "ack_policy": "none",
            "deliver_policy": "by_start_sequence",
            "opt_start_seq": start,
        })),
        Request::Publish { number } => history.message(*number).content.clone(),
        Request::Ack { subject, .. } => Content::without_headers(subject, "+ACK"),
    }
}

fn stored_content(message: &Value) -> Content {
    let decoded = |field: &str| {
        let bytes = BASE64.decode(message[field].as_str().unwrap_or_default()).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    };
    let subject = message["subject"].as_str().unwrap_or_default().to_owned();
    Content { subject, headers: decoded("hdrs"), payload: decoded("data") }
}

pub(super) fn state_of(state: &Value) -> StreamState {
    let number = |field: &str| state[field].as_u64().unwrap_or(0);
    let subjects = state["subjects"].as_object().into_iter().flatten();
    StreamState {
        first_sequence: number("first_seq").max(1),
        last_sequence: number("last_seq"),
        count: number("messages"),
        bytes: number("bytes"),
        subjects: BTreeMap::from_iter(subjects.map(|(subject, count)| (subject.clone(), count.as_u64().unwrap_or(0)))),
    }
}
