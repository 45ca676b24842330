//! Encodes the packets that a client sends.

use crate::message::{Ack, Message, Publish, Qos};

const PROTOCOL_VERSION: u8 = 5;
const SESSION_EXPIRY_INTERVAL: u8 = 0x11;
const RECEIVE_MAXIMUM: u8 = 0x21;
const NO_PROPERTIES: u8 = 0;

/// A CONNECT packet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Connect {
    /// The client id.
    pub client_id: String,
    /// Whether the server must discard an earlier session.
    pub clean_start: bool,
    /// The keep-alive. 0 turns it off.
    pub keep_alive_seconds: u16,
    /// For how long the session outlives the connection.
    pub session_expiry_seconds: u32,
    /// How many unacknowledged messages the client takes.
    pub receive_maximum: Option<u16>,
    /// The will. It has no delay.
    pub will: Option<Message>,
    /// The user name.
    pub user: Option<String>,
    /// The password or token.
    pub password: Option<String>,
}

/// A packet from a client to a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientPacket {
    /// CONNECT.
    Connect(Connect),
    /// PUBLISH.
    Publish(Publish),
    /// PUBACK, PUBREC, PUBREL or PUBCOMP.
    Ack(Ack),
    /// SUBSCRIBE with one filter and the default options.
    Subscribe {
        /// The packet id.
        packet_id: u16,
        /// The topic filter.
        filter: String,
        /// The highest QoS that the client wants.
        qos: Qos,
    },
    /// PINGREQ.
    PingReq,
    /// A normal DISCONNECT, which discards the will.
    Disconnect,
}

impl ClientPacket {
    /// The bytes of the packet.
    ///
    /// # Panics
    /// If a string or the payload of a will has more than 65,535 bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        let first_byte = match self {
            Self::Connect(connect) => {
                put_connect(&mut body, connect);
                0x10
            }
            Self::Publish(Publish { message, packet_id, duplicate }) => {
                put_field(&mut body, message.topic.as_bytes());
                if message.qos != Qos::AtMostOnce {
                    body.extend(packet_id.to_be_bytes());
                }
                body.push(NO_PROPERTIES);
                body.extend(&message.payload);
                0x30 | u8::from(*duplicate) << 3 | (message.qos as u8) << 1 | u8::from(message.retain)
            }
            Self::Ack(ack) => {
                body.extend(ack.packet_id.to_be_bytes());
                body.push(ack.reason);
                ack.kind as u8
            }
            Self::Subscribe { packet_id, filter, qos } => {
                body.extend(packet_id.to_be_bytes());
                body.push(NO_PROPERTIES);
                put_field(&mut body, filter.as_bytes());
                body.push(*qos as u8);
                0x82
            }
            Self::PingReq => 0xC0,
            Self::Disconnect => 0xE0,
        };
        let mut packet = vec![first_byte];
        put_section(&mut packet, &body);
        packet
    }
}

fn put_connect(body: &mut Vec<u8>, connect: &Connect) {
    let login_flags = u8::from(connect.user.is_some()) << 7 | u8::from(connect.password.is_some()) << 6;
    let will_flags = connect.will.as_ref().map_or(0, |will| u8::from(will.retain) << 5 | (will.qos as u8) << 3 | 0x04);
    put_field(body, b"MQTT");
    body.extend([PROTOCOL_VERSION, login_flags | will_flags | u8::from(connect.clean_start) << 1]);
    body.extend(connect.keep_alive_seconds.to_be_bytes());

    let mut properties = vec![SESSION_EXPIRY_INTERVAL];
    properties.extend(connect.session_expiry_seconds.to_be_bytes());
    if let Some(maximum) = connect.receive_maximum {
        properties.push(RECEIVE_MAXIMUM);
        properties.extend(maximum.to_be_bytes());
    }
    put_section(body, &properties);

    put_field(body, connect.client_id.as_bytes());
    if let Some(will) = &connect.will {
        body.push(NO_PROPERTIES);
        put_field(body, will.topic.as_bytes());
        put_field(body, &will.payload);
    }
    for text in connect.user.iter().chain(&connect.password) {
        put_field(body, text.as_bytes());
    }
}

/// Appends `bytes` after their length in two bytes.
fn put_field(output: &mut Vec<u8>, bytes: &[u8]) {
    output.extend(u16::try_from(bytes.len()).expect("a field has at most 65,535 bytes").to_be_bytes());
    output.extend(bytes);
}

/// Appends `bytes` after their length as a Variable Byte Integer.
fn put_section(output: &mut Vec<u8>, bytes: &[u8]) {
    let mut length = bytes.len();
    while length >= 0x80 {
        output.push(length.to_le_bytes()[0] | 0x80);
        length >>= 7;
    }
    output.push(length.to_le_bytes()[0]);
    output.extend(bytes);
}
