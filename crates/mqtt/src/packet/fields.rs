//! Reads the fields and the properties of a packet that has arrived completely.

use liftbridge_mqtt_state::{PacketId, Properties, is_valid_text};
use liftbridge_types::HEADER_COUNT_MAX;

use super::{Version, property};
use crate::refusal::{Reason, Refusal};

/// The packets that have different properties.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    Connect,
    Will,
    Publish,
    Ack,
    Subscribe,
    Unsubscribe,
    Disconnect,
}

/// The properties of any packet.
#[derive(Default)]
pub(super) struct AllProperties {
    pub(super) of_message: Properties,
    pub(super) subscription_id: Option<u32>,
    pub(super) session_expiry_seconds: Option<u32>,
    pub(super) wants_problem_information: Option<bool>,
    pub(super) will_delay_seconds: u32,
    pub(super) receive_max: Option<u16>,
    pub(super) alias: Option<u16>,
    pub(super) packet_bytes_max: Option<u32>,
}

/// The bytes that are not read yet.
pub(super) struct Fields<'a>(pub(super) &'a [u8]);

fn too_short() -> Refusal {
    Reason::Malformed.because("a field goes beyond the end of its packet")
}

fn not_zero<T: Default + PartialEq>(value: T, name: &str) -> Result<T, Refusal> {
    if value == T::default() {
        Err(Reason::ProtocolError.because(format_args!("{name} cannot be 0")))
    } else {
        Ok(value)
    }
}

impl<'a> Fields<'a> {
    fn array<const N: usize>(&mut self) -> Result<[u8; N], Refusal> {
        self.take(N)?.try_into().map_err(|_| too_short())
    }

