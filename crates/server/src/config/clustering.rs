//! The settings for clusters: the address for other servers, how servers authenticate each other, and which server
//! creates the cluster. This module also refuses combinations that make no sense.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::Duration;

use liftbridge_broker::SESSION_TIMEOUT_MAX;
use liftbridge_peer::{ClusterSecret, PeerTlsFiles, ShortSecret};
use liftbridge_types::{BrokerId, InvalidName};
use thiserror::Error;

use super::addresses::{AddressError, HostPort, bind_address, is_loopback, is_wildcard, reachable_address};
use super::nats;
use super::settings::Settings;

/// The default address for other servers, if the settings ask for a cluster.
const LISTEN_DEFAULT: &str = "127.0.0.1:9294";
/// The default port in the address of another server.
const PORT_DEFAULT: u16 = 9294;
/// With a shorter timeout, a short pause of a busy machine would end the session.
const SESSION_TIMEOUT_MIN: Duration = Duration::from_millis(500);

/// The settings of a server in a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Clustering {
    /// `None` = there are no other servers.
    pub(crate) peers: Option<PeerListening>,
    /// The servers that a new server asks to let it join the cluster. If the list is empty, it creates a cluster.
    pub(crate) join: Vec<String>,
    /// Whether a new server creates the cluster even if `join` names other servers.
    pub(crate) founds: bool,
    /// The servers that create the cluster together, including this one. Empty if the settings name none.
    pub(crate) founders: BTreeSet<BrokerId>,
    pub(crate) rack: Option<String>,
    pub(crate) session_timeout: Duration,
    /// `None` = no limit.
    pub(crate) voters_max: Option<usize>,
    /// `None` = the cluster's default.
    pub(crate) voters: Option<usize>,
    pub(crate) disk_timeout: Duration,
    pub(crate) balancing_delay: Duration,
    pub(crate) disk_percent_max: u8,
    pub(crate) replica_lag_max: Duration,
    pub(crate) unclean_election: bool,
    /// Whether the cluster's feature level must stay as it is.
    pub(crate) holds_feature_level: bool,
}

/// The address for other servers, and how servers authenticate each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PeerListening {
    pub(crate) bind: HostPort,
    /// `None` = the address that the server listens on.
    pub(crate) advertised: Option<HostPort>,
    pub(crate) secret: Option<SecretSource>,
    pub(crate) tls: Option<PeerTlsFiles>,
}

/// The place of the cluster's secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SecretSource {
    Given(ClusterSecret),
    File(PathBuf),
}

/// Invalid settings for clusters. Every error text is one line that tells the user what to do, and none contains the
/// secret.
#[derive(Debug, PartialEq, Eq, Error)]
pub(crate) enum ClusteringError {
    #[error("`{key}`: {reason}")]
    Address { key: &'static str, reason: AddressError },
    #[error(
        "`clustering.listen` is `{address}`, which other machines can reach: set `clustering.secret` or `clustering.tls.cert`, `clustering.tls.key` and `clustering.tls.ca`, or listen on 127.0.0.1"
    )]
    Unprotected { address: String },
    #[error(
        "`clustering.listen` is `{address}`, which other servers cannot connect to: set `clustering.advertise` to the \
         address they reach this one at"
    )]
    NotAdvertised { address: String },
    #[error(
        "`clustering.advertise` is `{address}`, which other servers cannot connect to: name one address with its port"
    )]
    AdvertisedNowhere { address: String },
    #[error(
        "`clustering.tls.cert`, `clustering.tls.key` and `clustering.tls.ca` must be set all or not at all: `{missing}` is missing"
    )]
    PartialTls { missing: &'static str },
    #[error("`{key}` is for servers that talk to others, and this one does not: set `clustering.listen`, or remove it")]
    NoPeers { key: &'static str },
    #[error("`clustering.secret` and `clustering.secret.file` are both set, keep one of them")]
    TwoSecrets,
    #[error("`clustering.secret` is too short: {0}")]
    Secret(ShortSecret),
    #[error("`clustering.raft.bootstrap.peers` names servers by their ids: set `clustering.server.id` of this one")]
    NoOwnId,
    #[error("`clustering.raft.bootstrap.peers` has a name that is not legal: {0}")]
    PeerName(InvalidName),
    #[error(
        "`clustering.raft.bootstrap.peers` makes `{founder}` the founder of the cluster: set `clustering.join` to its \
         address, or `nats.servers` to find it there, so that this server can join it"
    )]
    NoJoinAddress { founder: BrokerId },
    #[error(
        "servers that find this one over the NATS server `{server}` may be on other machines, which cannot reach it at {LISTEN_DEFAULT}: set `clustering.listen` to an address that they reach, or to {LISTEN_DEFAULT} if there are none"
    )]
    FoundInVain { server: String },
    #[error(
        "`clustering.session.timeout` is {found:?}, it must be from {SESSION_TIMEOUT_MIN:?} to {SESSION_TIMEOUT_MAX:?}"
    )]
    SessionTimeout { found: Duration },
}

