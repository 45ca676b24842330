//! Finds out whether this server was removed from its cluster while it was down or cut off. No other server could
//! tell it then, and none talks to it now. So this server asks the others.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_metadata_raft::{DirectoryId, FEATURE_LEVEL, RaftId};
use liftbridge_types::BrokerId;
use tokio::task::JoinSet;

use crate::cluster::member::ClusterMember;
use crate::cluster_config::ClusterConfig;
use crate::peers::{Join, JoinAnswer};
use crate::rules::REMOVED;

/// The lowest feature level this software understands.
const FEATURE_LEVEL_MIN: u32 = 1;

/// How long another server may take to answer. It only looks up what it knows.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The number of rounds. Each round asks the controllers that servers of the round before have named. The controller
/// may have changed since those servers heard of it.
const ROUNDS_MAX: usize = 3;

/// The question whether this server was removed.
#[derive(Clone, Debug)]
pub(crate) struct Question {
    config: ClusterConfig,
    directory: DirectoryId,
    raft_id: RaftId,
}

impl Question {
    /// The namespace that this server is configured for.
    pub(crate) fn namespace(&self) -> &str {
        &self.config.namespace
    }

    /// Asks whether the server with this raft id and data directory was removed.
    pub(crate) fn new(config: ClusterConfig, directory: DirectoryId, raft_id: RaftId) -> Self {
        Self { config, directory, raft_id }
    }
}

/// Asks every server that this one knows whether it was removed. Expels this server if one of them confirms that.
pub(crate) async fn ask_whether_removed(member: &Arc<ClusterMember>, question: &Question) {
    let mut addresses: BTreeSet<String> = question.config.join.iter().cloned().collect();
    addresses.extend(member.moved_servers.addresses(&member.metadata.state(), &member.id).into_values());
    ask(member, question, addresses).await;
}

/// The same for the servers at these addresses, and for the controller that they name. The servers also learn this
/// server's address from the question.
pub(crate) async fn ask(member: &Arc<ClusterMember>, question: &Question, mut addresses: BTreeSet<String>) {
    let Question { config, directory, raft_id } = question;
    let Some(own_address) = &config.peer_address else { return };
    let mut request = request_of(config, &member.id, directory, own_address);
    request.cluster_id = Some(member.metadata.state().cluster_id().to_owned());
    request.raft_id = Some(raft_id.get());
    let mut asked = BTreeSet::from([own_address.clone()]);
    for _ in 0..ROUNDS_MAX {
        let mut answers = JoinSet::new();
        for address in std::mem::take(&mut addresses).into_iter().filter(|address| asked.insert(address.clone())) {
            let (peers, request) = (Arc::clone(&member.peers), request.clone());
            answers.spawn(async move { tokio::time::timeout(TIMEOUT, peers.join(&address, request)).await });
        }
        while let Some(answer) = answers.join_next().await {
            match answer {
                Ok(Ok(Ok(JoinAnswer::Removed))) => return member.expel(REMOVED.to_owned()),
                Ok(Ok(Ok(JoinAnswer::AskController { address }))) => drop(addresses.insert(address)),
                Ok(Ok(Ok(JoinAnswer::Accepted { peers, .. }))) => {
                    member.moved_servers.note_named(peers);
                    member.tell_peers();
                }
                _ => {}
            }
        }
    }
}

/// The join request of a server that knows of no cluster yet.
pub(crate) fn request_of(config: &ClusterConfig, id: &BrokerId, directory: &DirectoryId, peer_address: &str) -> Join {
    Join {
        broker_id: id.clone(),
        directory_id: directory.as_str().to_owned(),
        peer_address: peer_address.to_owned(),
        namespace: config.namespace.clone(),
        cluster_id: None,
        raft_id: None,
        feature_levels: FEATURE_LEVEL_MIN..=FEATURE_LEVEL,
    }
}
