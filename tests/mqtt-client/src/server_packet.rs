//! Decodes the packets that a server sends. Their properties are skipped.

use std::fmt;

use crate::message::{Ack, AckKind, Message, Publish, Qos};

const LENGTH_BYTES_MAX: usize = 4;

/// The server has sent something that MQTT forbids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProtocolError(pub(crate) String);

impl fmt::Display for ProtocolError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the server broke the MQTT protocol: {}", self.0)
    }
}

impl std::error::Error for ProtocolError {}

/// A packet from a server to a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerPacket {
    /// CONNACK.
    ConnAck {
        /// Whether the server has resumed a session.
        session_present: bool,
        /// The reason code.
        reason: u8,
    },
    /// PUBLISH.
    Publish(Publish),
    /// PUBACK, PUBREC, PUBREL or PUBCOMP.
    Ack(Ack),
    /// SUBACK for one filter.
    SubAck {
        /// The packet id of the SUBSCRIBE.
        packet_id: u16,
        /// The granted QoS, or an error from 0x80 on.
        reason: u8,
    },
    /// PINGRESP.
    PingResp,
    /// DISCONNECT.
    Disconnect {
        /// The reason code.
        reason: u8,
    },
}

impl ServerPacket {
    /// Removes the first packet from `input`. Returns `None` while that packet is incomplete.
    ///
    /// # Errors
    /// If the packet is malformed.
    pub fn take_from(input: &mut Vec<u8>) -> Result<Option<Self>, ProtocolError> {
        let mut fields = Fields(input);
        let Some(first_byte) = fields.byte() else { return Ok(None) };
        let Some(length) = fields.length() else {
            let is_too_long = input.len() > LENGTH_BYTES_MAX;
            return if is_too_long { Err(ProtocolError("a length has more than four bytes".into())) } else { Ok(None) };
        };
        let Some(body) = fields.bytes(length) else { return Ok(None) };
        let packet = Self::decode(first_byte, Fields(body))
            .ok_or_else(|| ProtocolError(format!("the packet {first_byte:#04x} is malformed: {body:02x?}")))?;
        let consumed = input.len() - fields.0.len();
        input.drain(..consumed);
        Ok(Some(packet))
    }

    fn decode(first_byte: u8, mut body: Fields<'_>) -> Option<Self> {
        Some(match first_byte {
            0x20 => Self::ConnAck { session_present: body.byte()? == 1, reason: body.byte()? },
            0x30..=0x3F => Self::Publish(body.publish(first_byte)?),
            0x40 => Self::Ack(body.ack(AckKind::PubAck)?),
            0x50 => Self::Ack(body.ack(AckKind::PubRec)?),
            0x62 => Self::Ack(body.ack(AckKind::PubRel)?),
            0x70 => Self::Ack(body.ack(AckKind::PubComp)?),
            0x90 => {
                let packet_id = body.two_byte_integer()?;
                body.skip_properties()?;
                Self::SubAck { packet_id, reason: body.byte()? }
            }
            0xD0 => Self::PingResp,
            0xE0 => Self::Disconnect { reason: body.byte().unwrap_or(0) },
            _ => return None,
        })
    }
}

/// The bytes that are not decoded yet.
struct Fields<'a>(&'a [u8]);

impl<'a> Fields<'a> {
    fn bytes(&mut self, count: usize) -> Option<&'a [u8]> {
        self.0.split_off(..count)
    }

    fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    fn two_byte_integer(&mut self) -> Option<u16> {
        Some(u16::from_be_bytes([self.byte()?, self.byte()?]))
    }

    fn length(&mut self) -> Option<usize> {
        let mut length = 0;
        for index in 0..LENGTH_BYTES_MAX {
            let byte = self.byte()?;
            length |= usize::from(byte & 0x7F) << (7 * index);
            if byte < 0x80 {
                return Some(length);
            }
        }
        None
    }

    fn skip_properties(&mut self) -> Option<()> {
        let length = self.length()?;
        self.bytes(length).map(drop)
    }

    fn ack(&mut self, kind: AckKind) -> Option<Ack> {
        Some(Ack { kind, packet_id: self.two_byte_integer()?, reason: self.byte().unwrap_or(0) })
    }

    fn publish(&mut self, flags: u8) -> Option<Publish> {
        let qos = *[Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce].get(usize::from(flags >> 1 & 0x03))?;
        let topic_length = self.two_byte_integer()?;
        let topic = str::from_utf8(self.bytes(topic_length.into())?).ok()?;
        let packet_id = if qos == Qos::AtMostOnce { 0 } else { self.two_byte_integer()? };
        self.skip_properties()?;
        let message = Message { retain: flags & 0x01 != 0, ..Message::new(topic, self.0, qos) };
        Some(Publish { message, packet_id, duplicate: flags & 0x08 != 0 })
    }
}