/// The settings that have no effect if no other server can connect.
const MEANT_FOR_PEERS: &[&str] =
    &["clustering.advertise", "clustering.secret", "clustering.secret.file", "clustering.tls.cert"];

/// If a server has one of these settings and NATS servers, it looks for the other servers over NATS. It creates a
/// cluster only if the settings say so. Otherwise several servers that start at once would each create their own
/// cluster.
const MEANT_FOR_SEVERAL: &[&str] = &["clustering.listen", "clustering.namespace"];

impl Clustering {
    /// Reads the settings for clusters. `own_id` is the server's id in the settings.
    pub(crate) fn new(settings: &Settings, own_id: Option<&BrokerId>) -> Result<Self, ClusteringError> {
        let join = settings.list("clustering.join");
        let join = join.iter().map(|address| reachable("clustering.join", address).map(|address| address.to_string()));
        let join = join.collect::<Result<Vec<String>, _>>()?;
        let founders = founders(settings, own_id)?;
        let founder = founders.first();
        let has_nats = !settings.list("nats.servers").is_empty();
        let seeks_others = join.is_empty() && has_nats && MEANT_FOR_SEVERAL.iter().any(|key| settings.is_given(key));
        let is_seed = settings.flag("clustering.raft.bootstrap.seed");
        let founds = match founder {
            Some(founder) if Some(founder) == own_id => true,
            Some(founder) if join.is_empty() && !has_nats => {
                return Err(ClusteringError::NoJoinAddress { founder: founder.clone() });
            }
            Some(_) => false,
            None => is_seed || (join.is_empty() && !seeks_others),
        };
        let session_timeout = settings.duration("clustering.session.timeout");
        if !(SESSION_TIMEOUT_MIN..=SESSION_TIMEOUT_MAX).contains(&session_timeout) {
            return Err(ClusteringError::SessionTimeout { found: session_timeout });
        }
        let is_one_of_several = !join.is_empty() || founder.is_some() || seeks_others || (is_seed && has_nats);
        if join.is_empty()
            && is_one_of_several
            && settings.text("clustering.listen").is_none()
            && let Some(server) = settings
                .list("nats.servers")
                .iter()
                .flat_map(|server| nats::host(server))
                .find(|host| !is_loopback(host))
        {
            return Err(ClusteringError::FoundInVain { server });
        }
        let voters_max = usize::try_from(settings.number("clustering.raft.max.quorum.size")).unwrap_or(usize::MAX);
        Ok(Self {
            peers: PeerListening::new(settings, is_one_of_several)?,
            join,
            founds,
            founders,
            rack: settings.text("clustering.rack"),
            session_timeout,
            voters_max: Some(voters_max).filter(|count| *count > 0),
            voters: usize::try_from(settings.number("clustering.raft.voters")).ok().filter(|count| *count > 0),
            disk_timeout: settings.duration("clustering.disk.timeout"),
            balancing_delay: settings.duration("clustering.balancing.delay"),
            disk_percent_max: u8::try_from(settings.number("clustering.balancing.disk.percent")).unwrap_or(u8::MAX),
            replica_lag_max: settings.duration("clustering.replica.max.lag.time"),
            unclean_election: settings.flag("unclean.leader.election"),
            holds_feature_level: settings.text("clustering.upgrade.finalize").is_some_and(|when| when == "manual"),
        })
    }
}

