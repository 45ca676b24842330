//! Addresses of servers, as people write them. This module only parses and prints them; it does not resolve names.

use core::net::{IpAddr, Ipv6Addr};
use std::fmt;

use thiserror::Error;

/// A host and a port. The text form is the same for reading and writing: `name:1`, `10.0.0.1:1`, `[::1]:1`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct HostPort {
    /// A name or an address. An IPv6 address has no brackets here, and may have a zone, as in `fe80::1%eth0`.
    pub host: String,
    /// The port.
    pub port: u16,
}

/// The parts of an address as the user wrote it. Each part may be missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WrittenAddress {
    /// The host without brackets; `Some("")` for `:port`, `None` for a port alone.
    pub host: Option<String>,
    /// The port.
    pub port: Option<u16>,
}

/// The text is not an address.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum InvalidAddress {
    /// The text has none of the supported forms.
    #[error("write it as `host:port`, and an IPv6 address in brackets, as in `[::1]:9292`")]
    Form,
    /// The port is not a valid number.
    #[error("`{text}` is no port, it must be a number from 0 to 65535")]
    Port {
        /// The text in place of the port.
        text: String,
    },
}

impl HostPort {
    /// An address with this host and port. The host may have brackets.
    pub fn new(host: &str, port: u16) -> Self {
        Self { host: unbracketed(host).to_owned(), port }
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", bracketed(&self.host), self.port)
    }
}

impl WrittenAddress {
    /// Reads `host:port`, `host`, `:port` or `port`. An IPv6 address must be in brackets, because otherwise its end
    /// could be read as a port.
    ///
    /// # Errors
    /// If the text has none of these forms.
    pub fn parse(text: &str) -> Result<Self, InvalidAddress> {
        let text = text.trim();
        if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
            return Ok(Self { host: None, port: Some(port(text)?) });
        }
        let (host, port_text) = match text.strip_prefix('[') {
            Some(rest) => {
                let (host, rest) = rest.split_once(']').ok_or(InvalidAddress::Form)?;
                if !is_ipv6(host) {
                    return Err(InvalidAddress::Form);
                }
                let port_text = (!rest.is_empty()).then(|| rest.strip_prefix(':').ok_or(InvalidAddress::Form));
                (host, port_text.transpose()?)
            }
            None => text.split_once(':').map_or((text, None), |(host, port_text)| (host, Some(port_text))),
        };
        if text.is_empty() || !is_legal(host) || port_text.is_some_and(|port_text| port_text.contains(':')) {
            return Err(InvalidAddress::Form);
        }
        Ok(Self { host: Some(host.to_owned()), port: port_text.map(port).transpose()? })
    }
}

/// Reads a host without a port: a name or an address. An IPv6 address may have brackets. `None` if the text is not a
/// host.
pub fn parse_host(text: &str) -> Option<&str> {
    let text = text.trim();
    let host = unbracketed(text);
    let is_host = if host.contains(':') || host != text { is_ipv6(host) } else { !host.is_empty() && is_legal(host) };
    is_host.then_some(host)
}

/// The host as it is written before a port: an IPv6 address gets brackets.
pub fn bracketed(host: &str) -> String {
    if host.contains(':') && !host.starts_with('[') { format!("[{host}]") } else { host.to_owned() }
}

/// Whether this host means every interface. A server can listen there, but a client cannot connect to it.
pub fn is_wildcard(host: &str) -> bool {
    let address = unbracketed(host).parse::<IpAddr>();
    // Some people write `*`. The operating system reads `0` as `0.0.0.0`.
    matches!(host, "" | "*" | "0") || address.is_ok_and(|address| address.to_canonical().is_unspecified())
}

/// Whether this host can be reached only from this machine.
pub fn is_loopback(host: &str) -> bool {
    let address = unbracketed(host).parse::<IpAddr>();
    host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|address| address.to_canonical().is_loopback())
}

