//! Runs the server from its start to its end.
//!
//! This module decides in which order the parts start and stop. Everything that can fail does so before the server
//! prints its ready line, with its addresses, to standard output.

mod check;
mod edges;
mod guard;
mod nats_endpoint;
mod nats_servers;
mod numbered_zone;
mod peer_listener;
mod privacy;
mod registry;
mod reload;
mod start_error;
mod stop;

use std::fs;
use std::io::Write as _;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use liftbridge_broker::{ActivityConfig, Broker, BrokerConfig, RELEASE};
use liftbridge_commitlog::{DirectoryLock, DiskVolume, KeyRing};
use liftbridge_diagnostics::{Inspector, MetricsPage, RecorderInstalled};
use liftbridge_gate::Gate;
use liftbridge_http::{HttpConfig, HttpListener, HttpTls, ServeMqtt};
use liftbridge_jetstream::JetStream;
use liftbridge_kafka::{CurrentTls, GroupRules, KafkaConfig, KafkaListener};
use liftbridge_listener::Tls;
use liftbridge_mqtt::MqttListener;
use liftbridge_server_api::{Server, ServerConfig, activity_event};
use liftbridge_table_writer::{TableWriters, WriterConfig};
use liftbridge_types::{BrokerId, HostPort};
use rand::RngExt as _;
use rand::distr::Alphanumeric;
use tokio::runtime::{Builder, Runtime};
use tracing::{info, warn};

use crate::arguments::Arguments;
use crate::certificates::Certificates;
use crate::config::{Activity, Config, Listed};
use crate::descriptors::{self, ConnectionShares, Protocols};
use crate::diagnostics::Process;
use crate::in_process::Addresses;
use crate::logging::Log;
use crate::master_keys::{self, MasterKeysError};
use crate::supervisor::{Asked, Supervisor};
use crate::{platform, systemd};
pub(crate) use check::check_files;
use edges::Edges;
use guard::Guard;
use nats_endpoint::NatsEndpoint;
use nats_servers::NatsServers;
use numbered_zone::bindable;
use peer_listener::{PeerListener, cluster};
use reload::Live;
use start_error::StartError;
use stop::{FAST_GRACE, stop};

/// The memory of large buffers that wait for the next request or read.
const UNUSED_BUFFER_BYTES_MAX: usize = 128 * 1024 * 1024;
/// Those that wait for this long, or up to twice as long, are freed.
const UNUSED_BUFFER_TIME: Duration = Duration::from_secs(5);

/// The socket of `liftbridge-admin --local`, in the data directory.
const LOCAL_SOCKET: &str = "admin.sock";
/// The most threads for blocking calls, such as rendering the page with metrics. Partitions have their own threads.
const BLOCKING_THREADS_MAX: usize = 32;
/// The length of a random server id. Clients receive the id with each partition, so it is short. In clusters of 100
/// servers, two servers get the same id in about one of 40 billion clusters. The second of them is then refused when
/// it joins.
const SERVER_ID_LENGTH: usize = 8;

/// Runs the server until it is asked to stop.
pub(crate) fn run(
    config: Config,
    listed: Listed,
    arguments: Arguments,
    supervisor: Supervisor,
    revision: Option<&'static str>,
) -> Result<(), StartError> {
    let has_process = supervisor.gives_process();
    if has_process {
        privacy::hide_new_files(&config);
        liftbridge_commitlog::buffers::keep_up_to(UNUSED_BUFFER_BYTES_MAX);
    }
    let log = Log::start(&config.logging, has_process);
    let process = Process::new(log, listed, config.data_directory.clone(), revision);
    for warning in &config.warnings {
        warn!("{warning}");
    }
    if config.master_keys.is_any() {
        master_keys::keep_out_of_core_dumps();
    }
    // The server does not handle signals yet, so they end the process, even if the command for the keys hangs.
    let keys = master_keys(&config)?;
    let limit = descriptors::raise_limit();
    descriptors::grow_table(limit);
    let runtime = runtime().map_err(StartError::Runtime)?;
    let shares =
        ConnectionShares::new(config.connections_max, config.http_api.is_some() || config.console.is_some(), limit);
    let protocols = Protocols {
        has_kafka: config.kafka.is_some(),
        has_mqtt: config.mqtt.is_some(),
        has_nats_endpoint: config.embedded_nats.is_some(),
    };
    let shares = shares.with_protocols(protocols, config.connections_max, limit);
    let shares = if config.schemas.listen.is_some() { shares.with_registry(limit) } else { shares };
    let prepared =
        Prepared { config, process, arguments, keys, shares, log_files_max: descriptors::share_of_logs(limit) };
    if has_process {
        runtime.spawn(free_stale_buffers());
    }
    let outcome = runtime.block_on(start_and_serve(prepared, supervisor));
    // The remaining tasks have no more work that matters to a client or another server.
    runtime.shutdown_timeout(FAST_GRACE);
    outcome
}

