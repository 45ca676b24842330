//! Any subject and any payload as a message to JetStream's API. A line break separates the two. A configuration that is
//! accepted must be stored and read back unchanged, and a consumer's must be valid for its queue.

#![no_main]

use std::collections::BTreeMap;
use std::time::Duration;

use libfuzzer_sys::fuzz_target;
use liftbridge_broker::Queue;
use liftbridge_types::GroupId;

use jetstream::protocol::acks::{Ack, AckSubject};
use jetstream::protocol::calls::{ApiSubject, Call, CreateSubject};
use jetstream::protocol::consumer_config::{ConsumerConfig, CreateRequest};
use jetstream::protocol::json;
use jetstream::protocol::pulls::{Pull, PullRequest};
use jetstream::protocol::requests::{GetRequest, InfoRequest, ListRequest, PauseRequest, PurgeRequest};
use jetstream::protocol::stream_config::StreamConfig;

/// The rules are private to their crate, so their source is compiled in.
#[path = "../../crates/jetstream/src"]
#[allow(dead_code, reason = "only a part of it is fuzzed")]
mod jetstream {
    pub(crate) mod protocol;
}

fn create_consumer(subject: CreateSubject<'_>, request: &[u8]) {
    let stream = StreamConfig::of_request("A", br#"{"name":"A"}"#).expect("a valid configuration");
    let Ok(CreateRequest { config, .. }) = CreateRequest::parse(subject, request, &stream, "spare") else { return };
    let mut texts = BTreeMap::new();
    config.write_settings(&mut texts);
    assert_eq!(ConsumerConfig::stored_in(&texts), Some(config));
    let mut queue = Queue::new(GroupId::new("queue").expect("a valid name"), None, false);
    assert_eq!(queue.set_texts(texts), Ok(()));
}

fn pull(request: &[u8]) {
    let Ok(request) = PullRequest::parse(request) else { return };
    let mut pull = Pull::new(request, Duration::ZERO);
    assert!(pull.wanted_count(100) > 0);
    let _ = (pull.admit(100, Duration::ZERO), pull.after_message(), pull.on_drained());
    pull.on_time(pull.next_time().unwrap_or_default());
}

fn call(call: Call<'_>, request: &[u8]) {
    match call {
        Call::StreamCreate(name) | Call::StreamUpdate(name) => {
            if let Ok(config) = StreamConfig::of_request(name, request) {
                assert_eq!(StreamConfig::stored_in(&config.settings("ada")), Some(config));
            }
        }
        Call::ConsumerCreate(subject) => create_consumer(subject, request),
        Call::StreamPurge(_) => drop(PurgeRequest::parse(request)),
        Call::MessageGet(_) => drop(GetRequest::parse(request)),
        Call::StreamInfo(_) => drop(json::parse::<InfoRequest>(request)),
        Call::ConsumerPause(_) => drop(json::parse::<PauseRequest>(request)),
        _ => drop(json::parse::<ListRequest>(request)),
    }
}

fuzz_target!(|data: &[u8]| {
    let mut parts = data.splitn(2, |byte| *byte == b'\n');
    let Ok(subject) = str::from_utf8(parts.next().unwrap_or_default()) else { return };
    let payload = parts.next().unwrap_or_default();
    if let Some(ack) = AckSubject::parse(subject) {
        ack.write(&mut String::new());
        Ack::parse(payload);
    }
    match ApiSubject::parse(subject) {
        ApiSubject::Call(parsed) => call(parsed, payload),
        ApiSubject::DirectGet { subject, .. } => drop(subject.map(GetRequest::last_of)),
        ApiSubject::Pull(_) => pull(payload),
        ApiSubject::FlowControl => {}
    }
});
