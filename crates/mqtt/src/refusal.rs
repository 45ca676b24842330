//! The reason code for each failure.

use liftbridge_broker::{ErrorKind, TopicError};
use liftbridge_gate::RefusalKind;
use liftbridge_mqtt_state::{Eviction, InvalidTopic, MqttError};

/// The reason codes of MQTT 5 that the server sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub(crate) enum Reason {
    Malformed = 0x81,
    ProtocolError = 0x82,
    NotAccepted = 0x83,
    UnsupportedVersion = 0x84,
    InvalidClientId = 0x85,
    BadLogin = 0x86,
    NotAuthorized = 0x87,
    /// The one reason for all faults that pass.
    Busy = 0x89,
    ShuttingDown = 0x8B,
    BadAuthenticationMethod = 0x8C,
    KeepAlive = 0x8D,
    TakenOver = 0x8E,
    InvalidFilter = 0x8F,
    InvalidTopic = 0x90,
    UnknownPacketId = 0x92,
    ReceiveMaximum = 0x93,
    InvalidAlias = 0x94,
    TooLarge = 0x95,
    Quota = 0x97,
    Kicked = 0x98,
    InvalidPayload = 0x99,
}

/// Why a packet is refused, or a connection is closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    pub(crate) reason: Reason,
    pub(crate) text: String,
}

impl Reason {
    pub(crate) fn because(self, text: impl ToString) -> Refusal {
        Refusal { reason: self, text: text.to_string() }
    }

    pub(crate) fn label(self) -> &'static str {
        match self {
            Self::Malformed | Self::ProtocolError | Self::UnknownPacketId | Self::InvalidAlias => "protocol",
            Self::UnsupportedVersion => "version",
            Self::NotAccepted | Self::InvalidClientId | Self::InvalidFilter | Self::InvalidTopic => "invalid",
            Self::BadLogin | Self::BadAuthenticationMethod => "login",
            Self::NotAuthorized => "denied",
            Self::Busy => "unavailable",
            Self::ShuttingDown => "stopping",
            Self::KeepAlive => "timeout",
            Self::TakenOver => "taken_over",
            Self::TooLarge => "too_large",
            Self::ReceiveMaximum | Self::Quota => "limit",
            Self::Kicked => "kicked",
            Self::InvalidPayload => "payload",
        }
    }
}

impl Refusal {
    /// Whether the same packet can succeed on a later connection. Then the client must not get an error for it.
    pub(crate) fn is_transient(&self) -> bool {
        matches!(self.reason, Reason::Busy | Reason::BadLogin)
    }
}

impl From<liftbridge_gate::Refusal> for Refusal {
    fn from(refusal: liftbridge_gate::Refusal) -> Self {
        use liftbridge_gate::Refusal::{Full, NoCredentials, TooMany};
        match (&refusal, refusal.kind()) {
            (NoCredentials, _) => Reason::NotAuthorized.because("this needs a login"),
            (TooMany { .. } | Full(_), _) => Reason::Quota.because(refusal),
            (_, RefusalKind::Unauthenticated) => Reason::BadLogin.because(refusal),
            (_, RefusalKind::Denied) => Reason::NotAuthorized.because(refusal),
            (_, RefusalKind::Unavailable) => Reason::Busy.because(refusal),
        }
    }
}

impl From<TopicError> for Refusal {
    fn from(error: TopicError) -> Self {
        let reason = match error.kind() {
            ErrorKind::BadMessage => Reason::InvalidPayload,
            ErrorKind::Full => Reason::Quota,
            ErrorKind::Denied => Reason::NotAuthorized,
            ErrorKind::TooLarge | ErrorKind::WrongState => Reason::NotAccepted,
            // This includes a stream that is read-only or was just deleted. In doubt, the client keeps its message.
            _ => Reason::Busy,
        };
        reason.because(error)
    }
}

impl From<MqttError> for Refusal {
    fn from(error: MqttError) -> Self {
        TopicError::from(error).into()
    }
}

impl From<InvalidTopic> for Refusal {
    fn from(error: InvalidTopic) -> Self {
        if error == InvalidTopic::TooLong { Reason::InvalidTopic } else { Reason::ProtocolError }.because(error)
    }
}

impl From<Eviction> for Refusal {
    fn from(eviction: Eviction) -> Self {
        match eviction {
            Eviction::TakenOver => Reason::TakenOver.because("another client has connected with this client id"),
            Eviction::Kicked => Reason::Kicked.because("an operator has ended the session"),
            Eviction::CutOff => Reason::Busy.because("this server has lost contact with its cluster: connect again"),
        }
    }
}
