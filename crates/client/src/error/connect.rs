//! The client could not connect to a cluster.

use thiserror::Error;

use crate::error::CallError;

/// The client could not be set up.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ConnectError {
    /// The list of addresses is empty.
    #[error("no broker address was given")]
    NoAddresses,
    /// The text is not an address.
    #[error("`{address}` is no broker address, give `host:port`, and an IPv6 address in brackets")]
    InvalidAddress {
        /// The text.
        address: String,
    },
    /// The certificates or keys cannot be used.
    #[error("TLS settings cannot be used: {reason}")]
    Tls {
        /// What is wrong with them.
        reason: String,
    },
    /// No address worked.
    #[error("{}{last}", others(*.tried))]
    Unreachable {
        /// How many addresses were tried.
        tried: usize,
        /// The error of the last one.
        last: CallError,
    },
}

/// The start of the text when more than one address was tried.
fn others(tried: usize) -> String {
    if tried > 1 { format!("none of {tried} broker addresses can be used, the last one: ") } else { String::new() }
}

impl ConnectError {
    /// Whether connecting again with the same settings may succeed.
    pub fn retryable(&self) -> bool {
        match self {
            Self::NoAddresses | Self::InvalidAddress { .. } | Self::Tls { .. } => false,
            Self::Unreachable { last, .. } => last.retryable(),
        }
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[test]
    fn a_broker_that_was_not_reached_has_not_answered() {
        let last = CallError {
            address: "a:1".to_owned(),
            code: Code::Unavailable,
            message: "connection refused".to_owned(),
            never_sent: true,
            not_in_group: false,
        };
        let told = |tried| ConnectError::Unreachable { tried, last: last.clone() }.to_string();
        assert_eq!(told(1), "cannot reach broker `a:1`: connection refused");
        assert_eq!(
            told(2),
            "none of 2 broker addresses can be used, the last one: cannot reach broker `a:1`: connection refused"
        );
    }
}
