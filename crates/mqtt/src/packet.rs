//! The packets of MQTT 3.1.1 and 5. One type serves both versions: what 3.1.1 lacks has the value that means the same.

mod decode;
mod encode;
mod fields;
#[cfg(test)]
mod tests;

use liftbridge_mqtt_state::{PacketId, SubscriptionOptions, TopicMessage};

pub use crate::refusal::Refusal;
pub(crate) use decode::may_overtake;
pub use decode::{decode, decode_connect, packet_bytes, version_of};
pub(crate) use encode::{Accepted, Ack, Attempt, Encoder, Outgoing};

/// The version of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// 3.1.1.
    V3,
    /// 5.0.
    V5,
}

/// The first packet of a client. It has no `Debug`, because it has a password.
pub struct Connect {
    pub(crate) client_id: String,
    pub(crate) user: Option<String>,
    pub(crate) password: Option<Vec<u8>>,
    /// Mosquitto's bridges say so. The standard does not have this.
    pub(crate) is_bridge: bool,
    pub(crate) clean_start: bool,
    pub(crate) keep_alive_seconds: u16,
    pub(crate) session_expiry_seconds: u32,
    pub(crate) receive_max: u16,
    pub(crate) packet_bytes_max: u32,
    pub(crate) wants_problem_information: bool,
    pub(crate) will: Option<TopicMessage>,
    pub(crate) will_delay_seconds: u32,
}

/// A later packet of a client.
#[derive(Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "they have the names of the standard")]
pub enum Packet {
    /// With QoS 0, its id is 0.
    Publish {
        id: PacketId,
        alias: Option<u16>,
        message: TopicMessage,
    },
    PubAck {
        id: PacketId,
        code: u8,
    },
    PubRec {
        id: PacketId,
        code: u8,
    },
    PubRel {
        id: PacketId,
    },
    PubComp {
        id: PacketId,
    },
    Subscribe {
        id: PacketId,
        filters: Vec<WantedFilter>,
    },
    Unsubscribe {
        id: PacketId,
        filters: Vec<String>,
    },
    PingReq,
    Disconnect {
        code: u8,
        session_expiry_seconds: Option<u32>,
    },
}

/// One entry of a SUBSCRIBE.
#[derive(Debug, PartialEq, Eq)]
pub struct WantedFilter {
    pub(crate) text: String,
    pub(crate) options: SubscriptionOptions,
    pub(crate) send_retained: SendRetained,
}

/// The standard's Retain Handling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SendRetained {
    Always,
    IfNew,
    Never,
}

/// Reason codes from this one on are failures.
pub(crate) const FIRST_FAILURE_CODE: u8 = 0x80;

pub(crate) const PINGRESP: &[u8] = &[first_byte::PINGRESP, 0];

/// The first byte of each packet, with the flags that the standard fixes.
mod first_byte {
    pub(super) const CONNECT: u8 = 0x10;
    pub(super) const CONNACK: u8 = 0x20;
    pub(super) const PUBLISH: u8 = 0x30;
    pub(super) const PUBACK: u8 = 0x40;
    pub(super) const PUBREC: u8 = 0x50;
    pub(super) const PUBREL: u8 = 0x62;
    pub(super) const PUBCOMP: u8 = 0x70;
    pub(super) const SUBSCRIBE: u8 = 0x82;
    pub(super) const SUBACK: u8 = 0x90;
    pub(super) const UNSUBSCRIBE: u8 = 0xA2;
    pub(super) const UNSUBACK: u8 = 0xB0;
    pub(super) const PINGREQ: u8 = 0xC0;
    pub(super) const PINGRESP: u8 = 0xD0;
    pub(super) const DISCONNECT: u8 = 0xE0;
    pub(super) const AUTH: u8 = 0xF0;

    /// The flags of PUBLISH. The two bits between them are the QoS.
    pub(super) const DUP: u8 = 0x08;
    pub(super) const RETAIN: u8 = 0x01;
}

/// The identifiers of properties.
mod property {
    pub(super) const PAYLOAD_FORMAT: u8 = 0x01;
    pub(super) const MESSAGE_EXPIRY: u8 = 0x02;
    pub(super) const CONTENT_TYPE: u8 = 0x03;
    pub(super) const RESPONSE_TOPIC: u8 = 0x08;
    pub(super) const CORRELATION_DATA: u8 = 0x09;
    pub(super) const SUBSCRIPTION_ID: u8 = 0x0B;
    pub(super) const SESSION_EXPIRY: u8 = 0x11;
    pub(super) const ASSIGNED_CLIENT_ID: u8 = 0x12;
    pub(super) const AUTHENTICATION_METHOD: u8 = 0x15;
    pub(super) const AUTHENTICATION_DATA: u8 = 0x16;
    pub(super) const REQUEST_PROBLEM_INFORMATION: u8 = 0x17;
    pub(super) const WILL_DELAY: u8 = 0x18;
    pub(super) const REQUEST_RESPONSE_INFORMATION: u8 = 0x19;
    pub(super) const REASON_STRING: u8 = 0x1F;
    pub(super) const RECEIVE_MAXIMUM: u8 = 0x21;
    pub(super) const TOPIC_ALIAS_MAXIMUM: u8 = 0x22;
    pub(super) const TOPIC_ALIAS: u8 = 0x23;
    pub(super) const USER: u8 = 0x26;
    pub(super) const MAXIMUM_PACKET_SIZE: u8 = 0x27;
}
