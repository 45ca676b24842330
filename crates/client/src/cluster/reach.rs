//! Which brokers a client may call. Credentials must not cross a network without TLS, and the rights of the local
//! socket hold on no other server.

use tonic::Code;

use crate::cluster::Address;
use crate::error::CallError;

/// A set of addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reach {
    All,
    ThisMachine,
    /// Only the local socket.
    Socket,
}

impl Reach {
    pub(crate) fn has(self, address: &Address) -> bool {
        match self {
            Self::All => true,
            Self::ThisMachine => address.is_on_this_machine(),
            Self::Socket => matches!(address, Address::Socket(_)),
        }
    }

    /// The error of a call to an address outside the set.
    pub(crate) fn check(self, address: &Address) -> Result<(), CallError> {
        let (code, reason) = match self {
            _ if self.has(address) => return Ok(()),
            Self::Socket => (
                Code::PermissionDenied,
                "this call needs that server, and a local socket reaches only its own: use the socket of that \
                 server, or connect to an address",
            ),
            _ => (Code::Unauthenticated, "credentials are not sent to another machine without TLS: use TLS"),
        };
        Err(CallError::unsent(address, code, reason.to_owned()))
    }
}
