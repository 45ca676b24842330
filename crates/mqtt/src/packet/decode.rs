//! Reads the packets of clients. It allocates only for bytes that have arrived.

use bytes::Bytes;
use liftbridge_mqtt_state::{Qos, SubscriptionOptions, TopicMessage};

use super::fields::{AllProperties, Fields, Place};
use super::{Connect, Packet, SendRetained, Version, WantedFilter, first_byte};
use crate::refusal::{Reason, Refusal};

/// The most filters of one packet. No session can have more.
const FILTERS_MAX: usize = 50_000;

/// Mosquitto's bridges add this bit to the protocol level.
const BRIDGE: u8 = 0x80;

/// The flags of CONNECT.
const RESERVED: u8 = 0x01;
const CLEAN_START: u8 = 0x02;
const WILL: u8 = 0x04;
const WILL_QOS: u8 = 0x18;
const WILL_RETAIN: u8 = 0x20;
const PASSWORD: u8 = 0x40;
const USER: u8 = 0x80;

/// The options of a subscription.
const MAXIMUM_QOS: u8 = 0x03;
const NO_LOCAL: u8 = 0x04;
const RETAIN_AS_PUBLISHED: u8 = 0x08;

/// The size of the packet with which these bytes begin. `None` if they do not tell yet.
///
/// # Errors
/// When its length is malformed.
pub fn packet_bytes(bytes: &[u8]) -> Result<Option<usize>, Refusal> {
    let mut fields = Fields(bytes.get(1..).unwrap_or_default());
    Ok(fields.begun_number()?.map(|body_bytes| bytes.len() - fields.0.len() + body_bytes as usize))
}

/// Whether a packet means the same if it is handled before the client's earlier messages.
pub(crate) fn may_overtake(packet: &[u8]) -> bool {
    matches!(packet, [first_byte::PINGREQ | first_byte::PUBACK | first_byte::PUBREC | first_byte::PUBCOMP, ..])
}

/// The version of a CONNECT. A refusal of its later fields is written in that version.
///
/// # Errors
/// When this is no CONNECT of a known version.
pub fn version_of(packet: &[u8]) -> Result<Version, Refusal> {
    protocol_level(&mut Fields(packet)).map(|level| level.version)
}

struct ProtocolLevel {
    version: Version,
    is_bridge: bool,
}

fn protocol_level(fields: &mut Fields<'_>) -> Result<ProtocolLevel, Refusal> {
    let not_mqtt = || Reason::ProtocolError.because("the first packet is no CONNECT of MQTT");
    if fields.byte()? != first_byte::CONNECT {
        return Err(not_mqtt());
    }
    fields.number()?;
    let name = fields.binary()?;
    let level = fields.byte()?;
    let is_bridge = level & BRIDGE != 0;
    match (name, level & !BRIDGE) {
        (b"MQTT", 4) => Ok(ProtocolLevel { version: Version::V3, is_bridge }),
        (b"MQTT", 5) => Ok(ProtocolLevel { version: Version::V5, is_bridge }),
        (b"MQTT" | b"MQIsdp", _) => Err(Reason::UnsupportedVersion.because("the server speaks MQTT 3.1.1 and 5")),
        _ => Err(not_mqtt()),
    }
}

/// Reads a whole CONNECT.
///
/// # Errors
/// When it breaks a rule of the standard.
pub fn decode_connect(packet: &[u8]) -> Result<Connect, Refusal> {
    let mut fields = Fields(packet);
    let ProtocolLevel { version, is_bridge } = protocol_level(&mut fields)?;
    let flags = fields.byte()?;
    let has = |flag: u8| flags & flag != 0;
    let lacks_user = version == Version::V3 && has(PASSWORD) && !has(USER);
    if has(RESERVED) || lacks_user || has(WILL_QOS | WILL_RETAIN) && !has(WILL) {
        return Err(Reason::Malformed.because("the flags of CONNECT do not fit together"));
    }
    let keep_alive_seconds = fields.two_bytes()?;
    let properties = fields.properties(version, Place::Connect)?;
    let usual_expiry = if version == Version::V3 && !has(CLEAN_START) { u32::MAX } else { 0 };
    let mut connect = Connect {
        client_id: fields.text()?,
        user: None,
        password: None,
        is_bridge,
        clean_start: has(CLEAN_START),
        keep_alive_seconds,
        session_expiry_seconds: properties.session_expiry_seconds.unwrap_or(usual_expiry),
        receive_max: properties.receive_max.unwrap_or(u16::MAX),
        packet_bytes_max: properties.packet_bytes_max.unwrap_or(u32::MAX),
        wants_problem_information: properties.wants_problem_information.unwrap_or(true),
        will: None,
        will_delay_seconds: 0,
    };
    if has(WILL) {
        let properties = fields.properties(version, Place::Will)?;
        connect.will_delay_seconds = properties.will_delay_seconds;
        connect.will = Some(TopicMessage {
            topic: fields.text()?,
            payload: Bytes::copy_from_slice(fields.binary()?),
            qos: qos((flags & WILL_QOS) >> 3)?,
            retain: has(WILL_RETAIN),
            properties: properties.of_message,
        });
    }
    connect.user = has(USER).then(|| fields.text()).transpose()?;
    connect.password = has(PASSWORD).then(|| fields.binary()).transpose()?.map(<[u8]>::to_vec);
    fields.end().map(|()| connect)
}

