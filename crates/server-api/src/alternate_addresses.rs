//! Addresses of the servers for clients outside of their network, such as on the host of their containers.
//!
//! A client asks one server for the addresses of all, and then connects to these. Clients in two networks need two
//! answers. The source of a connection does not tell the network, because forwarded ports hide it. But each request
//! names the address that its client has connected to.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::uri::Authority;
use liftbridge_types::{HostPort, bracketed, is_loopback};

/// The alternate address of each server, by its id. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlternateAddresses(Arc<BTreeMap<String, HostPort>>);

impl AlternateAddresses {
    /// Takes the addresses by the ids of their servers.
    pub fn new(addresses: BTreeMap<String, HostPort>) -> Self {
        Self(Arc::new(addresses))
    }

    /// Whether there are alternate addresses, but none for the server `id`.
    pub fn leave_out(&self, id: &str) -> bool {
        !self.0.is_empty() && !self.0.contains_key(id)
    }

    /// Whether a client has connected to one of these addresses. All names of loopback count as the same host.
    pub(crate) fn contains(&self, dialed: &Authority) -> bool {
        let is_same_host = |host: &str| {
            bracketed(host).eq_ignore_ascii_case(dialed.host()) || (is_loopback(host) && is_loopback(dialed.host()))
        };
        self.0.values().any(|address| Some(address.port) == dialed.port_u16() && is_same_host(&address.host))
    }

    /// The addresses that replace the usual ones in the answer to `request`. Most clients get none.
    pub(crate) fn of<T>(request: &tonic::Request<T>) -> Self {
        request.extensions().get().cloned().unwrap_or_default()
    }

    /// Replaces the host and port in an answer, if the server `id` has an alternate address.
    pub(crate) fn replace<Port: From<u16>>(&self, id: &str, host: &mut String, port: &mut Port) {
        if let Some(address) = self.0.get(id) {
            // Clients append a colon and the port.
            *host = bracketed(&address.host);
            *port = address.port.into();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_is_recognised_by_the_address_that_it_has_connected_to() {
        let alternates = [("a", "localhost", 1), ("b", "Edge.example", 2), ("c", "2001:db8::1", 3)];
        let alternates = alternates.map(|(id, host, port)| (id.to_owned(), HostPort::new(host, port)));
        let alternates = AlternateAddresses::new(alternates.into());
        for dialed in ["localhost:1", "127.0.0.1:1", "[::1]:1", "edge.example:2", "[2001:db8::1]:3"] {
            assert!(alternates.contains(&Authority::from_static(dialed)), "{dialed}");
        }
        for dialed in ["a:1", "localhost", "localhost:2", "edge.example:1"] {
            assert!(!alternates.contains(&Authority::from_static(dialed)), "{dialed}");
        }
    }
}
