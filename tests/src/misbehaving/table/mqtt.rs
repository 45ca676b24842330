//! Scripts for what only MQTT has: sessions, topic filters, wills, retained messages and QoS 2.

use liftbridge_test_mqtt_client::{ClientPacket, Connect, Message, Publish, Qos};

use super::{FEW, KIB};
use crate::misbehaving::mqtt::connect;
use crate::misbehaving::requests::{Sender, lines, of_mqtt, raw};
use crate::misbehaving::script::{Opening, Script};
use crate::misbehaving::site::NOISE_TOPIC;

/// A will of this size still fits into a CONNECT.
const PAYLOAD_BYTES: usize = 60 * KIB;
/// The limits of one session.
const FILTERS_MAX: usize = 10_000;
const SHARED_FILTERS_MAX: usize = 32;
const UNRELEASED_MAX: u16 = 1024;

/// Some send the length of a large CONNECT, and some all but its last byte. Others claim the largest length of MQTT.
pub(super) fn unfinished_connects(sender: &Sender) -> Script {
    let whole = of_mqtt([persistent_connect(sender)]).head;
    let requests = [raw(whole.slice(..4)), raw(whole.slice(..whole.len() - 1)), raw(&b"\x10\xFF\xFF\xFF\x7F"[..])];
    Script { opening: Opening::Tls, ..Script::new(sender.scale.connections_beyond_limit, requests) }
}

/// Each connection gets the messages of all. With QoS 1, it also acknowledges none.
pub(super) fn unread_messages(sender: &Sender) -> Script {
    let connections = sender.scale.connections;
    let count = sender.scale.bytes.div_ceil(PAYLOAD_BYTES * connections * connections);
    let message = Message::new(NOISE_TOPIC, lines(PAYLOAD_BYTES), Qos::AtLeastOnce);
    let request = |qos| {
        let publishes = (2..).take(count).map(|packet_id| publish(packet_id, message.clone()));
        of_mqtt([subscribe(1, NOISE_TOPIC.to_owned(), qos)].into_iter().chain(publishes))
    };
    Script::new(connections, [Qos::AtMostOnce, Qos::AtLeastOnce].map(request))
}

pub(super) fn many_filters(sender: &Sender) -> Script {
    let connections = sender.scale.subscriptions.div_ceil(FILTERS_MAX + 1).max(FEW);
    let numbers = (1..).take(sender.scale.subscriptions.div_ceil(connections));
    let packets = numbers.map(|number| subscribe(number, format!("{NOISE_TOPIC}/{number}/+/#"), Qos::AtLeastOnce));
    Script::new(connections, [of_mqtt(packets)])
}

/// The server creates a queue for each.
pub(super) fn many_shared_filters(_: &Sender) -> Script {
    let numbers = (1..).take(SHARED_FILTERS_MAX + 1);
    let packets = numbers.map(|number| subscribe(number, format!("$share/{number}/{NOISE_TOPIC}"), Qos::AtLeastOnce));
    Script::new(FEW, [of_mqtt(packets)])
}

/// Each connection has 1,024 filters that all match one topic, and publishes small messages there.
pub(super) fn overlapping_filters(_: &Sender) -> Script {
    let filter = |bits: u16| {
        let levels = (0..10).map(|index| if bits >> index & 1 == 1 { "/+" } else { "/a" });
        format!("{NOISE_TOPIC}{}", String::from_iter(levels))
    };
    let subscribes = (0..1024).map(|bits| subscribe(bits + 1, filter(bits), Qos::AtMostOnce));
    let publishes = std::iter::repeat_n(publish(0, Message::new(filter(0), "", Qos::AtMostOnce)), 1000);
    Script::new(FEW, [of_mqtt(subscribes.chain(publishes))])
}

/// Each connection has the most shared subscriptions, all of one topic, and reads none of its large messages.
pub(super) fn unread_shared_messages(sender: &Sender) -> Script {
    let request = |connection: usize| {
        let filter = |number| format!("$share/{connection}-{number}/{NOISE_TOPIC}");
        let subscribes =
            (1..).take(SHARED_FILTERS_MAX).map(|number| subscribe(number, filter(number), Qos::AtLeastOnce));
        let message = Message::new(NOISE_TOPIC, lines(900 * KIB), Qos::AtMostOnce);
        let publishes = std::iter::repeat_n(publish(0, message), sender.scale.backlog_bytes.div_ceil(FEW * 900 * KIB));
        of_mqtt(subscribes.chain(publishes))
    };
    Script::new(FEW, Vec::from_iter((0..FEW).map(request))).deaf()
}

/// Each message makes the server save a session that has a large will. No PUBREL follows.
pub(super) fn unreleased_messages(sender: &Sender) -> Script {
    let message = Message::new(NOISE_TOPIC, "x", Qos::ExactlyOnce);
    let publishes = (1..=UNRELEASED_MAX + 1).map(|packet_id| publish(packet_id, message.clone()));
    let request = of_mqtt([persistent_connect(sender)].into_iter().chain(publishes));
    Script { opening: Opening::Tls, ..Script::new(sender.scale.connections, [request]) }
}

/// Each connection retains the same backlog, and then asks for it again and again.
pub(super) fn unread_retained_messages(sender: &Sender) -> Script {
    let publishes = (1..).take(sender.scale.backlog_bytes / PAYLOAD_BYTES).map(|number| {
        let message = Message::new(format!("{NOISE_TOPIC}/{number}"), lines(PAYLOAD_BYTES), Qos::AtMostOnce);
        publish(0, Message { retain: true, ..message })
    });
    let subscribes = (1..=1000).map(|id| subscribe(id, format!("{NOISE_TOPIC}/+"), Qos::AtMostOnce));
    Script::new(FEW, [of_mqtt(publishes.chain(subscribes))]).deaf()
}

fn persistent_connect(sender: &Sender) -> ClientPacket {
    let will = Message::new(NOISE_TOPIC, lines(PAYLOAD_BYTES), Qos::AtLeastOnce);
    ClientPacket::Connect(Connect { session_expiry_seconds: u32::MAX, will: Some(will), ..connect(sender.login) })
}

fn publish(packet_id: u16, message: Message) -> ClientPacket {
    ClientPacket::Publish(Publish { message, packet_id, duplicate: false })
}

fn subscribe(packet_id: u16, filter: String, qos: Qos) -> ClientPacket {
    ClientPacket::Subscribe { packet_id, filter, qos }
}
