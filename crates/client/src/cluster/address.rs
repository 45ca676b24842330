//! The address of a broker, and the defaults for the parts that are missing in it.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use liftbridge_types::{HostPort, WrittenAddress, is_loopback, is_wildcard};

use crate::error::ConnectError;

/// The port of an address without a port.
const PORT_DEFAULT: u16 = 9292;
/// The host of an address without a host.
const HOST_DEFAULT: &str = "localhost";

/// Where a broker listens.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Address {
    Tcp(HostPort),
    /// The path of a server's local socket.
    Socket(Arc<Path>),
}

impl Address {
    pub(crate) fn new(host: &str, port: u16) -> Self {
        Self::Tcp(HostPort::new(host, port))
    }

    /// Reads an address. The host or the port may be missing.
    pub(crate) fn parse(text: &str) -> Result<Self, ConnectError> {
        let invalid = || ConnectError::InvalidAddress { address: text.to_owned() };
        let WrittenAddress { host, port } = WrittenAddress::parse(text).map_err(|_| invalid())?;
        let host = host.filter(|host| !host.is_empty());
        Ok(Self::new(host.as_deref().unwrap_or(HOST_DEFAULT), port.unwrap_or(PORT_DEFAULT)))
    }

    /// This address, or `fallback`'s host with this port, if the broker advertised a host that cannot be dialled.
    pub(crate) fn or_host_of(self, fallback: &Self) -> Self {
        match (&self, fallback) {
            (Self::Tcp(own), Self::Tcp(fallback)) if is_wildcard(&own.host) => Self::new(&fallback.host, own.port),
            _ => self,
        }
    }

    /// Whether bytes to this address stay on this machine.
    pub(crate) fn is_on_this_machine(&self) -> bool {
        match self {
            Self::Tcp(address) => is_loopback(&address.host),
            Self::Socket(_) => true,
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Socket(path) => path.display().fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expected: Option<&str>) {
        assert_eq!(Address::parse(text).ok().map(|address| address.to_string()).as_deref(), expected, "{text:?}");
    }

    #[test]
    fn host_or_port_may_be_missing() {
        check("localhost:1", Some("localhost:1"));
        check("localhost", Some("localhost:9292"));
        check(" 10.0.0.1:9 ", Some("10.0.0.1:9"));
        check("[::1]", Some("[::1]:9292"));
        check("[::1]:7", Some("[::1]:7"));
        check(":7", Some("localhost:7"));
        check("7", Some("localhost:7"));
        check("", None);
        check("::1", None);
        check("host:", None);
        check("host:70000", None);
        check("[::1]x7", None);
        check("http://host:1", None);
        check("a b:1", None);
    }

    #[test]
    fn brokers_that_advertise_no_host_are_reached_where_the_answer_came_from() {
        let seed = Address::new("example.org", 1);
        assert_eq!(Address::new("0.0.0.0", 5).or_host_of(&seed).to_string(), "example.org:5");
        assert_eq!(Address::new("[::]", 5).or_host_of(&seed).to_string(), "example.org:5");
        assert_eq!(Address::new("", 5).or_host_of(&seed).to_string(), "example.org:5");
        assert_eq!(Address::new("10.0.0.2", 5).or_host_of(&seed).to_string(), "10.0.0.2:5");
    }
}
