//! Any bytes as a packet of MQTT, as a topic filter, and as the record of a session or a retained message.

#![no_main]

use libfuzzer_sys::fuzz_target;
use liftbridge_mqtt::packet::{self, Version};
use liftbridge_mqtt_state::stored::{RetainedRecord, SessionRecord};
use liftbridge_mqtt_state::{Filter, subject_of};

fuzz_target!(|data: &[u8]| {
    drop(packet::packet_bytes(data));
    drop(packet::decode_connect(data));
    drop(packet::decode(Version::V3, data));
    drop(packet::decode(Version::V5, data));
    if let Ok(filter) = Filter::try_from(String::from_utf8_lossy(data).into_owned()) {
        assert!(filter.subjects().next().is_some());
        assert!(subject_of(filter.pattern()).is_err() || filter.matches(filter.literal_prefix()));
    }
    if let Ok(session) = SessionRecord::decode(data) {
        assert_eq!(SessionRecord::decode(&session.encode()), Ok(session));
    }
    if let Ok(retained) = RetainedRecord::decode(data) {
        assert_eq!(RetainedRecord::decode(&retained.encode()), Ok(retained));
    }
});
