//! Combines the settings into the configuration of the server. It checks settings that depend on each other, and
//! derives the defaults that depend on other settings.

mod access;
mod addresses;
mod alternate_addresses;
mod audit;
mod clustering;
mod data_directory;
mod documentation;
mod embedded_nats;
mod file;
mod home_path;
mod http;
mod kafka;
mod kafka_names;
mod key;
mod keys;
mod listed;
mod malformed;
mod master_keys;
mod mqtt;
mod nats;
mod nats_file;
mod nats_syntax;
mod nearest;
mod operations;
mod policy_file;
mod schemas;
mod settings;
mod tiered;
mod user_stores;
mod value;

use std::path::PathBuf;
use std::time::Duration;

use liftbridge_broker::{CursorsConfig, GroupTimeouts, ProducerLimits, ScrubConfig, StreamMetrics};
use liftbridge_http::{ConsoleConfig, HttpApiConfig, HttpTls, InvalidOrigin};
use liftbridge_listener::{ClientAuthorities, TlsFiles};
use liftbridge_nats::AttachmentConfig;
use liftbridge_server_api::LinksConfig;
use liftbridge_types::{AckPolicy, BrokerId, InvalidName, KeyHash, StreamSettings};
use thiserror::Error;

use access::{Access, AccessError, FIRST_USER_VARIABLE};
use addresses::{AddressError, Addresses, ClientSettings};
pub(crate) use addresses::{HostPort, is_loopback, is_wildcard};
pub(crate) use clustering::{Clustering, ClusteringError, PeerListening, SecretSource};
pub(crate) use documentation::Documentation;
pub(crate) use embedded_nats::{EmbeddedNats, EmbeddedNatsError};
use http::{api_limits, console, http, http_api, http_tls};
use kafka::{Kafka, KafkaError, Surroundings};
pub(crate) use listed::Listed;
pub(crate) use master_keys::{KEY_VARIABLE, MasterKeySources};
use mqtt::{Mqtt, MqttError};
pub(crate) use nats::NatsError;
pub(crate) use nats_file::NatsFile;
pub(crate) use operations::{Logging, Stopping};
pub(crate) use schemas::{Registry, Schemas};
pub(crate) use settings::{SettingError, Settings};
pub(crate) use value::Raw;

const QUORUM_KEYS: [&str; 2] = ["clustering.raft.max.quorum.size", "clustering.raft.voters"];
/// With a shorter timeout, a consumer would leave its group at every short pause of a busy machine.
const GROUP_TIMEOUT_MIN: Duration = Duration::from_millis(100);
/// With a shorter interval, a server with little data would read it all the time.
const SCRUB_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// With a shorter timeout, events would be published repeatedly.
const ACTIVITY_TIMEOUT_MIN: Duration = Duration::from_millis(100);