async fn free_stale_buffers() {
    loop {
        tokio::time::sleep(UNUSED_BUFFER_TIME).await;
        liftbridge_commitlog::buffers::free_stale();
    }
}

/// Reads the master keys that can be read. If the settings ask for encryption of all data, including the metadata,
/// every source must be readable.
fn master_keys(config: &Config) -> Result<KeyRing, StartError> {
    let sources = &config.master_keys;
    let keys = if config.stream_defaults.encryption { sources.read_all()? } else { sources.read_available() };
    Ok(KeyRing::new(keys).map_err(MasterKeysError::Names)?)
}

/// A runtime with at least two worker threads, so that one busy task cannot block all others.
fn runtime() -> std::io::Result<Runtime> {
    let workers = std::thread::available_parallelism().map_or(2, |count| count.get().max(2));
    Builder::new_multi_thread()
        .worker_threads(workers)
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .thread_name("liftbridge")
        .enable_all()
        .build()
}

/// What is read and decided before the runtime runs.
struct Prepared {
    config: Config,
    process: Arc<Process>,
    arguments: Arguments,
    keys: KeyRing,
    shares: ConnectionShares,
    log_files_max: u64,
}

async fn start_and_serve(prepared: Prepared, mut supervisor: Supervisor) -> Result<(), StartError> {
    let Prepared { config, process, arguments, keys, shares, log_files_max } = prepared;
    supervisor.listen().map_err(StartError::Signals)?;
    let starting = systemd::begin();
    tokio::spawn(Arc::clone(&process.log).end_changes());
    let guard = Guard::open(&config)?;
    let schemas = registry::open(&config.schemas)?;
    let mut lock = lock_data_directory(&config)?;
    let tls = config.tls.clone().map(Tls::load).transpose()?.map(Arc::new);
    let peers = PeerListener::bind(&config, shares.peers).await?;
    process.watch_certificates(Certificates { client: tls.clone(), peer: peers.as_ref().and_then(PeerListener::tls) });
    let inspector = Inspector::new(metrics_page()?, Arc::clone(&process) as _);
    let mqtt = bind_mqtt(&config, tls.clone()).await?;
    let ApiListeners { server, http, registry } =
        bind_grpc_and_http(&config, shares, tls.clone(), guard.gate.clone(), inspector, mqtt.as_ref()).await?;
    let nats = NatsEndpoint::bind(&config, tls.clone(), shares.nats, peers.as_ref(), guard.gate.clone()).await?;
    let kafka = bind_kafka(&config, tls.clone(), shares.kafka).await?;
    let mut edges = Edges { server, http, registry, peers, nats, kafka, mqtt, tls, guard };
    let revision = process.revision;
    let configured = broker_config(&config, &edges.server, edges.peers.as_ref());
    let broker_config = BrokerConfig { keys, schemas, log_files_max, revision, ..configured };
    let Some(broker) = start_broker(broker_config, &config, &mut lock, &mut edges, &mut supervisor).await? else {
        return Ok(());
    };
    warn_about_id(&config, broker.id());
    privacy::hide_present_files(&config, &broker.cluster_id());
    process.report_to(&broker);
    let mut live = Live::start(&config, arguments, process, broker.id().clone());
    tokio::spawn(broker.admin().keep_history());
    edges.guard.begin(&config).await?;
    let _table_writers = start_tables(&broker, &config, &edges);
    // A server without the endpoint may lead a stream of this API, too.
    let jetstream = JetStream::start(broker.clone(), edges.nats.as_ref().map(|nats| nats.endpoint.subscribers()));
    if let Some(nats) = &mut edges.nats {
        nats.serve(&broker, &jetstream, &config.namespace, edges.peers.as_ref());
    }
    let nats_servers =
        NatsServers::attach(config.nats.as_ref(), &broker, &config.namespace, edges.peers.as_ref()).await?;
    edges.serve(&broker).await;
    if let Some(kafka) = &mut edges.kafka {
        kafka.serve(&broker, edges.guard.gate.clone()).await;
    }
    if let Some(mqtt) = &mut edges.mqtt {
        mqtt.serve(&broker, edges.guard.gate.clone(), shares.mqtt);
    }
    drop(starting);
    if let Some(url) = http_url(&config, &edges).filter(|_| config.console.is_some()) {
        info!("the console is at {url}/console/");
    }
    announce("ready", &config, &edges, &supervisor);
    systemd::ready();
    let threads = tokio::runtime::Handle::current().metrics().num_workers();
    info!(id = %broker.id(), version = RELEASE, revision, tls = config.tls.is_some(), threads, "serving");
    let obeying = async {
        while supervisor.next().await == Asked::Reload {
            live.reload(&edges);
        }
    };
    let expelled = tokio::select! {
        () = obeying => None,
        reason = broker.expelled() => Some(reason),
    };
    let stopped = stop(&edges, nats_servers, &broker, &mut supervisor, live.stopping).await;
    tokio::join!(edges.guard.stop(), live.stop(stopped.deadline));
    match expelled {
        Some(reason) => Err(StartError::Expelled { reason }),
        None if stopped.is_complete => Ok(()),
        None => Err(StartError::StopIncomplete),
    }
}

