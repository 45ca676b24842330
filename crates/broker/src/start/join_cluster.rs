//! Joins a cluster: asks its servers until one lets this server in. This file decides which server to ask next, and
//! for how long.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use liftbridge_metadata_raft::{DirectoryId, Presence, RaftId};
use liftbridge_types::BrokerId;

use crate::cluster::request_of;
use crate::cluster_config::{ClusterConfig, Found};
use crate::errors::StartError;
use crate::peers::{Join, JoinAnswer};
use crate::rules::REMOVED;
use crate::start::founding::{ALL_STARTING, CERTAIN, Founding, SILENCE, Verdict};

/// After how many rounds without success the start fails. Each round asks all servers.
const ROUNDS: usize = 30;
/// The wait between two rounds.
const PAUSE: Duration = Duration::from_secs(1);
/// After how many rounds a server that waits for other founders logs that. They may be starting, too.
const WAITING_SAID_AFTER: usize = 3;
/// The rounds between two such log lines.
const WAITING_SAID_EVERY: usize = 60;
/// How long one server may take to answer. The cluster must commit a change to let a server in.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// The most controllers that are asked in one round because other servers named them.
const DETOURS_MAX: usize = 8;

const FOUNDING: &str = "founding a new cluster; if this server has lost the disk it had in another, stop it, empty its data directory, and \
    start it with `clustering.join` and without `clustering.raft.bootstrap.seed`";

const WAITING: &str = "no cluster is founded before most of the servers in `clustering.raft.bootstrap.peers` have said that they know of \
    none: start them";

/// What a member knows of its cluster before it has received the cluster's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Membership {
    pub(crate) raft_id: RaftId,
    pub(crate) cluster_id: String,
    /// The other members that can be reached, with their addresses.
    pub(crate) peers: BTreeMap<BrokerId, String>,
}

/// Asks the servers at `config.join`, or else those that discovery finds, and the controllers that they name, until
/// one lets this server in. A server that is to found the cluster asks until it is certain that there is none yet,
/// and then gets `None`. If there is one, its founder has lost its disk, and must not found another.
pub(crate) async fn join_cluster(
    config: &ClusterConfig,
    id: &BrokerId,
    directory: &DirectoryId,
    presence: &Presence,
) -> Result<Option<Membership>, StartError> {
    let Some(peer_address) = config.peer_address.clone() else {
        if config.join.is_empty() && *presence == Presence::Nothing {
            return found_alone(config).await;
        }
        let reason = "other servers could not reach this one: set `clustering.listen`".to_owned();
        return Err(StartError::Join { reason });
    };
    let mut request = request_of(config, id, directory, &peer_address);
    if let Presence::Joined { raft_id, cluster_id } = presence {
        (request.raft_id, request.cluster_id) = (Some(raft_id.get()), Some(cluster_id.clone()));
    }
    let mut founding = Founding::new(config, id, presence);
    let (mut asked, mut waited) = (0, 0);
    loop {
        let trouble = match ask_all_servers(config, &request).await {
            Ok(membership) => return Ok(Some(membership)),
            Err(Trouble::Refused(reason)) => return Err(StartError::Refused { reason }),
            Err(Trouble::Passing(trouble)) => {
                founding.rule_out();
                trouble
            }
            Err(Trouble::NoMember { trouble, says }) => match founding.decide(says, &config.peers.newcomers()) {
                Verdict::Found => {
                    tracing::info!(trouble, "{FOUNDING}");
                    return Ok(None);
                }
                Verdict::AskAgain => trouble,
                // Wait however long that takes, because no other server can found the cluster.
                Verdict::Await(awaited) => {
                    if waited % WAITING_SAID_EVERY == WAITING_SAID_AFTER {
                        tracing::warn!(%awaited, trouble, "{WAITING}");
                    }
                    waited += 1;
                    tokio::time::sleep(PAUSE).await;
                    continue;
                }
            },
        };
        asked += 1;
        if asked == ROUNDS {
            return Err(StartError::Join { reason: trouble });
        }
        tracing::info!(round = asked, trouble, "not let into the cluster yet, asking again");
        tokio::time::sleep(PAUSE).await;
    }
}

/// A server that no other server can reach founds a cluster, unless there is one in its namespace. Two clusters in
/// one namespace would both store what is published on their subjects.
async fn found_alone(config: &ClusterConfig) -> Result<Option<Membership>, StartError> {
    match find(config).await {
        Found::Members(_) => {
            let reason = format!(
                "there is a cluster of the namespace `{}` already: set `clustering.listen` to become a member, or \
                 `clustering.namespace` to found another",
                config.namespace
            );
            return Err(StartError::Refused { reason });
        }
        Found::Unknown { reason } => tracing::warn!(reason, "could not look for other clusters of this namespace"),
        Found::NoCluster => {}
    }
    Ok(None)
}

/// Looks for members of a cluster through discovery.
async fn find(config: &ClusterConfig) -> Found {
    match &config.discovery {
        Some(discovery) => discovery.find().await,
        None => Found::NoCluster,
    }
}

