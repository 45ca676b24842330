//! Starts the embedded endpoint for NATS clients. The server's own settings take precedence over the endpoint's
//! configuration file.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::{Broker, PeerFrames};
use liftbridge_gate::Gate;
use liftbridge_jetstream::JetStream;
use liftbridge_listener::Tls;
use liftbridge_nats::{
    AdvertisedAddress, AtomicBatches, AttachedServers, Endpoint, EndpointConfig, EndpointLimits, EndpointTls,
    MessageSink, NatsSubscribers, SubjectSink,
};
use tracing::warn;

use super::numbered_zone::bindable;
use super::peer_listener::PeerListener;
use super::start_error::StartError;
use crate::config::{Config, EmbeddedNats, HostPort, NatsFile, is_loopback, is_wildcard};

/// A larger file is not a configuration.
const FILE_BYTES_MAX: u64 = 1024 * 1024;
/// The default time limit for a TLS handshake.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(5);

/// The endpoint, with everything that is needed to read its configuration file again.
pub(super) struct NatsEndpoint {
    pub(super) endpoint: Endpoint,
    /// The path of the file, and its contents at the start.
    file: Option<(PathBuf, NatsFile)>,
    server_tls: Option<Arc<Tls>>,
    has_jetstream: bool,
}

impl NatsEndpoint {
    /// Starts to listen, if the settings ask for a NATS endpoint. If the endpoint has no certificates of its own, it
    /// uses those of the server.
    pub(super) async fn bind(
        config: &Config,
        server_tls: Option<Arc<Tls>>,
        connections_max: usize,
        peers: Option<&PeerListener>,
        gate: Gate,
    ) -> Result<Option<Self>, StartError> {
        let Some(embedded) = &config.embedded_nats else { return Ok(None) };
        let file = embedded.file.as_deref().map(read).transpose()?.unwrap_or_default();
        for warning in &file.warnings {
            warn!("{warning}");
        }
        let tls = tls(&file, server_tls.as_ref())?;
        let started_with = embedded.file.clone().map(|path| (path, file.clone()));
        let listen = address(embedded, &file);
        let advertised = peers.and_then(|peers| {
            advertised(&file, [&listen.host, &config.addresses.advertised_host], peers.advertised_host())
        });
        // Outside NATS servers may have a JetStream of their own.
        let has_jetstream = !file.disables_jetstream && config.nats.is_none();
        let unsaid = EndpointConfig::new(bindable(&listen));
        let endpoint = EndpointConfig {
            limits: EndpointLimits { connections_max: file.limits.connections_max.min(connections_max), ..file.limits },
            server_name: file.server_name,
            authorization: file.authorization,
            authorization_time_max: file.authorization_time_max.unwrap_or(unsaid.authorization_time_max),
            tls,
            ping_interval: file.ping_interval.unwrap_or(unsaid.ping_interval),
            unanswered_pings_max: file.unanswered_pings_max.unwrap_or(unsaid.unanswered_pings_max),
            write_time_max: file.write_time_max.unwrap_or(unsaid.write_time_max),
            frames: peers.map(|peers| -> Arc<dyn PeerFrames> { peers.tunnels.clone() }),
            advertised,
            has_jetstream,
            ..unsaid
        };
        Ok(Some(Self {
            endpoint: Endpoint::bind(endpoint, gate).await?,
            file: started_with,
            server_tls,
            has_jetstream,
        }))
    }

    /// Starts to accept clients. Streams then receive the messages that NATS clients publish, and NATS clients
    /// receive the messages that are published through the API.
    pub(super) fn serve(
        &mut self,
        broker: &Broker,
        jetstream: &Arc<JetStream>,
        namespace: &str,
        peers: Option<&PeerListener>,
    ) {
        self.endpoint.follow_cluster(broker.clone());
        let network = self.endpoint.network();
        broker.publishing().attach(Arc::new(NatsSubscribers::new(Arc::clone(&network))));
        let peer_address = peers.map(PeerListener::advertised);
        let attached_servers = Arc::new(AttachedServers::new(broker, Arc::clone(&network), namespace, peer_address));
        let (id, cluster_id, broker) = (broker.id().clone(), broker.cluster_id(), broker.clone());
        let batches = Arc::new(AtomicBatches::default());
        let jetstream = self.has_jetstream.then(|| Arc::clone(jetstream));
        let sink = move || -> Box<dyn MessageSink> {
            let (broker, network) = (broker.clone(), Arc::clone(&network));
            let sink = SubjectSink::new(broker, network, Arc::clone(&attached_servers), Arc::clone(&batches));
            Box::new(match &jetstream {
                Some(jetstream) => sink.with_api(jetstream.session()),
                None => sink,
            })
        };
        self.endpoint.serve(id.as_str(), &cluster_id, Arc::new(sink));
    }

    /// Reads the users and the certificates again. `None` if the endpoint has no file. If there is any error,
    /// nothing changes.
    pub(super) fn reload(&self) -> Option<Result<(), StartError>> {
        let (path, started_with) = self.file.as_ref()?;
        // Another program may be just writing the file, so an empty file does not mean that every client may
        // connect.
        let read_whole = read(path).and_then(|file| match file.is_empty {
            true => Err(StartError::NatsFile { path: path.clone(), reason: "it says nothing".to_owned() }),
            false => Ok(file),
        });
        let reloaded = read_whole.and_then(|file| Ok((tls(&file, self.server_tls.as_ref())?, file)));
        Some(reloaded.map(|(tls, file)| {
            if !file.differs_only_in_who_is_let_in(started_with) {
                warn!("of the NATS configuration only users with their permissions, tokens and `tls` change now, the rest when the server starts again");
            }
            self.endpoint.readmit(file.authorization, tls);
        }))
    }
}

