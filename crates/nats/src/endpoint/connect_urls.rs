//! The addresses of the cluster's endpoints. A client that loses its server connects to another one of these by
//! itself. Each client is told only addresses that it can use.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use liftbridge_types::BrokerId;

/// The longest host name (255 bytes), with brackets, colon and port.
const ADDRESS_BYTES_MAX: usize = 255 + 8;
/// Links that go down within this time count as one outage. A server that left before may have been removed.
const OUTAGE_SPREAD_MAX: Duration = Duration::from_mins(1);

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
    others: BTreeMap<BrokerId, OtherEndpoint>,
    /// Whether this server has lost its cluster.
    pub(crate) is_cluster_lost: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct OtherEndpoint {
    address: Arc<str>,
    /// When the link to its server went down; `None` = it is up.
    unlinked_at: Option<Instant>,
}

impl ConnectUrls {
    /// Only the address of this endpoint.
    pub(crate) fn new(own: Option<Arc<str>>) -> Self {
        Self { own: own.filter(|own| is_address(own)), ..Self::default() }
    }

    /// Notes the address of another server's endpoint; `None` = it has none. Returns whether this is a change.
    pub(crate) fn set(&mut self, server: &BrokerId, address: Option<&str>) -> bool {
        let Some(address) = address.filter(|address| is_address(address)) else {
            return self.others.remove(server).is_some();
        };
        let linked = OtherEndpoint { address: address.into(), unlinked_at: None };
        self.others.insert(server.clone(), linked.clone()) != Some(linked)
    }

    /// Notes that the link to another server is down. Returns whether this is a change.
    pub(crate) fn unlink(&mut self, server: &BrokerId, now: Instant) -> bool {
        let Some(other) = self.others.get_mut(server).filter(|other| other.unlinked_at.is_none()) else { return false };
        other.unlinked_at = Some(now);
        self.others.retain(|_, other| other.unlinked_at.is_none_or(|then| now - then <= OUTAGE_SPREAD_MAX));
        true
    }

    /// The addresses that a client at this IP address can use. A server that is stopping leaves out its own.
    pub(crate) fn of_use_to(&self, client: IpAddr, is_stopping: bool) -> Vec<&str> {
        let own = self.own.as_deref().filter(|_| !is_stopping);
        // Clients forget a server that is left out. If this one is cut off, they need just those that it cannot reach.
        let is_cut_off = self.is_cluster_lost || self.others.values().all(|other| other.unlinked_at.is_some());
        let others = self.others.values().filter(|other| is_cut_off || other.unlinked_at.is_none());
        let all = own.into_iter().chain(others.map(|other| &*other.address));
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
    fn a_server_that_is_cut_off_names_the_servers_that_it_has_lost() {
        let mut urls = ConnectUrls::new(Some("a:1".into()));
        let start = Instant::now();
        let later = start + OUTAGE_SPREAD_MAX * 2;
        for name in ["b", "c", "removed"] {
            urls.set(&id(name), Some(&format!("{name}:1")));
        }
        assert!(urls.unlink(&id("removed"), start) && !urls.unlink(&id("removed"), later));
        assert!(urls.unlink(&id("b"), later));
        assert_eq!(urls.of_use_to(REMOTE, false), ["a:1", "c:1"]);
        assert!(urls.unlink(&id("c"), later));
        assert_eq!(urls.of_use_to(REMOTE, false), ["a:1", "b:1", "c:1"], "no link is left");
        assert!(urls.set(&id("c"), Some("c:1")));
        assert_eq!(urls.of_use_to(REMOTE, false), ["a:1", "c:1"]);
        urls.is_cluster_lost = true;
        assert_eq!(urls.of_use_to(REMOTE, false), ["a:1", "b:1", "c:1"], "`c` may be cut off, too");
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
