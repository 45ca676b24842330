//! The errors for operations that the server refuses. The texts are those of nats-server, and there is no text
//! where nats-server sends none. Clients compare some of them, and many clients never connect again after an
//! unknown error.

use liftbridge_auth::InvalidToken;
use liftbridge_gate::RefusalKind;
use thiserror::Error;

use crate::endpoint::operation::Malformed;

/// Why the server refuses an operation or a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub(crate) enum Refusal {
    #[error("Unknown Protocol Operation")]
    UnknownOperation,
    #[error("maximum control line exceeded")]
    LineTooLong,
    #[error("Maximum Payload Violation")]
    PayloadTooLarge,
    #[error("Authorization Violation")]
    Unauthorized,
    /// Only the token's issuer can help, so the client gets the reason. Clients know the error by its first words.
    #[error("Authorization Violation: {0}")]
    UnusableToken(InvalidToken),
    #[error("Authentication Timeout")]
    AuthorizationTimeout,
    #[error("invalid client protocol")]
    Protocol,
    #[error("no responders requires headers support")]
    NoRespondersWithoutHeaders,
    #[error("the operation's arguments are invalid")]
    Arguments,
    #[error("the options of CONNECT are no JSON")]
    Options,
    #[error("the client has not said that it understands headers")]
    HeadersNotSupported,
    #[error("Stale Connection")]
    Stale,
    #[error("the client takes too long for a message, or has no room for it")]
    MessageTimeout,
    #[error("maximum connections exceeded")]
    TooManyConnections,
    #[error("maximum subscriptions exceeded")]
    TooManySubscriptions,
    #[error("Invalid Subject")]
    InvalidSubject,
    #[error("Invalid Publish Subject")]
    InvalidPublishSubject,
}

impl Refusal {
    /// Whether the client may stay connected.
    pub(crate) fn is_forgiven(self) -> bool {
        match self {
            Self::TooManySubscriptions | Self::InvalidSubject | Self::InvalidPublishSubject => true,
            Self::UnknownOperation
            | Self::LineTooLong
            | Self::PayloadTooLarge
            | Self::Unauthorized
            | Self::UnusableToken(_)
            | Self::AuthorizationTimeout
            | Self::Protocol
            | Self::NoRespondersWithoutHeaders
            | Self::Arguments
            | Self::Options
            | Self::HeadersNotSupported
            | Self::Stale
            | Self::MessageTimeout
            | Self::TooManyConnections => false,
        }
    }

    /// The error line. It is empty where nats-server only closes the connection, after which clients reconnect.
    pub(crate) fn line(self) -> String {
        match self {
            Self::Arguments | Self::Options | Self::HeadersNotSupported | Self::MessageTimeout => String::new(),
            Self::UnknownOperation
            | Self::LineTooLong
            | Self::PayloadTooLarge
            | Self::Unauthorized
            | Self::UnusableToken(_)
            | Self::AuthorizationTimeout
            | Self::Protocol
            | Self::NoRespondersWithoutHeaders
            | Self::Stale
            | Self::TooManyConnections
            | Self::TooManySubscriptions
            | Self::InvalidSubject
            | Self::InvalidPublishSubject => format!("-ERR '{self}'\r\n"),
        }
    }
}

impl From<liftbridge_gate::Refusal> for Refusal {
    /// The answer to a login that the gate has refused.
    fn from(refusal: liftbridge_gate::Refusal) -> Self {
        if let liftbridge_gate::Refusal::Token(invalid) = refusal
            && [InvalidToken::TOO_LONG, InvalidToken::GROUPS_LEFT_OUT].contains(&invalid)
        {
            return Self::UnusableToken(invalid);
        }
        match refusal.kind() {
            RefusalKind::Unauthenticated | RefusalKind::Denied => Self::Unauthorized,
            RefusalKind::Unavailable
                if matches!(refusal, liftbridge_gate::Refusal::TooMany { .. } | liftbridge_gate::Refusal::Full(_)) =>
            {
                Self::TooManyConnections
            }
            // Clients try again after this. After a second `Unauthorized`, some give up for good.
            RefusalKind::Unavailable => Self::AuthorizationTimeout,
        }
    }
}

impl From<Malformed> for Refusal {
    fn from(malformed: Malformed) -> Self {
        match malformed {
            Malformed::Unknown => Self::UnknownOperation,
            Malformed::Arguments => Self::Arguments,
            Malformed::LineTooLong => Self::LineTooLong,
            Malformed::PayloadTooLarge => Self::PayloadTooLarge,
        }
    }
}
