//! Starts the listener for other servers of the cluster, with its address, secret and certificates from the
//! settings.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::Arc;

use liftbridge_broker::{ClusterConfig, Discovery};
use liftbridge_nats::{NatsDiscovery, Tunnels};
use liftbridge_peer::{ClusterSecret, PeerConfig, PeerNetwork, PeerTls};
use liftbridge_types::BrokerId;
use tracing::error;

use super::numbered_zone::bindable;
use super::start_error::StartError;
use crate::config::{Config, HostPort, PeerListening, SecretSource};

/// A larger file does not contain a secret.
const SECRET_FILE_BYTES_MAX: u64 = 64 * 1024;

/// The listener for other servers, and the parts of it that are needed while the server runs.
pub(super) struct PeerListener {
    pub(super) network: PeerNetwork,
    /// The connections over which the NATS endpoints and attachments of the servers exchange messages.
    pub(super) tunnels: Arc<Tunnels>,
    tls: Option<Arc<PeerTls>>,
    /// The address at which other servers reach this one.
    advertised: HostPort,
}

impl PeerListener {
    /// The address at which other servers reach this one.
    pub(super) fn advertised(&self) -> String {
        self.advertised.to_string()
    }

    /// Starts to listen, if the settings ask for a cluster.
    pub(super) async fn bind(config: &Config, connections_max: usize) -> Result<Option<Self>, StartError> {
        let Some(PeerListening { bind, advertised, secret, tls }) = &config.clustering.peers else { return Ok(None) };
        let tls = tls.clone().map(PeerTls::load).transpose().map_err(StartError::PeerTls)?.map(Arc::new);
        if let Some(Err(reason)) = tls.as_ref().map(|tls| tls.check(config.server_id.as_ref())) {
            // The server can still serve its clients.
            error!(%reason, "other servers will not talk to this one");
        }
        let peer_config = PeerConfig {
            address: bindable(bind),
            connections_max,
            namespace: config.namespace.clone(),
            secret: secret.as_ref().map(read_secret).transpose()?,
            tls: tls.clone(),
        };
        let network = PeerNetwork::bind(peer_config).await.map_err(StartError::PeerBind)?;
        let bound = HostPort { host: bind.host.clone(), port: network.address().port() };
        let advertised = advertised.clone().unwrap_or(bound);
        let tunnels = Tunnels::over(network.frames());
        Ok(Some(Self { network, tunnels, tls, advertised }))
    }

    /// The host of the address at which other servers reach this one.
    pub(super) fn advertised_host(&self) -> &str {
        &self.advertised.host
    }

    /// The certificates of the listener, if it has any.
    pub(super) fn tls(&self) -> Option<Arc<PeerTls>> {
        self.tls.clone()
    }

    /// Reads the certificates again. `None` if the listener has none.
    pub(super) fn reload(&self, id: &BrokerId) -> Option<Result<(), StartError>> {
        self.tls.as_deref().map(|tls| tls.reload(id).map_err(StartError::PeerTls))
    }
}

/// The broker's settings for the cluster.
pub(super) fn cluster(config: &Config, listener: Option<&PeerListener>) -> ClusterConfig {
    let alone = ClusterConfig::default();
    let clustering = &config.clustering;
    ClusterConfig {
        peers: listener.map_or(alone.peers, |listener| listener.network.peers()),
        peer_address: listener.map(|listener| listener.advertised.to_string()),
        namespace: config.namespace.clone(),
        join: clustering.join.clone(),
        discovery: config
            .nats
            .clone()
            .filter(|_| clustering.join.is_empty())
            .map(|nats| -> Arc<dyn Discovery> { Arc::new(NatsDiscovery::new(nats)) }),
        founds: clustering.founds,
        founders: clustering.founders.clone(),
        rack: clustering.rack.clone(),
        session_timeout: clustering.session_timeout,
        voters_max: clustering.voters_max,
        voters: clustering.voters,
        disk_timeout: clustering.disk_timeout,
        balancing_delay: clustering.balancing_delay,
        disk_percent_max: clustering.disk_percent_max,
        replica_lag_max: clustering.replica_lag_max,
        unclean_elections: clustering.unclean_election,
        holds_feature_level: clustering.holds_feature_level,
    }
}

pub(super) fn read_secret(source: &SecretSource) -> Result<ClusterSecret, StartError> {
    match source {
        SecretSource::Given(secret) => Ok(secret.clone()),
        SecretSource::File(path) => {
            let failed = |reason: String| StartError::SecretFile { path: path.clone(), reason };
            let text = read_text(path).map_err(|error| failed(error.to_string()))?;
            ClusterSecret::new(&text).map_err(|short| failed(short.to_string()))
        }
    }
}

fn read_text(path: &Path) -> io::Result<String> {
    let mut text = String::new();
    File::open(path)?.take(SECRET_FILE_BYTES_MAX).read_to_string(&mut text)?;
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_in_a_file_is_the_same_as_one_in_the_configuration_and_a_bad_file_is_named() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("secret");
        std::fs::write(&path, "correct horse battery staple\n").unwrap();
        let given = ClusterSecret::new("correct horse battery staple").unwrap();
        assert_eq!(read_secret(&SecretSource::File(path.clone())).unwrap(), given);
        let refused = |path: &Path| read_secret(&SecretSource::File(path.to_owned())).unwrap_err().to_string();
        std::fs::write(&path, "too short\n").unwrap();
        let line = refused(&path);
        assert!(line.contains("at least 16") && line.contains("secret") && !line.contains("too short"), "{line}");
        assert!(refused(&directory.path().join("missing")).contains("missing"));
    }
}
