//! An MQTT message, and its form in a stream: the topic is the key, and all else but the payload is in headers.

use std::time::Duration;

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_commitlog::{KAFKA_NULL_HEADER, KAFKA_NULL_MARK, Record};
use liftbridge_types::internal_streams::MQTT_SESSIONS;
use liftbridge_types::{
    DELAY_HEADER, DELIVER_AT_HEADER, Header, MESSAGE_ID_HEADER, Message, REPLY_HEADER, SUBJECT_HEADER,
};
use serde::{Deserialize, Serialize};

use crate::topic::is_valid_text;
use crate::topic_streams::TopicStreams;

const QOS: &str = "MQTT-QoS";
const RETAIN: &str = "MQTT-Retain";
const CLIENT: &str = "MQTT-Client";
const USER: &str = "MQTT-User";
const CONTENT_TYPE: &str = "MQTT-Content-Type";
const RESPONSE_TOPIC: &str = "MQTT-Response-Topic";
const CORRELATION_DATA: &str = "MQTT-Correlation-Data";
const FORMAT: &str = "MQTT-Format";
const EXPIRY: &str = "MQTT-Expiry";
/// Stands before the name of a user property that would have a meaning as a header.
const ESCAPE: &str = "MQTT-Property-";

/// The memory of a message, and of a user property, besides their texts.
const MESSAGE_OVERHEAD_BYTES: usize = 384;
const PROPERTY_OVERHEAD_BYTES: usize = 96;

/// The quality of service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Qos {
    /// The receiver sends no ack.
    #[default]
    AtMostOnce = 0,
    /// The sender repeats the message until it has a PUBACK.
    AtLeastOnce = 1,
    /// The receiver remembers the packet id from its PUBREC until the sender's PUBREL.
    ExactlyOnce = 2,
}

impl Qos {
    /// The quality with this number.
    pub fn new(number: u8) -> Option<Self> {
        [Self::AtMostOnce, Self::AtLeastOnce, Self::ExactlyOnce].get(usize::from(number)).copied()
    }
}

/// Names a session. It includes the user, so that no user can take over the session of another.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SessionKey {
    /// `None` for a client without a login.
    pub user: Option<String>,
    /// The id that the client has chosen, or was given.
    pub client_id: String,
}

impl SessionKey {
    /// The partition of `__mqtt` that has the session.
    pub fn partition(&self) -> u32 {
        let name = [self.user.as_deref().unwrap_or_default(), &self.client_id].join("/");
        crc32fast::hash(name.as_bytes()) % MQTT_SESSIONS.partitions
    }

    /// The session that has published a record. `None` if it came by another protocol.
    pub fn of_publisher(record: &Record) -> Option<Self> {
        let text = |name: &str| {
            let header = record.headers.iter().find(|header| header.name == name)?;
            String::from_utf8(header.value.to_vec()).ok()
        };
        Some(Self { client_id: text(CLIENT)?, user: text(USER) })
    }

    /// The same, if the record has the retain flag.
    pub fn of_retaining_publisher(record: &Record) -> Option<Self> {
        if record.headers.iter().any(|header| header.name == RETAIN) { Self::of_publisher(record) } else { None }
    }
}

/// The properties of MQTT 5 that travel from a publisher to its subscribers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "they have the names of the standard")]
pub struct Properties {
    pub payload_format: Option<u8>,
    pub expiry_seconds: Option<u32>,
    pub content_type: Option<String>,
    pub response_topic: Option<String>,
    pub correlation_data: Option<Vec<u8>>,
    /// Names and values, in their order.
    pub user: Vec<(String, String)>,
}

/// What the standard calls an application message.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "they have the names of the standard")]
pub struct TopicMessage {
    pub topic: String,
    #[serde(with = "crate::encoding::payload")]
    pub payload: Bytes,
    pub qos: Qos,
    pub retain: bool,
    pub properties: Properties,
}

/// A will or a retained message. Any server may have to find its stream, including one without an MQTT listener.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoutedMessage {
    /// The message.
    pub message: TopicMessage,
    /// The streams of the listener that has received it.
    pub streams: TopicStreams,
    /// The session that has sent it.
    pub publisher: SessionKey,
    /// Whose share of memory it takes.
    #[serde(with = "crate::encoding::owner")]
    pub owner: Option<Owner>,
}

