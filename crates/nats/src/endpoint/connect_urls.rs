//! The addresses of the cluster's endpoints. A client that loses its server connects to another one of these by
//! itself. Each client is told only addresses that it can use.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use liftbridge_types::BrokerId;

/// The longest host name (255 bytes), with brackets, colon and port.
const ADDRESS_BYTES_MAX: usize = 255 + 8;

/// The address at which clients are told to find an endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdvertisedAddress {
    /// A host name or an IP address, but not a wildcard address.
    pub host: String,
    /// `None` = the port that the endpoint listens on.
    pub port: Option<u16>,
}

impl AdvertisedAddress {
    /// The address as `host:port`, for an endpoint that listens on `bound`.
    pub(crate) fn text(&self, bound: SocketAddr) -> String {
        let port = self.port.unwrap_or(bound.port());
        match self.host.contains(':') {
            true => format!("[{}]:{port}", self.host),
            false => format!("{}:{port}", self.host),
        }
    }
}

/// The addresses of the cluster's endpoints.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ConnectUrls {
    /// `None` = clients are not told the address of this endpoint.
    own: Option<Arc<str>>,
    others: BTreeMap<BrokerId, Arc<str>>,
}

impl ConnectUrls {
    /// Only the address of this endpoint.
    pub(crate) fn new(own: Option<Arc<str>>) -> Self {
        Self { own: own.filter(|own| is_address(own)), others: BTreeMap::new() }
    }

    /// Notes the address of another server's endpoint; `None` = it has none. Returns whether this is a change.
    pub(crate) fn set(&mut self, server: &BrokerId, address: Option<&str>) -> bool {
        let address = address.filter(|address| is_address(address));
        if self.others.get(server).map(AsRef::as_ref) == address {
            return false;
        }
        match address {
            Some(address) => self.others.insert(server.clone(), address.into()),
            None => self.others.remove(server),
        };
        true
    }

    /// The addresses that a client at this IP address can use. A server that is stopping leaves out its own.
    pub(crate) fn of_use_to(&self, client: IpAddr, is_stopping: bool) -> Vec<&str> {
        let own = self.own.as_deref().filter(|_| !is_stopping);
        let all = own.into_iter().chain(self.others.values().map(AsRef::as_ref));
        all.filter(|address| client.is_loopback() || !is_loopback(address)).collect()
    }
}

/// Whether a text is a valid address. Some client libraries do not connect at all if one address in the list is
/// malformed.
fn is_address(text: &str) -> bool {
    let Some((host, port)) = text.rsplit_once(':') else { return false };
    let is_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => !host.is_empty() && host.chars().all(|c| c.is_alphanumeric() || matches!(c, '-' | '_' | '.')),
    };
    text.len() <= ADDRESS_BYTES_MAX && is_host && port.parse::<u16>().is_ok_and(|port| port > 0)
}

/// Whether only clients on the endpoint's own machine can use this address.
fn is_loopback(address: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    let host = host.trim_start_matches('[').trim_end_matches(']');
    host == "localhost" || host.parse::<IpAddr>().is_ok_and(|host| host.is_loopback())
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const REMOTE: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 0, 0, 9));
    const LOCAL: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    fn id(name: &str) -> BrokerId {
        BrokerId::new(name).unwrap()
    }

    #[test]
    fn a_client_is_told_of_every_endpoint_that_it_can_reach() {
        let mut urls = ConnectUrls::new(Some("10.0.0.1:4222".into()));
        assert!(urls.set(&id("b"), Some("nats.example:4222")));
        assert!(urls.set(&id("c"), Some("127.0.0.1:4333")));
        assert!(urls.set(&id("d"), Some("[::1]:4333")));
        assert!(!urls.set(&id("b"), Some("nats.example:4222")), "it is known");
        assert_eq!(urls.of_use_to(REMOTE, false), ["10.0.0.1:4222", "nats.example:4222"]);
        assert_eq!(urls.of_use_to(LOCAL, true), ["nats.example:4222", "127.0.0.1:4333", "[::1]:4333"]);
        assert!(urls.set(&id("b"), None) && !urls.set(&id("b"), None));
        assert_eq!(urls.of_use_to(REMOTE, false), ["10.0.0.1:4222"]);
    }

    #[test]
    fn text_that_is_no_address_is_not_taken_for_one() {
        let mut urls = ConnectUrls::default();
        for text in [
            "",
            "host",
            ":4222",
            "host:0",
            "host:70000",
            "a b:1",
            "a/b:1",
            "u@a:1",
            "::1:1",
            "[x]:1",
            &format!("{}:1", "x".repeat(300)),
        ] {
            assert!(!urls.set(&id("b"), Some(text)), "{text:?}");
        }
    }

    #[test]
    fn an_address_has_the_bound_port_unless_another_is_given() {
        let text = |host: &str, port| AdvertisedAddress { host: host.to_owned(), port }.text(([0, 0, 0, 0], 7).into());
        assert_eq!(
            (text("a", None), text("a", Some(8)), text("::1", None)),
            ("a:7".into(), "a:8".into(), "[::1]:7".into())
        );
    }
}
