//! Registers this broker with the cluster, and reports which partitions have lost records.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_metadata_raft::RaftId;
use liftbridge_partition::{Missing, spawn_blocking};
use liftbridge_types::{BrokerIncarnation, SettingOverrides};

use crate::cluster::{ClusterMember, Question, ask_whether_removed};
use crate::config::BrokerConfig;
use crate::errors::StartError;
use crate::follow::MetadataFollower;
use crate::node::Node;
use crate::rules::{Registration, RegistrationStep};
use crate::start::identity::Identity;
use crate::start::lost_logs::LostLogs;
use crate::streams::LocalReplicas;

/// How often a server that waits for its registration asks the others whether it was removed.
const REMOVAL_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Registers this broker and reports everything it has lost. Returns when this node has carried out the metadata log
/// up to the registration. With peers, this waits for them however long they take, unless one of them knows that this
/// server was removed.
pub(crate) async fn register(
    node: &Arc<Node>,
    config: &BrokerConfig,
    (identity, missing): (&Identity, Missing),
    question: &Question,
    follower: &mut MetadataFollower,
    raft_id: RaftId,
) -> Result<BrokerIncarnation, StartError> {
    let member = &node.member;
    let (directory, level) = (identity.directory.clone(), member.metadata.state().feature_level());
    let mut registration = Registration::new(config, member.id.clone(), raft_id, directory, missing, level);
    let mut lost = look_for_lost(LostLogs::default(), &node.replicas, identity, missing).await?;
    let mut step = registration.on_looked(lost.logs());
    loop {
        step = match step {
            RegistrationStep::Propose => {
                follower.catch_up_during(node, propose(member, &mut registration, question)).await?
            }
            RegistrationStep::LookForLost(index) => {
                tokio::select! {
                    biased;
                    () = follower.catch_up_to(node, index) => {}
                    reason = until_removed(member, question) => return Err(StartError::Join { reason }),
                }
                lost = look_for_lost(lost, &node.replicas, identity, missing).await?;
                registration.on_looked(lost.logs())
            }
            RegistrationStep::Serve(incarnation) => {
                lost.settle(&identity.known_logs);
                node.replicas.vanished.lock().extend(lost.only_copies);
                return Ok(incarnation);
            }
            RegistrationStep::Fail(error) => {
                let reason = member.metadata.failure().map_or_else(|| error.to_string(), |failure| failure.to_string());
                return Err(StartError::Metadata { reason });
            }
        };
    }
}

/// Proposes the registration once. If it has to be proposed again, asks first whether this server was removed.
async fn propose(
    member: &Arc<ClusterMember>,
    registration: &mut Registration,
    question: &Question,
) -> Result<RegistrationStep, StartError> {
    let outcome = member.agreement.agree(registration.command()).await;
    let step = registration.on_proposed(outcome.clone(), member.raft_status.borrow().alone);
    if let (RegistrationStep::Propose, Err(reason)) = (&step, outcome) {
        tracing::info!(%reason, "not registered yet: waiting for the other servers of the cluster");
        ask_whether_removed(member, question).await;
        if let Some(reason) = member.expulsion() {
            return Err(StartError::Join { reason });
        }
    }
    Ok(step)
}

/// Returns the reason once this server is known to be removed. A removed server gets no more metadata, so it may never
/// get its own registration. It sends no heartbeats yet, whose answers would tell it.
async fn until_removed(member: &Arc<ClusterMember>, question: &Question) -> String {
    loop {
        tokio::time::sleep(REMOVAL_CHECK_INTERVAL).await;
        ask_whether_removed(member, question).await;
        if let Some(reason) = member.expulsion() {
            return reason;
        }
    }
}

/// Adds the logs that are lost, see [`LostLogs::look`].
async fn look_for_lost(
    mut lost: LostLogs,
    replicas: &Arc<LocalReplicas>,
    identity: &Identity,
    missing: Missing,
) -> Result<LostLogs, StartError> {
    let (replicas, known_logs) = (Arc::clone(replicas), Arc::clone(&identity.known_logs));
    let looked = spawn_blocking(move || {
        let LocalReplicas { member, volume, defaults, .. } = &*replicas;
        let doubts =
            |overrides: &SettingOverrides| missing.doubts(&defaults.configured.streams.with_overrides(overrides));
        lost.look(&known_logs, &**volume, &member.id, member.metadata.streams(), doubts).map(|()| lost)
    });
    let looked = looked.await.map_err(|error| StartError::Storage { reason: error.to_string() })?;
    looked.map_err(|error| StartError::Storage { reason: error.to_string() })
}