/// The configuration of the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Config {
    pub(crate) addresses: Addresses,
    pub(crate) alternate_addresses: liftbridge_server_api::AlternateAddresses,
    /// `None` = no HTTP listener.
    pub(crate) http: Option<HostPort>,
    /// Whether the HTTP listener counts as one on loopback, whatever its address is.
    pub(crate) http_counts_as_loopback: bool,
    pub(crate) http_tls: HttpTls,
    /// `None` = the HTTP listener serves only health and metrics.
    pub(crate) http_api: Option<HttpApiConfig>,
    /// The limits of the routes on `schemas.listen`.
    pub(crate) registry_api: HttpApiConfig,
    /// `None` = there is no web console.
    pub(crate) console: Option<ConsoleConfig>,
    pub(crate) data_directory: PathBuf,
    /// `false` = the umask alone decides who may read the server's files.
    pub(crate) is_data_private: bool,
    /// `None` = a random id.
    pub(crate) server_id: Option<BrokerId>,
    pub(crate) logging: Logging,
    pub(crate) stopping: Stopping,
    /// `None` = tracing is off.
    pub(crate) tracing: Option<liftbridge_otlp::Tracing>,
    pub(crate) tls: Option<TlsFiles>,
    pub(crate) access: Access,
    /// `None` = the server does not check its files for damage in the background.
    pub(crate) scrub: Option<ScrubConfig>,
    pub(crate) batch_messages_max: usize,
    pub(crate) batch_time_max: Duration,
    pub(crate) message_bytes_max: usize,
    pub(crate) admission_bytes_max: usize,
    pub(crate) read_bytes_max: usize,
    pub(crate) subjects_bytes_max: usize,
    pub(crate) producers: ProducerLimits,
    pub(crate) transaction_timeout_max: Duration,
    /// How long a transactional name is kept without use.
    pub(crate) transactional_name_expiry: Duration,
    pub(crate) queues_bytes_max: usize,
    pub(crate) history_bytes_max: usize,
    pub(crate) key_hash: KeyHash,
    pub(crate) connections_max: usize,
    pub(crate) subscriptions_max: usize,
    pub(crate) snapshot_threshold: u64,
    pub(crate) snapshot_retain: usize,
    pub(crate) stream_defaults: StreamSettings,
    pub(crate) tiered: tiered::Tiered,
    /// The streams that get their own metrics.
    pub(crate) stream_metrics: StreamMetrics,
    pub(crate) master_keys: MasterKeySources,
    /// The number of partitions that are compacted at the same time.
    pub(crate) compactors: usize,
    pub(crate) cursors: CursorsConfig,
    /// `None` = the server does not publish events about the cluster.
    pub(crate) activity: Option<Activity>,
    pub(crate) group_timeouts: GroupTimeouts,
    /// The name of the cluster.
    pub(crate) namespace: String,
    pub(crate) clustering: Clustering,
    /// `None` = there is no endpoint for NATS clients.
    pub(crate) embedded_nats: Option<EmbeddedNats>,
    /// The external NATS servers to connect to, if there are any.
    pub(crate) nats: Option<AttachmentConfig>,
    /// `None` = there is no listener for Kafka's clients.
    pub(crate) kafka: Option<Kafka>,
    /// `None` = there is no listener for MQTT's clients.
    pub(crate) mqtt: Option<Mqtt>,
    pub(crate) schemas: Schemas,
    pub(crate) links: LinksConfig,
    /// Warnings for the operator, which are printed once logging has started.
    pub(crate) warnings: Vec<String>,
}

/// How the server publishes events about the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Activity {
    pub(crate) publish_timeout: Duration,
    pub(crate) ack_policy: AckPolicy,
}

/// The upper limit for the number of partitions that are compacted at the same time. Each may use 96 MiB for its
/// keys.
const COMPACTORS_MAX: usize = 64;

