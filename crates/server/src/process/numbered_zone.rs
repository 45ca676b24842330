//! Translates the name of an interface in an address such as `[fe80::1%eth0]:9292` into its number, because sockets
//! need the number.

use std::net::ToSocketAddrs as _;

use crate::config::HostPort;

/// The address in the form that a socket accepts. If this machine does not have the interface, the address stays
/// unchanged, and binding to it reports the error.
pub(super) fn bindable(address: &HostPort) -> String {
    let has_zone = address.host.contains('%');
    // This never sends a DNS query, because a host with a zone is always an IP address.
    let found = has_zone.then(|| (address.host.as_str(), address.port).to_socket_addrs().ok()?.next()).flatten();
    found.map_or_else(|| address.to_string(), |found| found.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_zone_is_a_number_where_there_is_such_an_interface() {
        let loopback = bindable(&HostPort::new("fe80::1%lo", 7));
        // Other systems than Linux call the interface `lo0`.
        assert!(["[fe80::1%1]:7", "[fe80::1%lo]:7"].contains(&loopback.as_str()), "{loopback}");
        for (host, expected) in [("fe80::1%none", "[fe80::1%none]:7"), ("::1", "[::1]:7"), ("a", "a:7")] {
            assert_eq!(bindable(&HostPort::new(host, 7)), expected);
        }
    }
}
