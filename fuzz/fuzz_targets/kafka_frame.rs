//! Any bytes as a request or a response of Kafka's protocol. What is accepted must be written and read back unchanged.

#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use liftbridge_kafka_codec::messages::recode;
use liftbridge_kafka_codec::{APIS, RequestHeader, consumer_protocol};

fuzz_target!(|data: &[u8]| {
    let frame = Bytes::copy_from_slice(data);
    drop(RequestHeader::decode(frame.clone()));
    drop((consumer_protocol::subscribed_topics(&frame), consumer_protocol::assigned_partitions(&frame)));
    let [api, version, ..] = *data else { return };
    let (is_request, api) = (api < 128, &APIS[usize::from(api & 127) % APIS.len()]);
    let version = api.versions.start() + i16::from(version) % (api.versions.end() - api.versions.start() + 1);
    if let Ok(written) = recode(api, version, is_request, frame.slice(2..)) {
        assert_eq!(recode(api, version, is_request, written.clone().into()).unwrap(), written);
    }
});