/// Settings that contradict each other. Every error text is one line that tells the user what to do.
#[derive(Debug, PartialEq, Eq, Error)]
pub(crate) enum ConfigError {
    #[error(transparent)]
    Setting(#[from] SettingError),
    #[error(transparent)]
    Clustering(#[from] ClusteringError),
    #[error(transparent)]
    EmbeddedNats(#[from] EmbeddedNatsError),
    #[error(transparent)]
    Nats(#[from] NatsError),
    #[error(transparent)]
    Kafka(#[from] KafkaError),
    #[error(transparent)]
    Mqtt(#[from] MqttError),
    #[error(transparent)]
    Access(#[from] AccessError),
    #[error(transparent)]
    Tracing(#[from] operations::TracingError),
    #[error(transparent)]
    Tiered(#[from] tiered::TieredError),
    #[error(transparent)]
    Schemas(#[from] schemas::SchemasError),
    #[error(transparent)]
    AlternateAddress(#[from] alternate_addresses::AlternateAddressError),
    #[error("`listen`: {0}")]
    Listen(AddressError),
    #[error("`host`: {0}")]
    Host(AddressError),
    #[error("`http.listen`: {0}")]
    HttpListen(AddressError),
    #[error("`http.origins`: {0}")]
    HttpOrigin(InvalidOrigin),
    #[error("`{key}` is not a legal name: {reason}")]
    Name { key: &'static str, reason: InvalidName },
    #[error("`tls.cert` and `tls.key` must be set both or not at all: `{missing}` is missing")]
    HalfTls { missing: &'static str },
    #[error("`tls.client.auth.enabled` asks for client certificates, which requires TLS: set `tls.cert` and `tls.key`")]
    ClientAuthWithoutTls,
    #[error(
        "`tls.client.auth.ca` is set, but clients are not asked for a certificate: set `tls.client.auth.enabled: \
         true`, or remove it"
    )]
    AuthorityWithoutClientAuth,
    #[error("`http.tls` is `{value}`, which requires certificates: set `tls.cert` and `tls.key`, or `http.tls: none`")]
    HttpTlsWithoutCertificate { value: String },
    #[error(
        "`http.tls` is `mutual`, which requires client certificates: set `tls.client.auth.enabled: true`, or \
         `http.tls: server`"
    )]
    MutualHttpWithoutAuthority,
    #[error(
        "`limits.admission.bytes` is {admission}, it must be at least `clustering.replication.max.bytes`, {message}"
    )]
    AdmissionTooSmall { admission: usize, message: usize },
    #[error(
        "`streams.encryption` requires a key: set `{KEY_VARIABLE}` in the environment, `encryption.key.file` or \
         `encryption.key.command`"
    )]
    NoMasterKey,
}

impl Config {
    /// Combines the settings. `variable` looks up environment variables that are not settings.
    pub(crate) fn new(
        settings: Settings,
        variable: impl Fn(&str) -> Option<std::ffi::OsString>,
    ) -> Result<Self, ConfigError> {
        let namespace = settings.text("clustering.namespace").unwrap_or_default();
        check_name("clustering.namespace", &namespace)?;
        let message_bytes_max = size(&settings, "clustering.replication.max.bytes");
        let admission_bytes_max = admission_bytes_max(&settings, message_bytes_max)?;
        let server_id = server_id(&settings)?;
        let clustering = Clustering::new(&settings, server_id.as_ref())?;
        let (addresses, unnamed_host) = addresses(&settings, clustering.peers.as_ref())?;
        let mut warnings = Vec::from_iter(settings.warnings.iter().cloned().chain(unnamed_host));
        warnings.extend(QUORUM_KEYS.into_iter().filter_map(|key| even_quorum(key, settings.number(key))));
        let tls = tls(&settings)?;
        let data_directory =
            settings.path("data.dir").unwrap_or_else(|| data_directory::default(&namespace, &variable));
        Self {
            access: Access::new(&settings, &data_directory, variable(FIRST_USER_VARIABLE), &mut warnings)?,
            kafka: kafka(&settings, &addresses, &clustering, tls.is_some())?,
            mqtt: Mqtt::new(&settings)?,
            console: console(&settings, &addresses)?,
            addresses,
            alternate_addresses: alternate_addresses::parse(&settings.list("alternate.addresses"))?,
            http: http(&settings)?,
            http_counts_as_loopback: settings.flag("http.loopback"),
            http_api: http_api(&settings)?,
            registry_api: api_limits(&settings)?,
            http_tls: http_tls(&settings, tls.as_ref())?,
            data_directory,
            is_data_private: settings.flag("data.private"),
            server_id,
            logging: operations::logging(&settings),
            stopping: operations::stopping(&settings),
            tracing: operations::tracing(&settings, &variable, &mut warnings)?,
            tls,
            scrub: scrub(&settings),
            batch_messages_max: size(&settings, "batch.max.messages"),
            batch_time_max: settings.duration("batch.max.time"),
            message_bytes_max,
            admission_bytes_max,
            subjects_bytes_max: size(&settings, "limits.subjects.bytes"),
            read_bytes_max: size(&settings, "limits.read.bytes"),
            producers: producers(&settings),
            queues_bytes_max: size(&settings, "limits.queues.bytes"),
            history_bytes_max: size(&settings, "limits.history.bytes"),
            key_hash: settings.text("streams.key.hash").and_then(|name| KeyHash::named(&name)).unwrap_or_default(),
            transaction_timeout_max: settings.duration("transactions.timeout.max").max(Duration::from_mins(1)),
            transactional_name_expiry: settings.duration("transactions.expire.after").max(Duration::from_secs(1)),
            connections_max: size(&settings, "limits.connections"),
            subscriptions_max: size(&settings, "limits.subscriptions"),
            snapshot_threshold: positive(settings.number("clustering.raft.snapshot.threshold")).unwrap_or(8192),
            snapshot_retain: size(&settings, "clustering.raft.snapshot.retain"),
            stream_defaults: stream_defaults(&settings),
            tiered: tiered::Tiered::new(&settings, &mut warnings)?,
            stream_metrics: stream_metrics(&settings),
            master_keys: master_keys(&settings, variable(KEY_VARIABLE))?,
            nats: nats::attachment(&settings, &namespace)?,
            compactors: size(&settings, "streams.compact.max.goroutines").clamp(1, COMPACTORS_MAX),
            cursors: cursors(&settings),
            activity: activity(&settings),
            group_timeouts: group_timeouts(&settings),
            namespace,
            clustering,
            embedded_nats: EmbeddedNats::new(&settings)?,
            links: links(&settings, message_bytes_max),
            schemas: Schemas::new(&settings, &mut warnings)?,
            warnings,
        }
        .with_safe_listeners()
    }

    fn with_safe_listeners(self) -> Result<Self, ConfigError> {
        self.access.check_listener("listen", &self.addresses.bind.host, self.tls.is_some())?;
        if let Some(http) = self.http.as_ref().filter(|_| self.http_api.is_some() || self.console.is_some()) {
            self.access.check_listener("http.listen", &http.host, self.http_tls != HttpTls::None)?;
        }
        if let Some(registry) = &self.schemas.listen {
            self.access.check_listener("schemas.listen", &registry.host, self.http_tls != HttpTls::None)?;
        }
        if let Some(Mqtt { config, has_tls }) = &self.mqtt {
            self.access.check_listener("mqtt.listen", &config.address.host, *has_tls)?;
        }
        if let Some(Kafka { config, has_tls }) = &self.kafka {
            config
                .listeners
                .iter()
                .try_for_each(|it| self.access.check_listener("kafka.listen", &it.bind.host, *has_tls))?;
        }
        Ok(self)
    }
}

fn kafka(
    settings: &Settings,
    addresses: &Addresses,
    clustering: &Clustering,
    has_certificate: bool,
) -> Result<Option<Kafka>, KafkaError> {
    let peer_address = clustering.peers.as_ref().map(|peers| peers.advertised.as_ref().unwrap_or(&peers.bind));
    let has_remote_peers = peer_address.is_some_and(|address| !is_loopback(&address.host));
    Kafka::new(
        settings,
        Surroundings { advertised_host: &addresses.advertised_host, has_remote_peers, has_certificate },
    )
}

fn stream_metrics(settings: &Settings) -> StreamMetrics {
    match settings.text("metrics.streams").as_deref() {
        Some("all") => StreamMetrics::All,
        Some("none") => StreamMetrics::None,
        _ => StreamMetrics::Auto,
    }
}

/// The addresses for clients, and a warning if no setting provides one.
fn addresses(settings: &Settings, peers: Option<&PeerListening>) -> Result<(Addresses, Option<String>), ConfigError> {
    let (listen, host) = (settings.text("listen"), settings.text("host"));
    let given = ClientSettings {
        listen: listen.as_deref(),
        host: host.as_deref(),
        port: u16::try_from(settings.number("port")).unwrap_or(u16::MAX),
        port_is_given: settings.is_given("port"),
        peer_host: peers.map(|peers| peers.advertised.as_ref().unwrap_or(&peers.bind).host.as_str()),
    };
    let addresses = addresses::resolve(given).map_err(|reason| match reason {
        AddressError::Host { .. } => ConfigError::Host(reason),
        AddressError::Address { .. } | AddressError::Port { .. } | AddressError::Nowhere { .. } => {
            ConfigError::Listen(reason)
        }
    })?;
    let warning = addresses::warning(given, &addresses);
    Ok((addresses, warning))
}

/// Warns about an even number of voters. With one voter less, the cluster survives the loss of as many servers.
fn even_quorum(key: &str, voters_max: u64) -> Option<String> {
    let is_even = voters_max > 0 && voters_max.is_multiple_of(2);
    is_even.then(|| {
        let (fewer, more) = (voters_max - 1, voters_max.saturating_add(1));
        format!(
            "`{key}` is {voters_max}: no more servers may be lost than of {fewer} that vote; set it \
             to {more}, or to {fewer}"
        )
    })
}

fn master_keys(settings: &Settings, variable: Option<std::ffi::OsString>) -> Result<MasterKeySources, ConfigError> {
    let (file, command) = (settings.path("encryption.key.file"), settings.text("encryption.key.command"));
    let sources = MasterKeySources { variable: variable.filter(|key| !key.is_empty()), file, command };
    if settings.flag("streams.encryption") && !sources.is_any() { Err(ConfigError::NoMasterKey) } else { Ok(sources) }
}

fn server_id(settings: &Settings) -> Result<Option<BrokerId>, ConfigError> {
    const KEY: &str = "clustering.server.id";
    let id = settings.text(KEY).map(|id| check_name(KEY, &id)).transpose()?;
    Ok(id)
}

fn check_name(key: &'static str, name: &str) -> Result<BrokerId, ConfigError> {
    BrokerId::new(name).map_err(|reason| ConfigError::Name { key, reason })
}

fn tls(settings: &Settings) -> Result<Option<TlsFiles>, ConfigError> {
    let wants_client_certificates = settings.flag("tls.client.auth.enabled");
    if !wants_client_certificates && settings.path("tls.client.auth.ca").is_some() {
        return Err(ConfigError::AuthorityWithoutClientAuth);
    }
    let (certificate, key) = match (settings.path("tls.cert"), settings.path("tls.key")) {
        (Some(certificate), Some(key)) => (certificate, key),
        (None, None) if wants_client_certificates => return Err(ConfigError::ClientAuthWithoutTls),
        (None, None) => return Ok(None),
        (Some(_), None) => return Err(ConfigError::HalfTls { missing: "tls.key" }),
        (None, Some(_)) => return Err(ConfigError::HalfTls { missing: "tls.cert" }),
    };
    let authorities = settings.path("tls.client.auth.ca").map_or(ClientAuthorities::System, ClientAuthorities::File);
    Ok(Some(TlsFiles { certificate, key, client_authorities: wants_client_certificates.then_some(authorities) }))
}

fn stream_defaults(settings: &Settings) -> StreamSettings {
    let built_in = StreamSettings::default();
    let limit = |name| positive(settings.number(name));
    let age = |name| Some(settings.duration(name)).filter(|age| !age.is_zero());
    StreamSettings {
        retention_max_bytes: limit("streams.retention.max.bytes"),
        retention_max_messages: limit("streams.retention.max.messages"),
        retention_max_age: age("streams.retention.max.age"),
        cleaner_interval: age("streams.cleaner.interval")
            .map_or(built_in.cleaner_interval, |age| age.max(StreamSettings::INTERVAL_MIN)),
        segment_max_bytes: limit("streams.segment.max.bytes").unwrap_or(built_in.segment_max_bytes),
        segment_max_age: age("streams.segment.max.age").map(|age| age.max(StreamSettings::INTERVAL_MIN)),
        compact_enabled: settings.flag("streams.compact.enabled"),
        compact_lag_min: settings.duration("streams.compact.min.lag"),
        compact_lag_max: age("streams.compact.max.lag").map(|age| age.max(StreamSettings::INTERVAL_MIN)),
        min_isr: limit("clustering.min.insync.replicas").and_then(|count| u32::try_from(count).ok()),
        optimistic_concurrency_control: settings.flag("streams.concurrency.control"),
        auto_pause_time: age("streams.auto.pause.time").map(|age| age.max(StreamSettings::INTERVAL_MIN)),
        auto_pause_disable_if_subscribers: settings.flag("streams.auto.pause.disable.if.subscribers"),
        compression: settings.compression("streams.compression"),
        encryption: settings.flag("streams.encryption"),
        sync: settings.sync("log.sync"),
        duplicate_window: settings.duration("streams.duplicate.window").min(StreamSettings::DUPLICATE_WINDOW_MAX),
        tiered: settings.flag("storage.tiered.enabled"),
        local_retention: positive(settings.number("storage.tiered.local.retention.hours")).map(Duration::from_hours),
        local_retention_bytes: positive(settings.number("storage.tiered.local.retention.bytes")),
        ..built_in
    }
}

fn links(settings: &Settings, message_bytes_max: usize) -> LinksConfig {
    let bytes_max = size(settings, "limits.links.bytes") as u64;
    LinksConfig { directory: settings.path("links.directory"), bytes_max, message_bytes_max, ..LinksConfig::default() }
}

fn producers(settings: &Settings) -> ProducerLimits {
    ProducerLimits {
        producers_bytes_max: size(settings, "limits.producers.bytes"),
        ids_bytes_max: size(settings, "limits.message.ids.bytes"),
        // A producer must outlast the time for which its client sends a message again.
        expire_after: settings.duration("producers.expire.after").max(Duration::from_mins(1)),
    }
}

fn cursors(settings: &Settings) -> CursorsConfig {
    let number = |name| u32::try_from(settings.number(name)).unwrap_or(u32::MAX);
    // Values below one mean a replica on every server, also on those that join later.
    let replicas = match number("cursors.stream.replication.factor") {
        0 => u32::MAX,
        replicas => replicas,
    };
    CursorsConfig { partitions: number("cursors.stream.partitions"), replicas }
}

fn activity(settings: &Settings) -> Option<Activity> {
    let ack_policy = match settings.text("activity.stream.publish.ack.policy").as_deref() {
        Some("none") => AckPolicy::None,
        Some("leader") => AckPolicy::Leader,
        _ => AckPolicy::All,
    };
    let publish_timeout = settings.duration("activity.stream.publish.timeout").max(ACTIVITY_TIMEOUT_MIN);
    settings.flag("activity.stream.enabled").then_some(Activity { publish_timeout, ack_policy })
}

fn group_timeouts(settings: &Settings) -> GroupTimeouts {
    let timeout = |name| settings.duration(name).max(GROUP_TIMEOUT_MIN);
    GroupTimeouts { consumer: timeout("groups.consumer.timeout"), coordinator: timeout("groups.coordinator.timeout") }
}

fn scrub(settings: &Settings) -> Option<ScrubConfig> {
    let interval = settings.duration("log.scrub.interval").max(SCRUB_INTERVAL_MIN);
    positive(settings.number("log.scrub.rate")).map(|bytes_per_second| ScrubConfig { bytes_per_second, interval })
}

fn positive(number: u64) -> Option<u64> {
    Some(number).filter(|number| *number > 0)
}

fn size(settings: &Settings, name: &str) -> usize {
    usize::try_from(settings.number(name)).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests;

/// The memory for messages that are not stored yet. The largest message must fit into it.
fn admission_bytes_max(settings: &Settings, message_bytes_max: usize) -> Result<usize, ConfigError> {
    let admission = size(settings, "limits.admission.bytes");
    if admission < message_bytes_max {
        return Err(ConfigError::AdmissionTooSmall { admission, message: message_bytes_max });
    }
    Ok(admission)
}