impl TopicMessage {
    /// The message for a stream. With an id, the stream stores it only once.
    pub fn to_stored(&self, publisher: &SessionKey, id: Option<&str>) -> Message {
        let Properties { payload_format, expiry_seconds, content_type, response_topic, correlation_data, user } =
            &self.properties;
        let own: [(&'static str, Option<Bytes>); _] = [
            (QOS, Some(["0", "1", "2"][self.qos as usize].into())),
            (RETAIN, self.retain.then(|| "1".into())),
            // This deletes the retained message. As a null value it passes any schema, and compaction deletes the key.
            (KAFKA_NULL_HEADER, (self.retain && self.payload.is_empty()).then(|| KAFKA_NULL_MARK.into())),
            (CLIENT, Some(publisher.client_id.clone().into())),
            (USER, publisher.user.clone().map(Bytes::from)),
            (CONTENT_TYPE, content_type.clone().map(Bytes::from)),
            (RESPONSE_TOPIC, response_topic.clone().map(Bytes::from)),
            (CORRELATION_DATA, correlation_data.clone().map(Bytes::from)),
            (FORMAT, payload_format.map(|format| format.to_string().into())),
            (EXPIRY, expiry_seconds.map(|seconds| seconds.to_string().into())),
            (MESSAGE_ID_HEADER, id.map(|id| id.to_owned().into())),
        ];
        let own = own.into_iter().filter_map(|(name, value)| Some(Header { name: name.into(), value: value? }));
        let of_user = user.iter().map(|(name, value)| {
            let name = if is_reserved(name) { [ESCAPE, name].concat() } else { name.clone() };
            Header { name: name.into(), value: value.clone().into() }
        });
        let headers = own.chain(of_user).collect();
        Message { key: Some(self.topic.clone().into()), value: self.payload.clone(), headers }
    }

    /// A stored message of any protocol. Headers that MQTT cannot carry are left out.
    pub fn of_stored(topic: String, record: &Record) -> Self {
        // A copy, because a slice would keep a whole batch in memory while one subscriber stalls.
        let payload = Bytes::copy_from_slice(&record.value);
        let mut message = Self { topic, payload, qos: Qos::AtLeastOnce, ..Self::default() };
        for Header { name, value } in &record.headers {
            if name == CORRELATION_DATA && value.len() <= usize::from(u16::MAX) {
                message.properties.correlation_data = Some(value.to_vec());
            } else if let Some((name, value)) = valid_text(name).zip(valid_text(value)) {
                message.take_header(name, value);
            }
        }
        message
    }

    fn take_header(&mut self, name: &str, value: &str) {
        let properties = &mut self.properties;
        match name {
            QOS => self.qos = value.parse().ok().and_then(Qos::new).unwrap_or(self.qos),
            RETAIN => self.retain = value == "1",
            CONTENT_TYPE => properties.content_type = Some(value.to_owned()),
            RESPONSE_TOPIC if !value.contains(['+', '#']) => properties.response_topic = Some(value.to_owned()),
            FORMAT => properties.payload_format = value.parse().ok().filter(|format| *format <= 1),
            EXPIRY => properties.expiry_seconds = value.parse().ok(),
            _ => {
                let name = name.strip_prefix(ESCAPE).or_else(|| (!is_reserved(name)).then_some(name));
                properties.user.extend(name.map(|name| (name.to_owned(), value.to_owned())));
            }
        }
    }

    /// What is left of its expiry interval at this age.
    pub fn seconds_left(&self, age: Duration) -> Option<u32> {
        self.properties.expiry_seconds.map(|all| all.saturating_sub(age.as_secs().try_into().unwrap_or(u32::MAX)))
    }

    /// The age from which it is not delivered. With an interval of 0, connected subscribers still get it.
    pub fn lifetime(&self) -> Option<Duration> {
        self.properties.expiry_seconds.map(|seconds| Duration::from_secs(seconds.max(1).into()))
    }

    /// About the memory that it takes.
    pub fn memory_bytes(&self) -> usize {
        let Properties { content_type, response_topic, correlation_data, user, .. } = &self.properties;
        let texts: usize = content_type.iter().chain(response_topic).map(String::len).sum();
        let user: usize = user.iter().map(|(name, value)| name.len() + value.len() + PROPERTY_OVERHEAD_BYTES).sum();
        let properties = texts + user + correlation_data.as_ref().map_or(0, Vec::len);
        // The topic is also kept as a subject, or as the key of a table.
        MESSAGE_OVERHEAD_BYTES + 2 * self.topic.len() + self.payload.len() + properties
    }
}

fn valid_text(bytes: &[u8]) -> Option<&str> {
    str::from_utf8(bytes).ok().filter(|text| is_valid_text(text))
}

/// Whether a user property must not become a header of its name. Any publisher may delay its message for queues.
fn is_reserved(name: &str) -> bool {
    if [DELAY_HEADER, DELIVER_AT_HEADER].contains(&name) {
        return false;
    }
    let first_word = name.split_once('-').map_or("", |(word, _)| word);
    ["MQTT", "Liftbridge", "Nats", "Kafka"].iter().any(|word| word.eq_ignore_ascii_case(first_word))
        || [SUBJECT_HEADER, REPLY_HEADER, b""].contains(&name.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::testing::record_of;

    #[test]
    fn a_message_comes_back_whole_and_its_user_properties_forge_nothing() {
        let names = ["a", "MQTT-User", "a", "liftbridge-ttl", "subject", "", "MQTT-Property-x", DELAY_HEADER];
        let properties = Properties {
            payload_format: Some(1),
            expiry_seconds: Some(7),
            content_type: Some("text/plain".to_owned()),
            response_topic: Some("answers".to_owned()),
            correlation_data: Some(vec![0, 255]),
            user: names.map(|name| (name.to_owned(), "root".to_owned())).into(),
        };
        let message = TopicMessage {
            topic: "t".to_owned(),
            payload: "p".into(),
            qos: Qos::ExactlyOnce,
            retain: true,
            properties,
        };
        let publisher = SessionKey { user: None, client_id: "c".to_owned() };

        let record = record_of(message.to_stored(&publisher, Some("id")));
        assert_eq!(TopicMessage::of_stored("t".to_owned(), &record), message);
        assert!(record.headers.iter().any(|header| header.name == DELAY_HEADER));
        assert_eq!(SessionKey::of_publisher(&record), Some(publisher));
    }

    #[test]
    fn headers_that_a_client_would_refuse_are_left_out() {
        let headers = [("line", "a\nb"), (RESPONSE_TOPIC, "#"), (FORMAT, "2"), (QOS, "3")];
        let headers = headers.map(|(name, value)| Header { name: name.into(), value: value.into() }).into();
        let message = TopicMessage::of_stored(String::new(), &record_of(Message { headers, ..Message::default() }));
        assert_eq!(message, TopicMessage { qos: Qos::AtLeastOnce, ..TopicMessage::default() });
    }
}
