//! The identities a request can come from.

use std::fmt;
use std::sync::Arc;

/// The client or server that a request comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub enum Identity {
    /// A client without a name: the server did not ask for a client certificate, or the client gave none.
    #[default]
    Anonymous,
    /// The subject common name of a verified client certificate.
    Certificate(Arc<str>),
    /// The name of a user that gave the right password.
    User(Arc<str>),
    /// The server itself, for its own requests.
    Internal,
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Anonymous => f.write_str("anonymous"),
            Self::Certificate(name) | Self::User(name) => f.write_str(name),
            Self::Internal => f.write_str("internal"),
        }
    }
}