/// The addresses of members that discovery finds; at least one.
async fn found_addresses(config: &ClusterConfig) -> Result<Vec<String>, Trouble> {
    match find(config).await {
        Found::Members(members) if members.is_empty() => Err(Trouble::Refused(
            "there is a cluster of this namespace that listens to no other servers: set its `clustering.listen`"
                .to_owned(),
        )),
        Found::Members(members) => Ok(members),
        Found::NoCluster => {
            let trouble = format!(
                "no member of a cluster of the namespace `{}` was found: have one server found it, with \
                 `clustering.raft.bootstrap.seed`",
                config.namespace
            );
            Err(Trouble::NoMember { trouble, says: CERTAIN })
        }
        Found::Unknown { reason } => {
            let trouble = format!("could not look for members of the cluster: {reason}");
            Err(Trouble::NoMember { trouble, says: CERTAIN })
        }
    }
}

/// Why no server has let this one in.
enum Trouble {
    /// A server has refused.
    Refused(String),
    /// No member of a cluster has answered. `says` is what this adds to the certainty that there is no cluster.
    NoMember { trouble: String, says: usize },
    /// A member has answered, but no server has decided.
    Passing(String),
}

async fn ask_all_servers(config: &ClusterConfig, request: &Join) -> Result<Membership, Trouble> {
    let mut trouble = "`clustering.join` names no other server".to_owned();
    let mut addresses: VecDeque<String> = config.join.iter().cloned().collect();
    if addresses.is_empty() && config.discovery.is_some() {
        addresses.extend(found_addresses(config).await?);
    }
    let (mut detours, mut is_there, mut says) = (0, false, CERTAIN);
    while let Some(address) = addresses.pop_front() {
        if address == request.peer_address {
            continue;
        }
        let asked = tokio::time::timeout(ANSWER_TIMEOUT, config.peers.join(&address, request.clone())).await;
        is_there |= matches!(&asked, Ok(Ok(answer)) if *answer != JoinAnswer::Starting);
        says = says.min(if matches!(asked, Ok(Ok(_))) { ALL_STARTING } else { SILENCE });
        trouble = match asked {
            Ok(Ok(JoinAnswer::Accepted { raft_id, cluster_id, peers })) => {
                let Some(raft_id) = RaftId::new(raft_id) else { continue };
                return Ok(Membership { raft_id, cluster_id, peers });
            }
            Ok(Ok(JoinAnswer::Refused { reason })) => return Err(Trouble::Refused(format!("`{address}`: {reason}"))),
            Ok(Ok(JoinAnswer::Removed)) => return Err(Trouble::Refused(REMOVED.to_owned())),
            Ok(Ok(JoinAnswer::AskController { address: controller })) => {
                if detours < DETOURS_MAX {
                    detours += 1;
                    addresses.push_front(controller);
                }
                format!("`{address}` does not decide")
            }
            Ok(Ok(JoinAnswer::Starting)) => format!("`{address}` is no member of a cluster yet"),
            Ok(Ok(JoinAnswer::NoController)) => format!("`{address}` knows no controller at the moment"),
            Ok(Err(error)) => error.to_string(),
            Err(_elapsed) => format!("`{address}` does not answer"),
        };
    }
    if is_there {
        return Err(Trouble::Passing(trouble));
    }
    let trouble = match config.founders.first().filter(|founder| **founder != request.broker_id) {
        Some(founder) => format!("{trouble}; `{founder}` founds the cluster: start it"),
        None => trouble,
    };
    Err(Trouble::NoMember { trouble, says })
}

#[cfg(test)]
mod tests {
    use std::pin::Pin;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::cluster_config::Discovery;

    /// Finds no members, and counts how often it was asked.
    #[derive(Debug, Default)]
    struct EmptyDiscovery(AtomicUsize);

    impl Discovery for EmptyDiscovery {
        fn find(&self) -> Pin<Box<dyn Future<Output = Found> + Send + '_>> {
            let asked = self.0.fetch_add(1, Ordering::Relaxed);
            let reason = "no route".to_owned();
            Box::pin(std::future::ready(if asked == 0 { Found::Unknown { reason } } else { Found::NoCluster }))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_that_may_not_found_a_cluster_looks_for_one_repeatedly_and_then_says_what_to_do() {
        let directory = DirectoryId::new(&"a".repeat(22)).unwrap();
        for (founds, asked) in [(false, ROUNDS), (true, 1)] {
            let empty = Arc::new(EmptyDiscovery::default());
            let (discovery, peer_address) = (Some(empty.clone() as Arc<dyn Discovery>), Some("a:1".to_owned()));
            let config = ClusterConfig { discovery, peer_address, founds, ..ClusterConfig::default() };
            let joined = join_cluster(&config, &BrokerId::new("a").unwrap(), &directory, &Presence::Nothing).await;
            assert_eq!(empty.0.load(Ordering::Relaxed), asked);
            match joined {
                Ok(membership) => assert!(founds && membership.is_none()),
                Err(error) => {
                    assert!(!founds && error.to_string().contains("`clustering.raft.bootstrap.seed`"), "{error}")
                }
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn silence_is_taken_for_an_answer_only_after_a_while() {
        let directory = DirectoryId::new(&"a".repeat(22)).unwrap();
        for (named, timeout) in [("a:1", Duration::ZERO), ("b:1", PAUSE * 9)] {
            let (join, peer_address) = (vec![named.to_owned()], Some("a:1".to_owned()));
            let config = ClusterConfig { join, peer_address, founds: true, ..ClusterConfig::default() };
            let began = tokio::time::Instant::now();
            let joined = join_cluster(&config, &BrokerId::new("a").unwrap(), &directory, &Presence::Nothing).await;
            assert_eq!(joined.expect("no other server answers"), None);
            assert_eq!(began.elapsed().as_secs(), timeout.as_secs());
        }
    }
}
