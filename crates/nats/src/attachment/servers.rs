//! The known NATS servers: the configured ones, and others of their cluster that they advertise. It decides which
//! one is tried next, and when.

use std::time::Duration;

use async_nats::ServerAddr;

use super::connect::delay;

/// The most advertised servers that are remembered.
const ADVERTISED_MAX: usize = 64;

/// The known NATS servers.
#[derive(Debug)]
pub(super) struct NatsServers {
    configured: Vec<ServerAddr>,
    advertised: Vec<ServerAddr>,
    turn: usize,
    /// Attempts since a connection last worked.
    attempts: usize,
}

impl NatsServers {
    /// The configured servers. There must be at least one.
    pub(super) fn new(addresses: Vec<ServerAddr>) -> Self {
        Self { configured: addresses, advertised: Vec::new(), turn: 0, attempts: 0 }
    }

    /// The server to try next, and how long to wait before; `None` = there is no server.
    pub(super) fn next(&mut self) -> Option<(ServerAddr, Duration)> {
        let all = self.configured.len() + self.advertised.len();
        let server = self.configured.iter().chain(&self.advertised).nth(self.turn.checked_rem(all)?)?.clone();
        self.turn = self.turn.wrapping_add(1);
        self.attempts = self.attempts.saturating_add(1);
        Some((server, delay(self.attempts)))
    }

    /// Notes that the connection works. So the next attempt is made at once when it breaks.
    pub(super) fn hold(&mut self) {
        self.attempts = 0;
    }

    /// Replaces the advertised servers. Each address is a `host:port`.
    pub(super) fn advertise(&mut self, addresses: &[String]) {
        let known = |address: &ServerAddr| {
            self.configured.iter().any(|other| (other.host(), other.port()) == (address.host(), address.port()))
        };
        let addresses = addresses.iter().filter_map(|address| address.parse().ok()).filter(|address| !known(address));
        self.advertised = addresses.take(ADVERTISED_MAX).collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tried(servers: &mut NatsServers, count: usize) -> Vec<(String, u128)> {
        let next = |_| servers.next().map(|(server, wait)| (server.host().to_owned(), wait.as_millis())).unwrap();
        (0..count).map(next).collect()
    }

    #[test]
    fn all_servers_are_tried_in_turn_and_ever_slower_until_a_connection_holds() {
        let mut servers = NatsServers::new(["a", "b"].map(|address| address.parse().unwrap()).into());
        servers.next().unwrap();
        servers.advertise(&["a:4222", "10.0.0.1:4333", "no address at all"].map(str::to_owned));
        let tried_then = [("b", 50), ("10.0.0.1", 100), ("a", 200)].map(|(host, wait)| (host.to_owned(), wait));
        assert_eq!(tried(&mut servers, 3), tried_then);
        servers.hold();
        assert_eq!(tried(&mut servers, 1), [("b".to_owned(), 0)]);
        assert!(NatsServers::new(Vec::new()).next().is_none());
    }
}