fn start_tables(broker: &Broker, config: &Config, edges: &Edges) -> TableWriters {
    if let Some(url) = http_url(config, edges).filter(|_| config.http_api.is_some()) {
        broker.tables().set_catalog(format!("{url}/iceberg"));
    }
    TableWriters::start(broker.clone(), WriterConfig::default())
}

/// Starts the broker. Returns `None` if the process is asked to stop first. Opening many partitions takes a while.
/// If that is interrupted, the next start recovers the logs. If the broker has to wait for the other servers of its
/// cluster, it already answers questions about the cluster.
async fn start_broker(
    broker_config: BrokerConfig,
    config: &Config,
    lock: &mut DirectoryLock,
    edges: &mut Edges,
    supervisor: &mut Supervisor,
) -> Result<Option<Broker>, StartError> {
    let begun = tokio::select! {
        begun = Broker::begin(broker_config) => Some(begun?),
        () = supervisor.stop() => None,
    };
    lock.keep_file();
    let Some((broker, start)) = begun else { return Ok(None) };
    edges.guard.attach(config, &broker);
    let mut finished = pin!(start.finish());
    tokio::select! {
        finished = &mut finished => return Ok(finished.map(|()| Some(broker))?),
        () = broker.kept_waiting() => {}
        () = supervisor.stop() => return Ok(None),
    }
    edges.serve(&broker).await;
    warn!(reason = broker.ready().err(), "not ready: only questions about the cluster are answered");
    announce("waiting", config, edges, supervisor);
    systemd::status(&broker.ready().err().unwrap_or_default());
    tokio::select! {
        finished = finished => Ok(finished.map(|()| Some(broker))?),
        () = supervisor.stop() => {
            edges.stop(Duration::ZERO).await;
            Ok(None)
        }
    }
}

async fn bind_kafka(
    config: &Config,
    tls: Option<Arc<Tls>>,
    connections_max: usize,
) -> Result<Option<KafkaListener>, StartError> {
    let Some(kafka) = &config.kafka else { return Ok(None) };
    let tls = tls.filter(|_| kafka.has_tls).map(|tls| Arc::new(move || tls.current()) as CurrentTls);
    Ok(Some(KafkaListener::bind(KafkaConfig { connections_max, ..kafka.config.clone() }, tls).await?))
}

async fn bind_mqtt(config: &Config, tls: Option<Arc<Tls>>) -> Result<Option<MqttListener>, StartError> {
    let Some(mqtt) = &config.mqtt else { return Ok(None) };
    let tls = tls.filter(|_| mqtt.has_tls).map(|tls| Arc::new(move || tls.current()) as CurrentTls);
    Ok(Some(MqttListener::bind(mqtt.config.clone(), tls).await?))
}