/// The TLS settings for clients: those in the file, or else those of the server.
fn tls(file: &NatsFile, server_tls: Option<&Arc<Tls>>) -> Result<Option<EndpointTls>, StartError> {
    let own = file.tls.clone().map(|tls| Tls::load(tls.files)).transpose().map_err(StartError::NatsTls)?;
    let handshake_time_max = file.tls.as_ref().and_then(|tls| tls.handshake_time_max).unwrap_or(HANDSHAKE_TIME_MAX);
    let handshake_first = file.tls.as_ref().map(|tls| tls.handshake_first).unwrap_or_default();
    Ok(own.map(Arc::new).or_else(|| server_tls.cloned()).map(|tls| EndpointTls {
        asks_clients: tls.asks_clients(),
        current: Arc::new(move || tls.current()),
        handshake_time_max,
        handshake_first,
    }))
}

/// The address that other servers of the cluster tell their NATS clients for this server. It is the address in the
/// file. Without one, it is the first of `hosts` that other machines can reach, or else the host that other servers
/// use. `None` if clients of other servers cannot use the address: a loopback address only works if all servers are
/// on this machine.
fn advertised(file: &NatsFile, hosts: [&str; 2], peer_host: &str) -> Option<AdvertisedAddress> {
    if file.is_hidden {
        return None;
    }
    if file.advertised.is_some() {
        return file.advertised.clone();
    }
    let [listen, _] = hosts;
    let host = match is_wildcard(listen) {
        true => hosts.into_iter().find(|host| !is_wildcard(host) && !is_loopback(host)).unwrap_or(peer_host),
        false => listen,
    };
    let is_of_use = !is_loopback(host) || is_loopback(peer_host);
    is_of_use.then(|| AdvertisedAddress { host: host.to_owned(), port: None })
}

/// The address on which the endpoint listens. The server's own setting takes precedence over the file.
fn address(embedded: &EmbeddedNats, file: &NatsFile) -> HostPort {
    let HostPort { host, port } = embedded.listen.clone();
    match embedded.listen_is_given {
        true => HostPort { host, port },
        false => HostPort { host: file.host.clone().unwrap_or(host), port: file.port.unwrap_or(port) },
    }
}

/// Reads the file and its certificates, as a start would.
pub(super) fn check(path: &Path, server_tls: Option<&Arc<Tls>>) -> Result<(), StartError> {
    tls(&read(path)?, server_tls).map(drop)
}

fn read(path: &Path) -> Result<NatsFile, StartError> {
    let failed = |reason: String| StartError::NatsFile { path: path.to_owned(), reason };
    let text = read_text(path).map_err(|error| failed(error.to_string()))?;
    NatsFile::read(&text, &|name| std::env::var(name).ok()).map_err(|error| failed(error.to_string()))
}

fn read_text(path: &Path) -> io::Result<String> {
    let mut text = String::new();
    File::open(path)?.take(FILE_BYTES_MAX).read_to_string(&mut text)?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_servers_own_setting_wins_over_the_file_and_the_file_over_the_default() {
        let listen = HostPort { host: "127.0.0.1".to_owned(), port: 4222 };
        let embedded = |listen_is_given| EmbeddedNats { listen: listen.clone(), listen_is_given, file: None };
        let file = NatsFile { port: Some(7), ..NatsFile::default() };
        assert_eq!(address(&embedded(true), &file), listen);
        assert_eq!(address(&embedded(false), &file).to_string(), "127.0.0.1:7");
        assert_eq!(address(&embedded(false), &NatsFile::default()), listen);
    }
    #[test]
    fn clients_of_other_servers_are_sent_where_they_get_to() {
        let check = |text: &str, hosts, peer_host, expected: Option<&str>| {
            let file = NatsFile::read(text, &|_| None).unwrap();
            let found = advertised(&file, hosts, peer_host).map(|found| (found.host, found.port));
            assert_eq!(
                found,
                expected.map(|host| (host.to_owned(), file.advertised.and_then(|own| own.port))),
                "{text}"
            );
        };
        check("port: 1", ["10.0.0.1", "localhost"], "10.0.0.9", Some("10.0.0.1"));
        check("port: 1", ["0.0.0.0", "api.example"], "10.0.0.9", Some("api.example"));
        check("port: 1", ["0.0.0.0", "localhost"], "10.0.0.9", Some("10.0.0.9"));
        check("port: 1", ["127.0.0.1", "api.example"], "10.0.0.9", None);
        check("port: 1", ["127.0.0.1", "localhost"], "127.0.0.1", Some("127.0.0.1"));
        check("client_advertise: nats.example", ["0.0.0.0", "localhost"], "10.0.0.9", Some("nats.example"));
        check("client_advertise: \"nats.example:7\"", ["127.0.0.1", "localhost"], "10.0.0.9", Some("nats.example"));
        check("cluster {no_advertise: true}", ["10.0.0.1", "localhost"], "10.0.0.9", None);
    }
}