fn unbracketed(host: &str) -> &str {
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}

fn is_ipv6(host: &str) -> bool {
    let (address, zone) = host.split_once('%').map_or((host, None), |(address, zone)| (address, Some(zone)));
    address.parse::<Ipv6Addr>().is_ok() && zone.is_none_or(|zone| !zone.is_empty() && is_legal(zone))
}

fn is_legal(host: &str) -> bool {
    let is_illegal = |c: char| c.is_whitespace() || c.is_control() || matches!(c, '[' | ']' | '/' | '@' | '?' | '#');
    !host.contains(is_illegal)
}

fn port(text: &str) -> Result<u16, InvalidAddress> {
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
    text.parse().ok().filter(|_| is_number).ok_or_else(|| InvalidAddress::Port { text: text.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, host: Option<&str>, port: Option<u16>) {
        let expected = WrittenAddress { host: host.map(ToOwned::to_owned), port };
        assert_eq!(WrittenAddress::parse(text), Ok(expected), "{text:?}");
    }

    #[test]
    fn host_and_port_may_be_missing() {
        check("localhost:1", Some("localhost"), Some(1));
        check("localhost", Some("localhost"), None);
        check(" 10.0.0.1:9 ", Some("10.0.0.1"), Some(9));
        check("[::1]", Some("::1"), None);
        check("[::1]:7", Some("::1"), Some(7));
        check("[fe80::1%eth0]:7", Some("fe80::1%eth0"), Some(7));
        check(":7", Some(""), Some(7));
        check("7", None, Some(7));
    }

    #[test]
    fn text_that_is_no_address_is_refused() {
        for text in [
            "",
            " ",
            "::1",
            "::1:9292",
            "[::1",
            "[]",
            "[]:1",
            "[host]:1",
            "[::1]x7",
            "[::1%]:1",
            "a b:1",
            "http://x:1",
            "a:1:2",
        ] {
            assert_eq!(WrittenAddress::parse(text), Err(InvalidAddress::Form), "{text:?}");
        }
        for text in ["host:", "host:x", "host:65536", "70000", ":-1", ":+1", "[::1]:"] {
            assert!(matches!(WrittenAddress::parse(text), Err(InvalidAddress::Port { .. })), "{text:?}");
        }
    }

    #[test]
    fn a_printed_address_can_be_read_again() {
        for text in ["localhost:1", "10.0.0.1:2", "[::1]:3", "[fe80::1%eth0]:4"] {
            let read = WrittenAddress::parse(text).unwrap();
            assert_eq!(HostPort::new(&read.host.unwrap(), read.port.unwrap()).to_string(), text);
        }
        assert_eq!(HostPort::new("[::1]", 1), HostPort::new("::1", 1));
    }

    #[test]
    fn a_host_alone_has_no_port() {
        for (text, host) in
            [("my-host", "my-host"), ("::1", "::1"), ("[::1]", "::1"), ("bücher.example", "bücher.example")]
        {
            assert_eq!(parse_host(text), Some(host), "{text:?}");
        }
        for text in ["", "a b", "a/b", "my-host:9292", "[my-host]", "http://x", "a\u{7}", "[::1]:1"] {
            assert_eq!(parse_host(text), None, "{text:?}");
        }
    }

    #[test]
    fn wildcards_and_loopback_are_known_in_every_form() {
        for host in ["*", "0", "", "0.0.0.0", "::", "[::]", "0:0:0:0:0:0:0:0", "::ffff:0.0.0.0"] {
            assert!(is_wildcard(host) && !is_loopback(host), "{host:?}");
        }
        for host in ["localhost", "LocalHost", "127.0.0.1", "127.9.9.9", "::1", "[::1]", "::ffff:127.0.0.1"] {
            assert!(is_loopback(host) && !is_wildcard(host), "{host:?}");
        }
        assert!(!is_wildcard("10.0.0.1") && !is_loopback("10.0.0.1"));
    }
}