fn warn_about_id(config: &Config, id: &BrokerId) {
    if let Some(configured) = config.server_id.as_ref().filter(|configured| *configured != id) {
        warn!(stored = %id, %configured, "using the server id stored in the data directory instead of the configured one");
    }
    if config.alternate_addresses.leave_out(id.as_str()) {
        warn!(%id, "`alternate.addresses` has no entry with this server's id, so clients in the other network are told its usual address");
    }
}

fn lock_data_directory(config: &Config) -> Result<DirectoryLock, StartError> {
    let directory = &config.data_directory;
    let unusable = |error| StartError::DataDirectory { directory: directory.clone(), error };
    fs::create_dir_all(directory).and_then(|()| liftbridge_directories::sync_path_to(directory)).map_err(unusable)?;
    Ok(DirectoryLock::acquire_on_trial(directory)?)
}

fn metrics_page() -> Result<MetricsPage, StartError> {
    // A process has one recorder, however many servers it runs.
    static PAGE: OnceLock<Result<MetricsPage, RecorderInstalled>> = OnceLock::new();
    let page = PAGE.get_or_init(MetricsPage::install).clone()?;
    liftbridge_gate::describe_metrics();
    liftbridge_listener::describe_metrics();
    liftbridge_server_api::describe_metrics();
    liftbridge_http::describe_metrics();
    liftbridge_peer::describe_metrics();
    Ok(page)
}

/// The listeners that stop together.
struct ApiListeners {
    server: Server,
    http: Option<HttpListener>,
    registry: Option<HttpListener>,
}

async fn bind_grpc_and_http(
    config: &Config,
    shares: ConnectionShares,
    tls: Option<Arc<Tls>>,
    gate: Gate,
    inspector: Arc<Inspector>,
    mqtt: Option<&MqttListener>,
) -> Result<ApiListeners, StartError> {
    let grpc = ServerConfig {
        grpc_address: bindable(&config.addresses.bind),
        alternate_addresses: config.alternate_addresses.clone(),
        tls: tls.clone(),
        connections_max: shares.api,
        message_bytes_max: config.message_bytes_max,
        links: config.links.clone(),
        inspector: Arc::clone(&inspector),
        gate: gate.clone(),
        local_socket: Some(config.data_directory.join(LOCAL_SOCKET)),
    };
    let server = Server::bind(grpc).await?;
    let http_at = |address| HttpConfig {
        address: bindable(address),
        connections_max: shares.http,
        counts_as_loopback: config.http_counts_as_loopback,
        api: config.http_api.clone(),
        console: config.console.clone(),
        mqtt: mqtt.map(MqttListener::service).map(|it| ServeMqtt(Arc::new(move |pipe, client| it.serve(pipe, client)))),
        certificates: tls.clone(),
        tls: config.http_tls,
        message_bytes_max: config.message_bytes_max,
        inspector: Arc::clone(&inspector),
        are_metrics_open: config.access.are_metrics_open,
        gate: gate.clone(),
    };
    let (mut http, mut registry) = (None, None);
    if let Some(address) = &config.http {
        http = Some(HttpListener::bind(http_at(address), server.lifetime()).await?);
    }
    if let Some(address) = &config.schemas.listen {
        let api = Some(config.registry_api.clone());
        let own = HttpConfig { connections_max: shares.registry, api, console: None, ..http_at(address) };
        registry = Some(HttpListener::bind_registry(own, server.lifetime()).await.map_err(StartError::RegistryBind)?);
    }
    Ok(ApiListeners { server, http, registry })
}

