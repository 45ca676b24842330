//! Writes the packets of the server.

use bytes::BufMut;
use liftbridge_mqtt_state::{DeliveryTerms, PacketId, Properties, Qos, TopicMessage, is_valid_text};

use super::{FIRST_FAILURE_CODE, Version, first_byte, property};
use crate::refusal::{Reason, Refusal};

/// The code of CONNACK for what is [`Reason::Busy`] later.
const SERVER_UNAVAILABLE: u8 = 0x88;
const NO_SUBSCRIPTION_EXISTED: u8 = 0x11;
/// More than a packet needs besides its reason string and its list of codes.
const REASON_OVERHEAD_BYTES: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Ack {
    Acknowledged = first_byte::PUBACK,
    Received = first_byte::PUBREC,
    Released = first_byte::PUBREL,
    Completed = first_byte::PUBCOMP,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Attempt {
    First,
    Repeated,
}

/// What a CONNACK tells a client that is let in.
#[derive(Debug)]
pub(crate) struct Accepted<'a> {
    pub(crate) is_session_present: bool,
    pub(crate) assigned_client_id: Option<&'a str>,
    /// Only if it is not what the client has asked for.
    pub(crate) session_expiry_seconds: Option<u32>,
    pub(crate) receive_max: u16,
    pub(crate) alias_max: u16,
    pub(crate) packet_bytes_max: u32,
}

/// A PUBLISH.
#[derive(Debug)]
pub(crate) struct Outgoing<'a> {
    pub(crate) message: &'a TopicMessage,
    pub(crate) terms: &'a DeliveryTerms,
    pub(crate) id: PacketId,
    pub(crate) attempt: Attempt,
    pub(crate) seconds_left: Option<u32>,
}

/// The packets for one client.
#[derive(Clone, Debug)]
pub(crate) struct Encoder {
    pub(crate) bytes: Vec<u8>,
    pub(crate) version: Version,
    pub(crate) packet_bytes_max: usize,
    pub(crate) wants_problem_information: bool,
}

impl Encoder {
    pub(crate) fn new(version: Version) -> Self {
        Self { bytes: Vec::new(), version, packet_bytes_max: usize::MAX, wants_problem_information: true }
    }

    pub(crate) fn accept(&mut self, accepted: &Accepted<'_>) {
        let mut list = PropertyList::default();
        list.fixed(property::SESSION_EXPIRY, accepted.session_expiry_seconds.map(u32::to_be_bytes));
        list.binary(property::ASSIGNED_CLIENT_ID, accepted.assigned_client_id);
        list.fixed(property::RECEIVE_MAXIMUM, Some(accepted.receive_max.to_be_bytes()));
        list.fixed(property::TOPIC_ALIAS_MAXIMUM, Some(accepted.alias_max.to_be_bytes()));
        list.fixed(property::MAXIMUM_PACKET_SIZE, Some(accepted.packet_bytes_max.to_be_bytes()));
        self.packet(first_byte::CONNACK, &[&[accepted.is_session_present.into(), 0]], Some(list), &[]);
    }

    pub(crate) fn refuse_connect(&mut self, refusal: &Refusal) {
        let code = match (self.version, refusal.reason) {
            (Version::V5, Reason::Busy) => SERVER_UNAVAILABLE,
            (Version::V5, reason) => reason as u8,
            (Version::V3, Reason::UnsupportedVersion) => 1,
            (Version::V3, Reason::InvalidClientId) => 2,
            (Version::V3, Reason::Busy | Reason::Quota | Reason::NotAccepted) => 3,
            (Version::V3, Reason::BadLogin) => 4,
            (Version::V3, Reason::NotAuthorized | Reason::InvalidPayload) => 5,
            (Version::V3, _) => return,
        };
        self.packet(first_byte::CONNACK, &[&[0, code]], Some(self.reason_string(Some(refusal), 0)), &[]);
    }

    /// A server of 3.1.1 just closes the connection.
    pub(crate) fn disconnect(&mut self, refusal: &Refusal) {
        let reason = if refusal.reason == Reason::BadLogin { Reason::NotAuthorized } else { refusal.reason };
        if self.version == Version::V5 {
            self.packet(first_byte::DISCONNECT, &[&[reason as u8]], Some(self.reason_string(Some(refusal), 0)), &[]);
        }
    }

    pub(crate) fn ack(&mut self, kind: Ack, id: PacketId, refusal: Option<&Refusal>) {
        let Some(refusal) = refusal.filter(|_| self.version == Version::V5) else {
            return self.packet(kind as u8, &[&id.to_be_bytes()], None, &[]);
        };
        let list = self.reason_string(self.wants_problem_information.then_some(refusal), 0);
        self.packet(kind as u8, &[&id.to_be_bytes(), &[refusal.reason as u8]], Some(list), &[]);
    }

