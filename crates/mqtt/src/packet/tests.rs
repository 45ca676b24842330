use liftbridge_mqtt_state::{DeliveryTerms, Properties, Qos};
use proptest::prelude::*;

use super::*;
use crate::refusal::Reason;

const CONNECT: &[u8] =
    b"\x10\x23\0\x04MQTT\x05\xEE\0\x3C\x03\x21\0\x0A\0\x01c\x05\x18\0\0\0\x07\0\x01w\0\x01x\0\x01u\0\x01p";
const SUBSCRIBE: &[u8] = b"\x82\x09\0\x01\x02\x0B\x05\0\x01#\x1D";
const PUBLISH: &[u8] = b"\x32\x10\0\x01t\0\x01\x09\x26\0\x01a\0\x01b\x01\x01p";

#[test]
fn a_connect_has_its_will_and_its_login() {
    assert_eq!(packet_bytes(CONNECT), Ok(Some(CONNECT.len())));
    let connect = decode_connect(CONNECT).unwrap();
    assert_eq!((connect.keep_alive_seconds, connect.receive_max, connect.will_delay_seconds), (60, 10, 7));
    assert_eq!(connect.user.zip(connect.password), Some(("u".to_owned(), b"p".to_vec())));
    assert!(connect.will.is_some_and(|will| will.topic == "w" && will.retain && will.qos == Qos::AtLeastOnce));
}

#[test]
fn a_message_carries_all_its_subscription_ids_unless_it_is_too_large() {
    let message = &TopicMessage { topic: "t".to_owned(), payload: "p".into(), ..TopicMessage::default() };
    let terms = &DeliveryTerms { qos: Qos::AtLeastOnce, retain: true, subscription_ids: vec![1, 300] };
    let outgoing = Outgoing { message, terms, id: 2, attempt: Attempt::Repeated, seconds_left: None };
    let mut encoder = Encoder { packet_bytes_max: 14, ..Encoder::new(Version::V5) };
    assert!(encoder.publish(&outgoing));
    encoder.packet_bytes_max = 13;
    assert!(!encoder.publish(&outgoing));
    assert_eq!(encoder.bytes, b"\x3B\x0C\0\x01t\0\x02\x05\x0B\x01\x0B\xAC\x02p");
}

#[test]
fn broken_rules_have_their_codes() {
    let cases: [(&[u8], Reason); _] = [
        (b"\xC0\x80\0", Reason::Malformed),
        (b"\xC0\x01\0", Reason::Malformed),
        (b"\x30\x04\0\x01\0\0", Reason::Malformed),
        (b"\x30\x04\xFF\xFFt\0", Reason::Malformed),
        (b"\x30\x08\0\x01t\x04\x01\0\x01\0", Reason::ProtocolError),
        (b"\x40\x02\0\0", Reason::ProtocolError),
        (b"\x82\x03\0\x01\0", Reason::ProtocolError),
        (CONNECT, Reason::ProtocolError),
    ];
    for (packet, reason) in cases {
        assert_eq!(decode(Version::V5, packet).unwrap_err().reason, reason, "{packet:x?}");
    }
}

#[test]
fn no_changed_byte_and_no_cut_causes_a_panic() {
    assert!(decode(Version::V5, SUBSCRIBE).is_ok() && decode(Version::V5, PUBLISH).is_ok());
    for packet in [CONNECT, SUBSCRIBE, PUBLISH] {
        for (index, byte) in (0..packet.len()).flat_map(|index| (0..=u8::MAX).map(move |byte| (index, byte))) {
            let mut changed = packet.to_vec();
            changed[index] = byte;
            for bytes in [&changed[..], &changed[..=index]] {
                let is_later_packet = decode(Version::V3, bytes).is_ok() | decode(Version::V5, bytes).is_ok();
                assert!(decode_connect(bytes).is_err() || !is_later_packet);
            }
        }
    }
}

proptest! {
    #[test]
    fn a_message_is_read_as_it_was_written(
        size in 0..20_000_usize,
        expiry_seconds: Option<u32>,
        correlation_data: Option<Vec<u8>>,
        content_type in proptest::option::of("[a-zé]{0,200}"),
        user in proptest::collection::vec(("[ab]?", "[ab]?"), 0..4),
    ) {
        let properties = Properties { expiry_seconds, correlation_data, content_type, user, ..Properties::default() };
        let message = TopicMessage { payload: vec![7; size].into(), properties, ..TopicMessage::default() };
        let terms = &DeliveryTerms::default();
        let seconds_left = expiry_seconds;
        let mut encoder = Encoder::new(Version::V5);
        encoder.publish(&Outgoing { message: &message, terms, id: 0, attempt: Attempt::First, seconds_left });
        prop_assert_eq!(packet_bytes(&encoder.bytes), Ok(Some(encoder.bytes.len())));
        prop_assert_eq!(decode(Version::V5, &encoder.bytes), Ok(Packet::Publish { id: 0, alias: None, message }));
    }
}