fn broker_config(config: &Config, server: &Server, peers: Option<&PeerListener>) -> BrokerConfig {
    let volume = Arc::new(DiskVolume::new(config.data_directory.clone()));
    let server_id = config.server_id.clone().unwrap_or_else(random_server_id);
    BrokerConfig {
        advertised_host: config.addresses.advertised_host.clone(),
        advertised_port: config.addresses.advertised_port.unwrap_or_else(|| server.grpc_address().port()),
        stream_defaults: config.stream_defaults.clone(),
        stream_metrics: config.stream_metrics,
        key_source: Some(Arc::new(config.master_keys.clone())),
        compactors: config.compactors,
        scrub: config.scrub,
        boot_id: platform::boot_id(),
        batch_messages_max: config.batch_messages_max,
        batch_time_max: config.batch_time_max,
        message_bytes_max: config.message_bytes_max,
        admission_bytes_max: config.admission_bytes_max,
        read_bytes_max: config.read_bytes_max,
        subjects_bytes_max: config.subjects_bytes_max,
        producers: config.producers,
        transactions: liftbridge_transactions::Rules {
            timeout_max: config.transaction_timeout_max,
            expiry: config.transactional_name_expiry,
            ..Default::default()
        },
        queues_bytes_max: config.queues_bytes_max as u64,
        history_bytes_max: config.history_bytes_max,
        key_hash: config.key_hash,
        subscriptions_max: config.subscriptions_max,
        snapshot_threshold: config.snapshot_threshold,
        snapshot_retain: config.snapshot_retain,
        cursors: config.cursors,
        has_kafka_listener: config.kafka.is_some(),
        mqtt_session_expiry_max: config.mqtt.as_ref().map(|mqtt| mqtt.config.session_expiry_max),
        kafka_groups: config
            .kafka
            .as_ref()
            .map_or_else(GroupRules::without_listener, |kafka| kafka.config.groups.clone()),
        activity: config.activity.map(|Activity { publish_timeout, ack_policy }| ActivityConfig {
            publish_timeout,
            ack_policy,
            encode: activity_event,
        }),
        group_timeouts: config.group_timeouts,
        cluster: cluster(config, peers),
        archive: config.tiered.for_broker(),
        ..BrokerConfig::new(volume, server_id)
    }
}

fn random_server_id() -> BrokerId {
    let id: String = rand::rng().sample_iter(Alphanumeric).take(SERVER_ID_LENGTH).map(char::from).collect();
    BrokerId::new(&id).expect("letters and digits are legal in names")
}

/// Where a browser finds the console, if it is on.
fn http_url(config: &Config, edges: &Edges) -> Option<String> {
    let address = edges.http.as_ref().map(HttpListener::address)?;
    let scheme = if config.http_tls == HttpTls::None { "http" } else { "https" };
    let host = if !address.ip().is_unspecified() {
        address.ip().to_string()
    } else if config.http_counts_as_loopback {
        "localhost".to_owned()
    } else {
        config.addresses.advertised_host.clone()
    };
    Some(format!("{scheme}://{}", HostPort::new(&host, address.port())))
}

/// Prints the addresses and the state of the server in one line that programs can parse. If standard output is
/// closed, the server runs on.
fn announce(how: &str, config: &Config, edges: &Edges, supervisor: &Supervisor) {
    let addresses = Addresses {
        grpc: edges.server.grpc_address(),
        http: edges.http.as_ref().map(HttpListener::address),
        peer: edges.peers.as_ref().map(|peers| peers.network.address()),
        nats: edges.nats.as_ref().map(|nats| nats.endpoint.address()),
        kafka: edges.kafka.iter().flat_map(KafkaListener::addresses).copied().collect(),
        mqtt: edges.mqtt.as_ref().and_then(MqttListener::address),
        schemas: edges.registry.as_ref().map(HttpListener::address),
    };
    if let Supervisor::Caller { listening, .. } = supervisor {
        // The caller waits only for the first of these.
        return drop(listening.send(addresses));
    }
    let Addresses { grpc, http, peer, nats, kafka, mqtt, schemas } = addresses;
    let http = http.map_or_else(|| "off".to_owned(), |address| address.to_string());
    let named = |name: &str, address: &SocketAddr| format!(" {name}={address}");
    let (peer, nats) = (peer.iter().map(|it| named("peer", it)), nats.iter().map(|it| named("nats", it)));
    let (kafka, schemas) = (kafka.iter().map(|it| named("kafka", it)), schemas.iter().map(|it| named("schemas", it)));
    let others: String =
        peer.chain(nats).chain(kafka).chain(schemas).chain(mqtt.iter().map(|it| named("mqtt", it))).collect();
    let mut stdout = std::io::stdout();
    let line = format!("{how}: grpc={grpc} http={http}{others} data={}", config.data_directory.display());
    systemd::status(&line);
    let _ = writeln!(stdout, "liftbridged {line}");
    let _ = stdout.flush();
}
