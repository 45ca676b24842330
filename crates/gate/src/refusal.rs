//! Why the gate does not let a request pass. The texts repeat only what the client has sent.

use std::time::Duration;

use liftbridge_auth::{Action, InvalidToken, Limit, ScramError};
use thiserror::Error;

/// The gate does not let a request pass. The request has had no effect.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Refusal {
    /// The client lacks a right. The text is that of the Go server.
    #[error("The client is not authorized to call {action} on resource {resource}")]
    Denied {
        /// The right.
        action: Action,
        /// The name in the request, or `*` for the cluster.
        resource: String,
    },
    /// A partition would share its subject with another stream, and the client lacks the right for that.
    #[error(
        "The client is not authorized to call AttachSubject on resource {resource}: another stream listens on \
         `{shared}`, and each would get the other's messages. Choose another subject, or ask for that right"
    )]
    SubjectInUse {
        /// The subject on which the client needs the right.
        resource: String,
        /// The subject of the new partition.
        shared: String,
    },
    /// Only a superuser may do this.
    #[error("only a superuser may {0}")]
    NoSuperuser(&'static str),
    /// An anonymous client lacks a right. The first words are those of the Go server.
    #[error("api: Failed to retrieve client ID: the request has no credentials and no client certificate with a name")]
    NoCredentials,
    /// One text for an unknown name, a wrong password and a lockout.
    #[error("the name or the password is wrong, or there were too many attempts")]
    WrongPassword,
    /// The credentials have no known form.
    #[error("the credentials are malformed: {0}")]
    Malformed(&'static str),
    /// A SCRAM message does not follow the protocol.
    #[error(transparent)]
    Scram(ScramError),
    /// A token is not accepted.
    #[error(transparent)]
    Token(#[from] InvalidToken),
    /// The user has changed since the login.
    #[error("the login has ended: the user was removed or has a new password")]
    LoginEnded,
    /// Credentials came over a network without encryption.
    #[error("credentials need an encrypted connection: use TLS")]
    Plaintext,
    /// A count of a quota is reached.
    #[error("the quota of {count} {} is reached: close some, or ask for a larger quota", limit.name())]
    TooMany {
        /// What is counted.
        limit: Limit,
        /// The quota.
        count: u64,
    },
    /// A rate of a quota would delay the request for too long.
    #[error("the quota `{}` is used up: try again in {} ms", limit.name(), wait.as_millis())]
    Throttled {
        /// The rate.
        limit: Limit,
        /// How long the request would have had to wait.
        wait: Duration,
    },
    /// The client has used up its part of the memory or of the connections.
    #[error(transparent)]
    Full(#[from] liftbridge_pool::Full),
    /// The gate cannot decide at the moment.
    #[error("{0}")]
    Unavailable(String),
}

/// What a client can do about a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalKind {
    /// Log in, or log in again.
    Unauthenticated,
    /// Ask for the right.
    Denied,
    /// Try again later.
    Unavailable,
}

impl Refusal {
    /// What the client can do about it.
    pub const fn kind(&self) -> RefusalKind {
        match self {
            Self::Denied { .. } | Self::SubjectInUse { .. } | Self::NoSuperuser(_) => RefusalKind::Denied,
            Self::NoCredentials
            | Self::WrongPassword
            | Self::Malformed(_)
            | Self::Scram(_)
            | Self::Token(_)
            | Self::LoginEnded
            | Self::Plaintext => RefusalKind::Unauthenticated,
            Self::TooMany { .. } | Self::Throttled { .. } | Self::Full(_) | Self::Unavailable(_) => {
                RefusalKind::Unavailable
            }
        }
    }

    /// The name by which clients know it. Never change one.
    pub const fn reason(&self) -> &'static str {
        match self {
            Self::Denied { .. } | Self::NoSuperuser(_) => "denied",
            Self::SubjectInUse { .. } => "subject-in-use",
            Self::NoCredentials => "no-credentials",
            Self::WrongPassword | Self::Malformed(_) | Self::Scram(_) | Self::Token(_) => "wrong-credentials",
            Self::LoginEnded => "login-ended",
            Self::Plaintext => "needs-tls",
            Self::TooMany { .. } | Self::Throttled { .. } => "quota",
            Self::Full(_) => "share-used-up",
            Self::Unavailable(_) => "access-unavailable",
        }
    }

    pub(crate) fn starting() -> Self {
        Self::Unavailable("the server is starting".to_owned())
    }
}