impl PeerListening {
    fn new(settings: &Settings, is_one_of_several: bool) -> Result<Option<Self>, ClusteringError> {
        let (secret, tls) = (secret(settings)?, tls(settings)?);
        let default = is_one_of_several.then(|| LISTEN_DEFAULT.to_owned());
        let Some(listen) = settings.text("clustering.listen").or(default) else {
            let of_no_use = MEANT_FOR_PEERS.iter().find(|key| settings.is_given(key));
            return of_no_use.map_or(Ok(None), |key| Err(ClusteringError::NoPeers { key }));
        };
        let unreadable = |key| move |reason| ClusteringError::Address { key, reason };
        let default = HostPort::new("127.0.0.1", PORT_DEFAULT);
        let bind = bind_address(&listen, default).map_err(unreadable("clustering.listen"))?;
        if !is_loopback(&bind.host) && secret.is_none() && tls.is_none() {
            return Err(ClusteringError::Unprotected { address: bind.to_string() });
        }
        let advertised = settings.text("clustering.advertise");
        let advertised = advertised.map(|address| reachable("clustering.advertise", &address)).transpose()?;
        if advertised.is_none() && is_wildcard(&bind.host) {
            return Err(ClusteringError::NotAdvertised { address: bind.to_string() });
        }
        Ok(Some(Self { bind, advertised, secret, tls }))
    }
}

/// Reads an address to which other servers can connect.
fn reachable(key: &'static str, text: &str) -> Result<HostPort, ClusteringError> {
    reachable_address(text, PORT_DEFAULT).map_err(|reason| match reason {
        AddressError::Nowhere { text } if key == "clustering.advertise" => {
            ClusteringError::AdvertisedNowhere { address: text }
        }
        reason => ClusteringError::Address { key, reason },
    })
}

/// The servers that create the cluster together, if the settings name them. The first one does it.
fn founders(settings: &Settings, own_id: Option<&BrokerId>) -> Result<BTreeSet<BrokerId>, ClusteringError> {
    let names = settings.list("clustering.raft.bootstrap.peers");
    if names.is_empty() {
        return Ok(BTreeSet::new());
    }
    // The server itself always counts as one of them.
    let own_id = own_id.cloned().ok_or(ClusteringError::NoOwnId)?;
    let named = names.iter().map(|name| BrokerId::new(name).map_err(ClusteringError::PeerName));
    [Ok(own_id)].into_iter().chain(named).collect()
}

fn secret(settings: &Settings) -> Result<Option<SecretSource>, ClusteringError> {
    match (settings.text("clustering.secret"), settings.path("clustering.secret.file")) {
        (Some(_), Some(_)) => Err(ClusteringError::TwoSecrets),
        (Some(text), None) => {
            let secret = ClusterSecret::new(&text).map_err(ClusteringError::Secret)?;
            Ok(Some(SecretSource::Given(secret)))
        }
        (None, file) => Ok(file.map(SecretSource::File)),
    }
}

