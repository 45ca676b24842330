//! Combines the settings of the Kafka listener. Clients connect again to the address that they are told, so a wrong one
//! lets the first request succeed and all others fail. Such addresses are refused at the start.

use std::time::Duration;

use liftbridge_kafka::{GroupRules, KafkaConfig, ListenerAddresses, TopicDefaults};
use thiserror::Error;

use super::addresses::{AddressError, HostPort, bind_address, is_loopback, is_wildcard};
use super::settings::Settings;

const PORT_DEFAULT: u16 = 9092;
const OFFSETS_RETENTION_MIN: Duration = Duration::from_mins(1);
/// The shortest session and heartbeat interval of members with `group.protocol=consumer`, and of share groups.
const SESSION_MIN_MS: i32 = 1000;
const HEARTBEAT_MIN_MS: i32 = 50;

/// The Kafka listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Kafka {
    pub(crate) config: KafkaConfig,
    pub(crate) has_tls: bool,
}

/// What the other settings say.
#[derive(Clone, Copy, Debug)]
pub(super) struct Surroundings<'a> {
    /// The host that clients of the API are told.
    pub(super) advertised_host: &'a str,
    /// Whether the server has peers on other machines.
    pub(super) has_remote_peers: bool,
    pub(super) has_certificate: bool,
}

#[derive(Debug, PartialEq, Eq, Error)]
pub(crate) enum KafkaError {
    #[error("`kafka.listen`: {0}")]
    Listen(AddressError),
    #[error("`kafka.advertise`: {0}")]
    Advertise(AddressError),
    #[error("`kafka.advertise` has {advertised} addresses and `kafka.listen` has {listened}: give one for each")]
    Count { advertised: usize, listened: usize },
    #[error("`kafka.advertise` is `{0}`, where no client can be sent: name the host that clients know this server by")]
    Wildcard(String),
    #[error(
        "Kafka's clients would be sent to `{0}` for this server, and other servers of the cluster are on other machines: \
         set `kafka.listen` and `kafka.advertise` to addresses that all clients reach"
    )]
    Loopback(String),
    #[error("`kafka.tls` requires certificates: set `tls.cert` and `tls.key`")]
    TlsWithoutCertificate,
}

impl Kafka {
    /// `None` if there is no listener.
    pub(super) fn new(settings: &Settings, around: Surroundings<'_>) -> Result<Option<Self>, KafkaError> {
        let listeners = listeners(settings, around)?;
        if listeners.is_empty() {
            return Ok(None);
        }
        let has_tls = if settings.is_given("kafka.tls") { settings.flag("kafka.tls") } else { around.has_certificate };
        if has_tls && !around.has_certificate {
            return Err(KafkaError::TlsWithoutCertificate);
        }
        let count = |name| u32::try_from(settings.number(name)).unwrap_or(u32::MAX);
        let millis = |time: Duration| i32::try_from(time.as_millis()).unwrap_or(i32::MAX);
        let usual = GroupRules::default();
        let session_min = millis(settings.duration("kafka.groups.session.timeout.min")).max(1);
        let session = millis(settings.duration("kafka.groups.consumer.session.timeout")).max(SESSION_MIN_MS);
        let heartbeat = millis(settings.duration("kafka.groups.consumer.heartbeat.interval"));
        let share_session = millis(settings.duration("kafka.groups.share.session.timeout")).max(SESSION_MIN_MS);
        let share_heartbeat = millis(settings.duration("kafka.groups.share.heartbeat.interval"));
        let retention = settings.duration("kafka.groups.offsets.retention").max(OFFSETS_RETENTION_MIN);
        let config = KafkaConfig {
            listeners,
            connections_max: count("limits.connections") as usize,
            request_bytes_max: count("kafka.request.max.bytes") as usize,
            topics: TopicDefaults {
                is_auto_created: settings.flag("kafka.topics.auto.create"),
                partitions: count("kafka.topics.partitions"),
                replicas: count("kafka.topics.replication.factor"),
            },
            groups: GroupRules {
                first_rebalance_delay_ms: millis(settings.duration("kafka.groups.initial.rebalance.delay")).into(),
                session_timeouts_ms: session_min..=session_min.max(*usual.session_timeouts_ms.end()),
                consumer_session_timeout_ms: session,
                consumer_heartbeat_interval_ms: heartbeat.clamp(HEARTBEAT_MIN_MS, session / 2),
                share_session_timeout_ms: share_session,
                share_heartbeat_interval_ms: share_heartbeat.clamp(HEARTBEAT_MIN_MS, share_session / 2),
                offsets_retention_ms: retention.as_millis().try_into().unwrap_or(i64::MAX),
                ..usual
            },
        };
        Ok(Some(Self { config, has_tls }))
    }
}

fn listeners(settings: &Settings, around: Surroundings<'_>) -> Result<Vec<ListenerAddresses>, KafkaError> {
    let is_any_of = |text: &str, words: [&str; 2]| words.iter().any(|word| text.eq_ignore_ascii_case(word));
    let (mut listened, advertised) = (settings.list("kafka.listen"), settings.list("kafka.advertise"));
    listened.retain(|text| !is_any_of(text, ["off", "false"]));
    if !listened.is_empty() && !advertised.is_empty() && advertised.len() != listened.len() {
        return Err(KafkaError::Count { advertised: advertised.len(), listened: listened.len() });
    }
    let mut listeners = Vec::new();
    for (position, text) in listened.iter().enumerate() {
        let default = HostPort::new("127.0.0.1", PORT_DEFAULT);
        let bind = if is_any_of(text, ["on", "true"]) {
            default
        } else {
            bind_address(text, default).map_err(KafkaError::Listen)?
        };
        let derived =
            HostPort::new(if is_wildcard(&bind.host) { around.advertised_host } else { &bind.host }, bind.port);
        let told = match advertised.get(position) {
            Some(text) => bind_address(text, derived).map_err(KafkaError::Advertise)?,
            // Containers on one machine can share `localhost`, but only if the operator says so.
            None if around.has_remote_peers && is_loopback(&derived.host) => {
                return Err(KafkaError::Loopback(derived.host));
            }
            None => derived,
        };
        if is_wildcard(&told.host) {
            return Err(KafkaError::Wildcard(told.host));
        }
        listeners.push(ListenerAddresses { bind, advertised: told });
    }
    Ok(listeners)
}