/// Reads a whole packet after CONNECT.
///
/// # Errors
/// When it breaks a rule of the standard.
pub fn decode(version: Version, packet: &[u8]) -> Result<Packet, Refusal> {
    let mut fields = Fields(packet);
    let first = fields.byte()?;
    fields.number()?;
    let packet = match first {
        _ if first & 0xF0 == first_byte::PUBLISH => return publish(version, first, fields),
        first_byte::PUBACK | first_byte::PUBREC | first_byte::PUBREL | first_byte::PUBCOMP => {
            let id = fields.packet_id()?;
            let code = optional_code(version, &mut fields);
            optional_properties(version, Place::Ack, &mut fields)?;
            match first {
                first_byte::PUBACK => Packet::PubAck { id, code },
                first_byte::PUBREC => Packet::PubRec { id, code },
                first_byte::PUBREL => Packet::PubRel { id },
                _ => Packet::PubComp { id },
            }
        }
        first_byte::SUBSCRIBE => {
            let id = fields.packet_id()?;
            let subscription_id = fields.properties(version, Place::Subscribe)?.subscription_id;
            Packet::Subscribe { id, filters: list(&mut fields, |it| wanted_filter(version, subscription_id, it))? }
        }
        first_byte::UNSUBSCRIBE => {
            let id = fields.packet_id()?;
            fields.properties(version, Place::Unsubscribe)?;
            Packet::Unsubscribe { id, filters: list(&mut fields, Fields::text)? }
        }
        first_byte::PINGREQ => Packet::PingReq,
        first_byte::DISCONNECT => Packet::Disconnect {
            code: optional_code(version, &mut fields),
            session_expiry_seconds: optional_properties(version, Place::Disconnect, &mut fields)?
                .session_expiry_seconds,
        },
        first_byte::CONNECT
        | first_byte::CONNACK
        | first_byte::SUBACK
        | first_byte::UNSUBACK
        | first_byte::PINGRESP
        | first_byte::AUTH => {
            return Err(Reason::ProtocolError.because(format_args!("a connected client cannot send {first:#04x}")));
        }
        _ => return Err(Reason::Malformed.because(format_args!("the server takes no packet {first:#04x}"))),
    };
    fields.end().map(|()| packet)
}

fn publish(version: Version, first: u8, mut fields: Fields<'_>) -> Result<Packet, Refusal> {
    let qos = qos((first >> 1) & 3)?;
    if qos == Qos::AtMostOnce && first & first_byte::DUP != 0 {
        return Err(Reason::Malformed.because("a message with QoS 0 cannot have the flag DUP"));
    }
    let topic = fields.text()?;
    let id = if qos == Qos::AtMostOnce { 0 } else { fields.packet_id()? };
    let AllProperties { of_message: properties, alias, .. } = fields.properties(version, Place::Publish)?;
    let retain = first & first_byte::RETAIN != 0;
    let message = TopicMessage { topic, payload: Bytes::copy_from_slice(fields.0), qos, retain, properties };
    Ok(Packet::Publish { id, alias, message })
}

fn qos(number: u8) -> Result<Qos, Refusal> {
    Qos::new(number).ok_or_else(|| Reason::Malformed.because("there is no QoS 3"))
}

fn optional_code(version: Version, fields: &mut Fields<'_>) -> u8 {
    if version == Version::V5 { fields.0.split_off_first().copied().unwrap_or(0) } else { 0 }
}

fn optional_properties(version: Version, place: Place, fields: &mut Fields<'_>) -> Result<AllProperties, Refusal> {
    if fields.0.is_empty() { Ok(AllProperties::default()) } else { fields.properties(version, place) }
}

fn list<'a, T>(
    fields: &mut Fields<'a>,
    read: impl Fn(&mut Fields<'a>) -> Result<T, Refusal>,
) -> Result<Vec<T>, Refusal> {
    let mut entries = Vec::new();
    while !fields.0.is_empty() {
        if entries.len() == FILTERS_MAX {
            return Err(Reason::TooLarge.because(format_args!("a packet has more than {FILTERS_MAX} topic filters")));
        }
        entries.push(read(fields)?);
    }
    if entries.is_empty() { Err(Reason::ProtocolError.because("the packet has no topic filter")) } else { Ok(entries) }
}

fn wanted_filter(version: Version, id: Option<u32>, fields: &mut Fields<'_>) -> Result<WantedFilter, Refusal> {
    let text = fields.text()?;
    let flags = fields.byte()?;
    let reserved = if version == Version::V5 { 0xC0 } else { !MAXIMUM_QOS };
    let send_retained = match flags >> 4 {
        _ if flags & reserved != 0 => return Err(Reason::Malformed.because("a subscription has a reserved option")),
        0 => SendRetained::Always,
        1 => SendRetained::IfNew,
        2 => SendRetained::Never,
        _ => return Err(Reason::ProtocolError.because("there is no Retain Handling 3")),
    };
    let options = SubscriptionOptions {
        qos: qos(flags & MAXIMUM_QOS)?,
        no_local: flags & NO_LOCAL != 0,
        retain_as_published: flags & RETAIN_AS_PUBLISHED != 0,
        id,
    };
    Ok(WantedFilter { text, options, send_retained })
}
