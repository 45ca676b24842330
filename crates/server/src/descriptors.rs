//! Raises the limit for open files of the process, and divides it between logs and connections.

use std::io;

use rustix::process::{Resource, getrlimit};
use tracing::warn;

/// Raises the limit for open files as far as the system allows. Returns the new limit. `None` = there is no limit.
pub(crate) fn raise_limit() -> Option<u64> {
    // On macOS the hard limit is usually infinite, and the kernel has a lower one. This library knows both.
    let raised = rlimit::increase_nofile_limit(u64::MAX);
    let limit = getrlimit(Resource::Nofile).current;
    if let Err(error) = raised {
        warn!(?limit, %error, "cannot raise the limit of open files");
    }
    limit
}

/// Makes the system's table of file descriptors large enough for many connections. Linux doubles the table when it is
/// full. In a process with threads, each doubling stops the thread that accepts a connection for many milliseconds.
/// So call this before the runtime starts its threads.
pub(crate) fn grow_table(limit: Option<u64>) {
    let last = limit.unwrap_or(u64::MAX).min(TABLE_ENTRIES).saturating_sub(1);
    // If this fails, the table grows later.
    let _ = rustix::io::fcntl_dupfd_cloexec(io::stderr(), last.try_into().unwrap_or_default());
}

/// The file descriptors that logs can count on. Connections may take the other half.
pub(crate) fn share_of_logs(limit: Option<u64>) -> u64 {
    limit.map_or(u64::MAX, |limit| limit / 2)
}

/// A table of this size takes half a MiB.
const TABLE_ENTRIES: u64 = 65_536;
/// The most HTTP connections without the HTTP API. That is plenty for health checks and metrics.
const HTTP_CONNECTIONS_MAX: usize = 1024;
/// The most connections of other servers. No cluster needs so many.
const PEER_CONNECTIONS_MAX: usize = 1024;

/// Which of the optional protocols the server speaks.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Protocols {
    pub(crate) has_kafka: bool,
    pub(crate) has_mqtt: bool,
    pub(crate) has_nats_endpoint: bool,
}

/// The most connections that each listener accepts. Together they never use all file descriptors of the process, so
/// that logs can always be opened, even if clients open as many connections as they can.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ConnectionShares {
    /// Connections to the API.
    pub(crate) api: usize,
    /// Connections to the HTTP listener.
    pub(crate) http: usize,
    /// Connections of other servers.
    pub(crate) peers: usize,
    /// Connections of NATS clients.
    pub(crate) nats: usize,
    /// Connections of Kafka's clients.
    pub(crate) kafka: usize,
    /// Connections of MQTT's clients.
    pub(crate) mqtt: usize,
    /// Connections to the port of the schema registry.
    pub(crate) registry: usize,
}

impl ConnectionShares {
    /// Divides `limit` file descriptors (`None` = no limit). `configured` is the number of API connections in the
    /// settings.
    pub(crate) fn new(configured: usize, has_http_api: bool, limit: Option<u64>) -> Self {
        let limit = descriptor_count(limit);
        let for_probes = (limit / 32).clamp(1, HTTP_CONNECTIONS_MAX);
        let http = if has_http_api { configured.min(limit / 8).max(1) } else { for_probes };
        let peers = (limit / 16).clamp(1, PEER_CONNECTIONS_MAX);
        let api = (limit / 2).max(1);
        if api < configured {
            warn!(
                configured,
                connections = api,
                open_files = limit,
                "fewer connections than `limits.connections` are let in: half of the open files the process may have is kept for logs; raise its limit (`ulimit -n`, `LimitNOFILE=`)"
            );
        }
        Self { api: configured.min(api), http, peers, nats: (limit / 4).max(1), kafka: 0, mqtt: 0, registry: 0 }
    }

