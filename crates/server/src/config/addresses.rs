//! Derives two addresses from the settings: the one on which the server listens, and the one that it tells clients.

use liftbridge_types::{InvalidAddress, WrittenAddress, parse_host};
use thiserror::Error;

pub(crate) use liftbridge_types::{HostPort, is_loopback, is_wildcard};

/// By default, only clients on this machine can connect.
const LOOPBACK: &str = "127.0.0.1";
/// All interfaces.
const WILDCARD: &str = "0.0.0.0";
/// The host name for clients on this machine.
const LOCALHOST: &str = "localhost";

/// An invalid address.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum AddressError {
    #[error("Could not parse address string \"{text}\", write it as `host:port`, and an IPv6 address in brackets")]
    Address { text: String },
    #[error("Could not parse port \"{text}\", it must be a number from 0 to 65535")]
    Port { text: String },
    #[error("Could not parse address string \"{text}\", it must name a host and a port that others can reach")]
    Nowhere { text: String },
    #[error("Could not read host \"{text}\", it must be one name or address without port")]
    Host { text: String },
}

/// The settings for the client address.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ClientSettings<'a> {
    pub(crate) listen: Option<&'a str>,
    pub(crate) host: Option<&'a str>,
    pub(crate) port: u16,
    /// Whether `port` differs from the default.
    pub(crate) port_is_given: bool,
    /// The host in the address for other servers, if the settings have one.
    pub(crate) peer_host: Option<&'a str>,
}

/// The address on which the server listens, and the one that it tells clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Addresses {
    pub(crate) bind: HostPort,
    /// Never a wildcard address.
    pub(crate) advertised_host: String,
    /// `None` = the port on which the server listens.
    pub(crate) advertised_port: Option<u16>,
}

/// Derives the addresses from the settings.
pub(crate) fn resolve(settings: ClientSettings<'_>) -> Result<Addresses, AddressError> {
    let ClientSettings { listen, host, port, port_is_given, peer_host } = settings;
    let host = host.map(read_host).transpose()?;
    let lone_port_host = host.unwrap_or(LOOPBACK);
    let bind = match listen {
        Some(listen) => bind_address(listen, HostPort::new(lone_port_host, port))?,
        None => HostPort { host: bindable(lone_port_host.to_owned()), port },
    };
    let bound_host = listen.map(|_| bind.host.as_str());
    // Clients on other machines may be able to use any address of the server. If other servers use one of them, that
    // one is known to work.
    let peer_host = peer_host.filter(|host| is_wildcard(&bind.host) && !is_loopback(host));
    let named = [host, bound_host, peer_host].into_iter().flatten().find(|host| !is_wildcard(host));
    let advertised_host = named.unwrap_or(LOCALHOST).to_owned();
    // A port beside `host` may be that of a proxy. Without a port, or with port 0, clients use the port on which the
    // server listens.
    let advertised_port = Some(port).filter(|port| host.is_some() && port_is_given && *port > 0);
    Ok(Addresses { bind, advertised_host, advertised_port })
}

/// The warning for the operator if the settings name no host for clients on other machines.
pub(crate) fn warning(settings: ClientSettings<'_>, addresses: &Addresses) -> Option<String> {
    if addresses.advertised_host.contains('%') {
        return Some(format!(
            "clients are told to reach this server at `{}`, which names an interface of this machine: set `host` to a name \
             or an address without a zone",
            addresses.advertised_host
        ));
    }
    let is_named = settings.host.is_some_and(|host| !is_wildcard(host));
    let host = settings.host.filter(|host| is_wildcard(host));
    if is_named || (host.is_none() && !is_wildcard(&addresses.bind.host)) {
        return None;
    }
    let reason = host.map(|host| format!("`host` is `{host}`, where no client can be sent: ")).unwrap_or_default();
    let listen = host.map(|_| ", and `listen` to where the server listens").unwrap_or_default();
    Some(format!(
        "{reason}clients are told to reach this server at `{}`; set `host` to the name other machines know it by{listen}",
        addresses.advertised_host
    ))
}