    pub(crate) fn suback(&mut self, id: PacketId, results: &[Result<Qos, Refusal>]) {
        let codes = Vec::from_iter(results.iter().map(|result| match result {
            Ok(qos) => *qos as u8,
            Err(refusal) if self.version == Version::V5 => refusal.reason as u8,
            Err(_) => FIRST_FAILURE_CODE,
        }));
        let first = results.iter().find_map(|result| result.as_ref().err()).filter(|_| self.wants_problem_information);
        self.packet(first_byte::SUBACK, &[&id.to_be_bytes()], Some(self.reason_string(first, codes.len())), &codes);
    }

    pub(crate) fn unsuback(&mut self, id: PacketId, existed: &[bool]) {
        let codes = existed.iter().map(|existed| if *existed { 0 } else { NO_SUBSCRIPTION_EXISTED });
        let codes = if self.version == Version::V5 { codes.collect() } else { Vec::new() };
        self.packet(first_byte::UNSUBACK, &[&id.to_be_bytes()], Some(PropertyList::default()), &codes);
    }

    /// Returns `false`, and writes nothing, if the client takes no packet of that size.
    pub(crate) fn publish(&mut self, outgoing: &Outgoing<'_>) -> bool {
        let Outgoing { message, terms, id, attempt, .. } = *outgoing;
        let dup = if attempt == Attempt::Repeated { first_byte::DUP } else { 0 };
        let first = first_byte::PUBLISH | dup | ((terms.qos as u8) << 1) | u8::from(terms.retain);
        let id: &[u8] = if terms.qos == Qos::AtMostOnce { &[] } else { &id.to_be_bytes() };
        let topic = message.topic.as_bytes();
        let list = (self.version == Version::V5).then(|| PropertyList::of(outgoing));
        let start = self.bytes.len();
        self.packet(first, &[&length_of(topic), topic, id], list, &message.payload);
        let fits = self.bytes.len() - start <= self.packet_bytes_max;
        if !fits {
            self.bytes.truncate(start);
        }
        fits
    }

    /// Empty if the text would make the packet too large for the client.
    fn reason_string(&self, refusal: Option<&Refusal>, code_count: usize) -> PropertyList {
        let fits = |text: &&String| text.len() + code_count + REASON_OVERHEAD_BYTES <= self.packet_bytes_max;
        let mut list = PropertyList::default();
        list.binary(property::REASON_STRING, refusal.map(|it| &it.text).filter(fits).filter(|it| is_valid_text(it)));
        list
    }

    fn packet(&mut self, first: u8, fields: &[&[u8]], properties: Option<PropertyList>, payload: &[u8]) {
        let properties = properties.filter(|_| self.version == Version::V5).map(|list| list.0);
        let property_bytes = properties.as_ref().map_or(0, |list| number(list.len()).count() + list.len());
        let field_bytes: usize = fields.iter().map(|field| field.len()).sum();
        self.bytes.push(first);
        self.bytes.extend(number(field_bytes + property_bytes + payload.len()));
        fields.iter().for_each(|field| self.bytes.put_slice(field));
        if let Some(list) = properties {
            self.bytes.extend(number(list.len()));
            self.bytes.put_slice(&list);
        }
        self.bytes.put_slice(payload);
    }
}

#[derive(Default)]
struct PropertyList(Vec<u8>);

impl PropertyList {
    fn of(Outgoing { message, terms, seconds_left, .. }: &Outgoing<'_>) -> Self {
        let Properties { payload_format, content_type, response_topic, correlation_data, user, .. } =
            &message.properties;
        let mut list = Self::default();
        list.fixed(property::PAYLOAD_FORMAT, payload_format.map(u8::to_be_bytes));
        list.fixed(property::MESSAGE_EXPIRY, seconds_left.map(u32::to_be_bytes));
        list.binary(property::CONTENT_TYPE, content_type.as_ref());
        list.binary(property::RESPONSE_TOPIC, response_topic.as_ref());
        list.binary(property::CORRELATION_DATA, correlation_data.as_ref());
        for (name, value) in user {
            list.binary(property::USER, Some(name));
            list.with_length(value.as_bytes());
        }
        for id in &terms.subscription_ids {
            list.0.push(property::SUBSCRIPTION_ID);
            list.0.extend(number(*id as usize));
        }
        list
    }

    fn fixed<const N: usize>(&mut self, id: u8, value: Option<[u8; N]>) {
        if let Some(value) = value {
            self.0.push(id);
            self.0.extend(value);
        }
    }

    fn binary(&mut self, id: u8, value: Option<impl AsRef<[u8]>>) {
        if let Some(value) = value {
            self.0.push(id);
            self.with_length(value.as_ref());
        }
    }

    fn with_length(&mut self, value: &[u8]) {
        self.0.extend(length_of(value));
        self.0.put_slice(value);
    }
}

/// Longer values are left out where a message is read from its stream.
fn length_of(value: &[u8]) -> [u8; 2] {
    u16::try_from(value.len()).unwrap_or(u16::MAX).to_be_bytes()
}

/// The bytes of a variable byte integer.
fn number(value: usize) -> impl Iterator<Item = u8> {
    let rests = std::iter::successors(Some(value), |rest| (*rest >= 0x80).then_some(rest >> 7));
    rests.map(|rest| rest.to_le_bytes()[0] | if rest >= 0x80 { 0x80 } else { 0 })
}