fn tls(settings: &Settings) -> Result<Option<PeerTlsFiles>, ClusteringError> {
    const KEYS: [&str; 3] = ["clustering.tls.cert", "clustering.tls.key", "clustering.tls.ca"];
    if KEYS.iter().all(|key| settings.path(key).is_none()) {
        return Ok(None);
    }
    let file = |key| settings.path(key).ok_or(ClusteringError::PartialTls { missing: key });
    let [certificate, key, authorities] = KEYS;
    Ok(Some(PeerTlsFiles { certificate: file(certificate)?, key: file(key)?, authorities: file(authorities)? }))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    const SECRET: &str = "correct horse battery staple";

    fn clustering(text: &str) -> Result<Clustering, ClusteringError> {
        let mut settings = Settings::default();
        settings.add_file(Path::new("lift.yaml"), text).unwrap();
        let id = settings.text("clustering.server.id").map(|id| BrokerId::new(&id).unwrap());
        Clustering::new(&settings, id.as_ref())
    }

    /// Checks whether a new server with these settings creates a cluster.
    #[track_caller]
    fn check_founds(text: &str, founds: bool) {
        assert_eq!(clustering(text).unwrap().founds, founds, "{text}");
    }

    #[track_caller]
    fn check_refused(text: &str, parts: &[&str]) {
        let line = clustering(text).unwrap_err().to_string();
        assert!(!line.contains('\n') && parts.iter().all(|part| line.contains(part)), "{text}: {line}");
    }

    #[test]
    fn a_server_that_is_told_of_no_others_listens_to_none() {
        let alone = clustering("").unwrap();
        assert_eq!((alone.peers, alone.join, alone.founds), (None, Vec::new(), true));
        assert_eq!(alone.session_timeout, Duration::from_secs(2));
        assert_eq!((alone.voters_max, alone.replica_lag_max), (None, Duration::from_secs(15)));
        assert!(!alone.unclean_election);
    }

    #[test]
    fn only_manual_holds_the_feature_level() {
        assert!(!clustering("").unwrap().holds_feature_level);
        assert!(!clustering("clustering.upgrade.finalize: auto").unwrap().holds_feature_level);
        assert!(clustering("clustering.upgrade.finalize: manual").unwrap().holds_feature_level);
    }

    #[test]
    fn a_server_that_joins_listens_on_this_machine_unless_told_otherwise() {
        let joins = clustering("clustering.join: [\"127.0.0.1:9294\"]").unwrap();
        assert_eq!(joins.peers.unwrap().bind.to_string(), "127.0.0.1:9294");
        let told = clustering("clustering: {join: \"a:1\", listen: \"127.0.0.1:7\"}").unwrap();
        assert_eq!(told.peers.unwrap().bind.to_string(), "127.0.0.1:7");
        assert!(clustering("clustering.listen: 127.0.0.1:0").unwrap().peers.is_some());
    }

    #[test]
    fn whether_a_server_founds_the_cluster_follows_from_seed_peers_and_join() {
        check_founds("clustering.listen: 127.0.0.1:1", true);
        check_founds("clustering.join: a:1", false);
        check_founds("clustering: {join: \"a:1\", raft.bootstrap.seed: true}", true);
        check_founds("clustering: {server.id: a, join: \"b:1\", raft.bootstrap.peers: [b, c]}", true);
        check_founds("clustering: {server.id: b, join: \"a:1\", raft.bootstrap.peers: [a, c]}", false);
        // The list takes precedence over the seed.
        check_founds("clustering: {server.id: b, join: \"a:1\", raft.bootstrap: {seed: true, peers: [a]}}", false);
        check_refused("clustering: {server.id: b, raft.bootstrap.peers: [a]}", &["`a`", "clustering.join"]);
        check_refused("clustering: {join: \"a:1\", raft.bootstrap.peers: [a]}", &["clustering.server.id"]);
        check_refused("clustering: {server.id: b, join: \"a:1\", raft.bootstrap.peers: [\"a/b\"]}", &["peers"]);
    }

    /// Otherwise several servers that start at once would each create their own cluster.
    #[test]
    fn a_server_that_looks_for_others_over_nats_founds_only_if_told_to() {
        let nats = "nats.servers: nats://u:p@127.0.0.1:4222\nclustering";
        check_founds("nats.servers: nats://elsewhere:4222", true);
        assert!(clustering("nats.servers: nats://elsewhere:4222").unwrap().peers.is_none(), "it is alone");
        for (text, founds) in
            [("namespace: ns", false), ("listen: \"127.0.0.1:1\"", false), ("raft.bootstrap.seed: true", true)]
        {
            let text = format!("{nats}: {{{text}}}");
            check_founds(&text, founds);
            assert!(clustering(&text).unwrap().peers.is_some(), "others can reach it: {text}");
        }
        check_founds(&format!("{nats}: {{namespace: ns, raft.bootstrap.seed: true}}"), true);
        let elsewhere = "nats.servers: \"nats://u:p@elsewhere:4222\"\nclustering.namespace: ns";
        check_refused(elsewhere, &["`elsewhere`", "`clustering.listen`"]);
        clustering(&format!("{elsewhere}\nclustering.listen: 127.0.0.1:1")).unwrap();
    }

    #[test]
    fn other_machines_are_let_in_only_with_a_secret_or_certificates() {
        let open = "clustering: {listen: \"10.0.0.1:1\"";
        check_refused(&format!("{open}}}"), &["10.0.0.1:1", "clustering.secret", "clustering.tls.cert", "127.0.0.1"]);
        check_refused("clustering.listen: some-host:1", &["clustering.secret"]);
        clustering(&format!("{open}, secret: {SECRET}}}")).unwrap();
        clustering(&format!("{open}, secret.file: /secret}}")).unwrap();
        clustering(&format!("{open}, tls: {{cert: c, key: k, ca: a}}}}")).unwrap();
        for loopback in ["127.0.0.1:1", "127.8.8.8:1", "localhost:1", "\"[::1]:1\""] {
            clustering(&format!("clustering.listen: {loopback}")).unwrap();
        }
    }

    #[test]
    fn halves_and_doubles_are_refused_and_the_secret_is_not_repeated() {
        check_refused("clustering.tls: {cert: c, ca: a}", &["clustering.tls.key"]);
        check_refused("clustering.tls: {key: k}", &["clustering.tls.cert"]);
        let both = format!("clustering.secret: {SECRET}\nclustering.secret.file: f");
        check_refused(&both, &["keep one"]);
        assert!(!clustering(&both).unwrap_err().to_string().contains(SECRET));
        let short = clustering("clustering.secret: too-short").unwrap_err().to_string();
        assert!(short.contains("at least 16") && !short.contains("too-short"), "{short}");
        let known = clustering(&format!("clustering: {{listen: \"127.0.0.1:1\", secret: {SECRET}}}")).unwrap();
        assert!(!format!("{known:?}").contains(SECRET));
    }

    #[test]
    fn an_address_that_no_server_can_connect_to_is_neither_advertised_nor_joined() {
        let everywhere = format!("clustering: {{secret: {SECRET}, listen: \":1\"");
        check_refused(&format!("{everywhere}}}"), &["clustering.advertise"]);
        let told = clustering(&format!("{everywhere}, advertise: \"a:1\"}}")).unwrap();
        assert_eq!(told.peers.unwrap().advertised.unwrap().to_string(), "a:1");
        for nowhere in [":1", "0.0.0.0:1", "a:0", "1"] {
            check_refused(&format!("{everywhere}, advertise: \"{nowhere}\"}}"), &["clustering.advertise"]);
            check_refused(&format!("clustering.join: [\"{nowhere}\"]"), &["clustering.join"]);
        }
    }

    #[test]
    fn a_session_is_neither_a_blink_nor_an_age() {
        for text in ["0", "499ms", "301s"] {
            check_refused(&format!("clustering.session.timeout: {text}"), &["clustering.session.timeout"]);
        }
        clustering("clustering.session.timeout: 500ms").unwrap();
    }
}