    fn take(&mut self, count: usize) -> Result<&'a [u8], Refusal> {
        self.0.split_off(..count).ok_or_else(too_short)
    }

    pub(super) fn byte(&mut self) -> Result<u8, Refusal> {
        self.array().map(u8::from_be_bytes)
    }

    pub(super) fn two_bytes(&mut self) -> Result<u16, Refusal> {
        self.array().map(u16::from_be_bytes)
    }

    fn four_bytes(&mut self) -> Result<u32, Refusal> {
        self.array().map(u32::from_be_bytes)
    }

    fn switch(&mut self) -> Result<bool, Refusal> {
        match self.byte()? {
            value @ (0 | 1) => Ok(value == 1),
            _ => Err(Reason::ProtocolError.because("a property that takes 0 or 1 has another value")),
        }
    }

    pub(super) fn packet_id(&mut self) -> Result<PacketId, Refusal> {
        not_zero(self.two_bytes()?, "a packet id")
    }

    /// A variable byte integer. `None` if the bytes end before it does.
    pub(super) fn begun_number(&mut self) -> Result<Option<u32>, Refusal> {
        let mut number = 0;
        for shift in [0, 7, 14, 21] {
            let Some(&byte) = self.0.split_off_first() else { return Ok(None) };
            number |= u32::from(byte & 0x7F) << shift;
            match byte {
                0 if shift > 0 => break,
                ..0x80 => return Ok(Some(number)),
                _ => {}
            }
        }
        Err(Reason::Malformed.because("a variable byte integer has too many bytes"))
    }

    pub(super) fn number(&mut self) -> Result<u32, Refusal> {
        self.begun_number()?.ok_or_else(too_short)
    }

    pub(super) fn binary(&mut self) -> Result<&'a [u8], Refusal> {
        let count = self.two_bytes()?;
        self.take(count.into())
    }

    pub(super) fn text(&mut self) -> Result<String, Refusal> {
        let text = str::from_utf8(self.binary()?).ok().filter(|text| is_valid_text(text)).map(str::to_owned);
        text.ok_or_else(|| Reason::Malformed.because("a string is not UTF-8, or has a control character"))
    }

    pub(super) fn end(self) -> Result<(), Refusal> {
        if self.0.is_empty() {
            Ok(())
        } else {
            Err(Reason::Malformed.because("a packet has bytes after its last field"))
        }
    }

    pub(super) fn properties(&mut self, version: Version, place: Place) -> Result<AllProperties, Refusal> {
        let mut all = AllProperties::default();
        let count = if version == Version::V5 { self.number()? } else { 0 };
        let mut fields = Fields(self.take(count as usize)?);
        let mut seen = 0_u64;
        while let Some(&id) = fields.0.split_off_first() {
            // This refuses an unknown id, and all known ones are below 64.
            fields.property(id, place, &mut all)?;
            if id != property::USER && seen & (1 << id) != 0 {
                return Err(Reason::ProtocolError.because(format_args!("the property {id:#04x} is there twice")));
            }
            seen |= 1 << id;
        }
        Ok(all)
    }

    fn property(&mut self, id: u8, place: Place, all: &mut AllProperties) -> Result<(), Refusal> {
        use Place::{Ack, Connect, Disconnect, Publish, Subscribe, Will};
        let message = &mut all.of_message;
        match (id, place) {
            (property::USER, _) if message.user.len() >= HEADER_COUNT_MAX => {
                return Err(Reason::TooLarge.because(format_args!("there are over {HEADER_COUNT_MAX} user properties")));
            }
            (property::USER, _) => message.user.push((self.text()?, self.text()?)),
            (property::PAYLOAD_FORMAT, Publish | Will) => message.payload_format = Some(self.switch()?.into()),
            (property::MESSAGE_EXPIRY, Publish | Will) => message.expiry_seconds = Some(self.four_bytes()?),
            (property::CONTENT_TYPE, Publish | Will) => message.content_type = Some(self.text()?),
            (property::CORRELATION_DATA, Publish | Will) => message.correlation_data = Some(self.binary()?.to_vec()),
            (property::RESPONSE_TOPIC, Publish | Will) => {
                if message.response_topic.insert(self.text()?).contains(['+', '#']) {
                    return Err(Reason::ProtocolError.because("a response topic cannot have `+` or `#`"));
                }
            }
            (property::TOPIC_ALIAS, Publish) => all.alias = Some(self.two_bytes()?),
            (property::WILL_DELAY, Will) => all.will_delay_seconds = self.four_bytes()?,
            (property::SUBSCRIPTION_ID, Subscribe) => {
                all.subscription_id = Some(not_zero(self.number()?, "a subscription id")?)
            }
            (property::SUBSCRIPTION_ID, Publish) => {
                return Err(Reason::ProtocolError.because("only the server sends subscription ids with a message"));
            }
            (property::SESSION_EXPIRY, Connect | Disconnect) => all.session_expiry_seconds = Some(self.four_bytes()?),
            (property::RECEIVE_MAXIMUM, Connect) => {
                all.receive_max = Some(not_zero(self.two_bytes()?, "Receive Maximum")?)
            }
            (property::MAXIMUM_PACKET_SIZE, Connect) => {
                all.packet_bytes_max = Some(not_zero(self.four_bytes()?, "Maximum Packet Size")?);
            }
            (property::REQUEST_PROBLEM_INFORMATION, Connect) => all.wants_problem_information = Some(self.switch()?),
            (property::AUTHENTICATION_METHOD | property::AUTHENTICATION_DATA, Connect) => {
                return Err(Reason::BadAuthenticationMethod.because("log in with a password, a token or a certificate"));
            }
            // The standard leaves it to the server whether it uses these.
            (property::REQUEST_RESPONSE_INFORMATION, Connect) => _ = self.switch()?,
            (property::TOPIC_ALIAS_MAXIMUM, Connect) => _ = self.two_bytes()?,
            (property::REASON_STRING, Ack | Disconnect) => _ = self.binary()?,
            _ => return Err(Reason::Malformed.because(format_args!("this packet cannot have the property {id:#04x}"))),
        }
        Ok(())
    }
}