    /// Divides the descriptors of the API evenly between it and the listeners for Kafka and MQTT. With enough of them,
    /// none gets fewer connections. MQTT has a connection for each device, so it also gets the descriptors of the NATS
    /// endpoint if that is off.
    pub(crate) fn with_protocols(self, protocols: Protocols, configured: usize, limit: Option<u64>) -> Self {
        let limit = descriptor_count(limit);
        let listener_count = 1 + usize::from(protocols.has_kafka) + usize::from(protocols.has_mqtt);
        let each = configured.min((limit / 2 / listener_count).max(1));
        let unused = if protocols.has_nats_endpoint { 0 } else { self.nats };
        let kafka = if protocols.has_kafka { each } else { 0 };
        let mqtt = if protocols.has_mqtt { configured.min(each + unused) } else { 0 };
        if protocols.has_mqtt && mqtt < configured {
            warn!(
                configured,
                connections = mqtt,
                open_files = limit,
                "fewer MQTT connections than `limits.connections` are let in: raise the limit of open files (`ulimit -n`, `LimitNOFILE=`)"
            );
        }
        Self { api: each, kafka, mqtt, ..self }
    }

    /// Divides the descriptors of HTTP between its listener and that of the schema registry, in the same way.
    pub(crate) fn with_registry(self, limit: Option<u64>) -> Self {
        let most = limit.and_then(|limit| usize::try_from(limit / 16).ok()).map_or(usize::MAX, |most| most.max(1));
        Self { http: self.http.min(most), registry: self.api.min(most), ..self }
    }
}

fn descriptor_count(limit: Option<u64>) -> usize {
    limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use rustix::process::{Rlimit, setrlimit};

    use super::*;

    #[test]
    fn the_limit_becomes_what_the_system_allows() {
        let before = getrlimit(Resource::Nofile);
        let Some(maximum) = before.maximum else { return };
        setrlimit(Resource::Nofile, Rlimit { current: Some(maximum - 1), maximum: Some(maximum) }).unwrap();
        assert_eq!(raise_limit(), Some(maximum));
        assert_eq!(getrlimit(Resource::Nofile).current, Some(maximum));
    }

    #[test]
    fn connections_leave_half_of_the_descriptors_to_logs() {
        let shares = |configured, limit| {
            let ConnectionShares { api, http, peers, nats, .. } = ConnectionShares::new(configured, false, limit);
            [api, http, peers, nats]
        };
        assert_eq!(shares(10_000, Some(1024)), [512, 32, 64, 256]);
        assert_eq!(shares(10_000, Some(65_536)), [10_000, 1024, 1024, 16_384]);
        assert_eq!(shares(10_000, None), [10_000, 1024, 1024, usize::MAX / 4]);
        assert_eq!(shares(5, Some(0)), [1, 1, 1, 1]);
        let with_http_api = |limit| ConnectionShares::new(10_000, true, Some(limit)).http;
        assert_eq!([0, 65_536, 1 << 20].map(with_http_api), [1, 8192, 10_000]);
    }

    /// The connections of the API, of Kafka and of MQTT, if 10,000 are configured.
    fn divided(protocols: Protocols, limit: Option<u64>) -> [usize; 3] {
        let shares = ConnectionShares::new(10_000, false, limit).with_protocols(protocols, 10_000, limit);
        [shares.api, shares.kafka, shares.mqtt]
    }

    #[test]
    fn the_kafka_listener_shares_the_descriptors_of_the_api() {
        assert_eq!(divided(Protocols::default(), Some(1024)), [512, 0, 0]);
        let kafka = Protocols { has_kafka: true, ..Protocols::default() };
        assert_eq!(divided(kafka, Some(1024)), [256, 256, 0]);
        assert_eq!(divided(kafka, Some(65_536)), [10_000, 10_000, 0]);
        assert_eq!(divided(kafka, None), [10_000, 10_000, 0]);
    }

    #[test]
    fn mqtt_also_gets_the_descriptors_of_a_nats_endpoint_that_is_off() {
        let mqtt = Protocols { has_mqtt: true, ..Protocols::default() };
        assert_eq!(divided(mqtt, Some(20_000)), [5000, 0, 10_000]);
        assert_eq!(divided(Protocols { has_nats_endpoint: true, ..mqtt }, Some(20_000)), [5000, 0, 5000]);
        assert_eq!(divided(Protocols { has_kafka: true, ..mqtt }, Some(20_000)), [3333, 3333, 8333]);
        assert_eq!(divided(mqtt, Some(30_000)), [7500, 0, 10_000]);
        assert_eq!(divided(mqtt, None), [10_000, 0, 10_000]);
    }
}
