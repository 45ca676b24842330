//! MQTT's clients, their connections, and the faults that can be planted to test the rules about them.

mod device;
mod fault;
mod wire;

use liftbridge_types::internal_streams::{MQTT_RETAINED, MQTT_SESSIONS};

pub(super) use device::{Device, Role, Turn};
pub use fault::MqttFault;
pub(super) use wire::Wire;

/// The stream that the first client creates.
pub(super) const DEFAULT_STREAM: &str = "mqtt";
/// The stream for the topics below `site/data`. It has several partitions.
pub(super) const DATA_STREAM: &str = "mqtt.site.data";
pub(super) const TOPIC_STREAMS: [&str; 2] = [DEFAULT_STREAM, DATA_STREAM];

/// Whether a stream has topics, sessions or retained messages.
pub(super) fn is_mqtt_stream(name: &str) -> bool {
    TOPIC_STREAMS.contains(&name) || name == MQTT_SESSIONS.name || name == MQTT_RETAINED.name
}

/// The stream that must store the messages of a topic.
pub(super) fn stream_of_topic(topic: &str) -> &'static str {
    if topic.starts_with("site/data/") { DATA_STREAM } else { DEFAULT_STREAM }
}