/// The address in `text`. Missing parts are taken from `default`.
pub(crate) fn bind_address(text: &str, default: HostPort) -> Result<HostPort, AddressError> {
    let written = WrittenAddress::parse(text).map_err(|reason| match reason {
        InvalidAddress::Form => AddressError::Address { text: text.to_owned() },
        InvalidAddress::Port { text } => AddressError::Port { text },
    })?;
    let host = written.host.map_or(default.host, |host| if host.is_empty() { WILDCARD.to_owned() } else { host });
    Ok(HostPort { host: bindable(host), port: written.port.unwrap_or(default.port) })
}

/// The host in the form that the operating system accepts. Some people write `*` for all interfaces.
fn bindable(host: String) -> String {
    if host == "*" { WILDCARD.to_owned() } else { host }
}

/// Reads an address to which other machines can connect. The port may be missing.
pub(crate) fn reachable_address(text: &str, port_default: u16) -> Result<HostPort, AddressError> {
    let address = bind_address(text, HostPort::new("", port_default))?;
    let is_somewhere = !is_wildcard(&address.host) && address.port > 0;
    is_somewhere.then_some(address).ok_or_else(|| AddressError::Nowhere { text: text.to_owned() })
}

/// Reads a host without a port. If an IPv6 address has brackets, they are removed.
pub(crate) fn read_host(text: &str) -> Result<&str, AddressError> {
    parse_host(text).ok_or_else(|| AddressError::Host { text: text.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the addresses for these settings. `bind` is where the server listens, and `advertised` is what it
    /// tells clients (`:*` = the port on which it listens).
    #[track_caller]
    fn check(listen: Option<&str>, host: Option<&str>, port: Option<u16>, bind: &str, advertised: &str) {
        check_beside_peers(None, (listen, host, port), bind, advertised);
    }

    #[track_caller]
    fn check_beside_peers(
        peer_host: Option<&str>,
        (listen, host, port): (Option<&str>, Option<&str>, Option<u16>),
        bind: &str,
        advertised: &str,
    ) {
        let port_is_given = port.is_some();
        let settings = ClientSettings { listen, host, port: port.unwrap_or(9292), port_is_given, peer_host };
        let addresses = resolve(settings).unwrap();
        let port = addresses.advertised_port.map_or_else(|| "*".to_owned(), |port| port.to_string());
        let told = format!("{}:{port}", addresses.advertised_host);
        assert_eq!((addresses.bind.to_string().as_str(), told.as_str()), (bind, advertised));
    }

    #[test]
    fn without_settings_it_is_loopback() {
        check(None, None, None, "127.0.0.1:9292", "localhost:*");
        check(None, None, Some(5050), "127.0.0.1:5050", "localhost:*");
    }

    #[test]
    fn host_is_bound_too_when_there_is_no_listen() {
        check(None, Some("my-host"), None, "my-host:9292", "my-host:*");
        check(None, Some("192.168.0.1"), Some(4333), "192.168.0.1:4333", "192.168.0.1:4333");
        check(None, Some("[::1]"), None, "[::1]:9292", "::1:*");
        check(None, Some("::1"), None, "[::1]:9292", "::1:*");
    }

    #[test]
    fn listen_is_bound_and_host_is_what_clients_are_told() {
        check(Some("localhost:4222"), None, None, "localhost:4222", "localhost:*");
        check(Some("localhost:4222"), Some("my-host"), Some(4333), "localhost:4222", "my-host:4333");
        check(Some("localhost:4222"), Some("my-host"), None, "localhost:4222", "my-host:*");
        check(Some("[::1]:1"), None, None, "[::1]:1", "::1:*");
    }

    #[test]
    fn missing_parts_of_listen_come_from_port_and_host() {
        check(Some("my-host"), None, Some(7), "my-host:7", "my-host:*");
        check(Some("[::1]"), None, None, "[::1]:9292", "::1:*");
        check(Some(":5050"), None, None, "0.0.0.0:5050", "localhost:*");
        check(Some("5050"), None, None, "127.0.0.1:5050", "127.0.0.1:*");
        check(Some("5050"), Some("10.0.0.1"), None, "10.0.0.1:5050", "10.0.0.1:*");
    }

    #[test]
    fn no_client_is_sent_to_a_wildcard() {
        check(Some("0.0.0.0:9292"), None, None, "0.0.0.0:9292", "localhost:*");
        check(Some("[::]:9292"), None, None, "[::]:9292", "localhost:*");
        check(None, Some("0.0.0.0"), None, "0.0.0.0:9292", "localhost:*");
        check(None, Some("[::]"), Some(7), "[::]:7", "localhost:7");
        check(Some("*:25600"), None, None, "0.0.0.0:25600", "localhost:*");
        check(Some("*"), Some("a"), None, "0.0.0.0:9292", "a:*");
        check(None, Some("*"), None, "0.0.0.0:9292", "localhost:*");
        check(Some("7"), Some("*"), None, "0.0.0.0:7", "localhost:*");
        check(Some("10.0.0.1:1"), Some("0.0.0.0"), None, "10.0.0.1:1", "10.0.0.1:*");
        let listen = (Some("0.0.0.0"), None, None);
        check_beside_peers(Some("10.0.0.2"), listen, "0.0.0.0:9292", "10.0.0.2:*");
        check_beside_peers(Some("127.0.0.1"), listen, "0.0.0.0:9292", "localhost:*");
        check_beside_peers(Some("10.0.0.2"), (None, None, None), "127.0.0.1:9292", "localhost:*");
        check_beside_peers(Some("10.0.0.2"), (None, Some("0.0.0.0"), None), "0.0.0.0:9292", "10.0.0.2:*");
    }

    #[test]
    fn an_operator_is_told_what_clients_are_told_instead() {
        let warning = |listen, host| {
            let settings = ClientSettings { listen, host, port: 9292, ..ClientSettings::default() };
            warning(settings, &resolve(settings).unwrap())
        };
        for (listen, host) in [(None, None), (None, Some("a")), (Some("0.0.0.0:1"), Some("a")), (Some("a:1"), None)] {
            assert_eq!(warning(listen, host), None, "{listen:?} {host:?}");
        }
        let by_listen = warning(Some("0.0.0.0:1"), None).unwrap();
        assert!(by_listen.starts_with("clients are told to reach this server at `localhost`"), "{by_listen}");
        let by_zone = warning(Some("[fe80::1%eth0]:1"), None).unwrap();
        assert!(by_zone.contains("`fe80::1%eth0`") && by_zone.contains("set `host`"), "{by_zone}");
        assert_eq!(warning(Some("[fe80::1%eth0]:1"), Some("a")), None);
        let by_host = warning(Some("10.0.0.1:1"), Some("::")).unwrap();
        assert!(by_host.contains("`host` is `::`") && by_host.contains("at `10.0.0.1`"), "{by_host}");
    }

    #[test]
    fn port_zero_is_the_port_that_is_bound() {
        check(None, Some("my-host"), Some(0), "my-host:0", "my-host:*");
        check(Some("127.0.0.1:0"), None, None, "127.0.0.1:0", "127.0.0.1:*");
    }

    #[test]
    fn others_are_sent_to_one_host_and_port() {
        let check = |text, expected: Option<&str>| {
            assert_eq!(
                reachable_address(text, 9294).ok().map(|address| address.to_string()).as_deref(),
                expected,
                "{text}"
            );
        };
        check("a", Some("a:9294"));
        check("[::1]:7", Some("[::1]:7"));
        for nowhere in ["7", ":7", "*:7", "0.0.0.0:7", "[::]:7", "a:0", "::1:7"] {
            check(nowhere, None);
        }
    }
}
