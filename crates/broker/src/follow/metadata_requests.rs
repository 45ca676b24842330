//! Metadata changes that partitions request: other in-sync replicas, another leader, a pause. This file proposes
//! them, and tells a partition if its request is refused for good.
//!
//! Requests are proposed in rounds, one round at a time. Those that come meanwhile share the entries of the next
//! round. So a slow controller gets fewer and larger entries. A request that this server's metadata would refuse is
//! not proposed. Most of these are repeats of what the last round has achieved.
//!
//! A partition repeats a lost request by itself when it is time. So nothing is retried here.

use std::sync::Weak;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use liftbridge_metadata_raft::{
    BrokerLife, ChangeInSync, Command, GiveWay, MoveLeader, PartitionChange, PartitionName, PauseStream, ProposeError,
    Rejection, ReportLoss,
};
use liftbridge_partition::{MetadataChange, MetadataRequest, MetadataRequests, PeerEvent};
use liftbridge_replication::InSyncChange;
use tokio::time::{Instant, timeout};

use super::entries::{self, Entry};
use crate::cluster::TIMEOUT;
use crate::streams::LocalReplicas;

/// The most requests in a round. Raft's thread answers no heartbeat while it applies their entry.
const ROUND_REQUESTS_MAX: usize = 512;
/// The most entries that are on their way to the controller at the same time.
const UNDER_WAY_MAX: usize = 256;
/// The bounds of the pause after a round. The longest is well below the second after which a partition asks again.
const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(400);
/// How long a round waits for this server to carry out a committed entry.
const CARRYING_OUT_TIMEOUT: Duration = Duration::from_secs(1);

/// Proposes the changes that partitions request, until no partition can request any more or the node is gone.
pub(crate) async fn carry_out_requests(replicas: Weak<LocalReplicas>, mut requests: MetadataRequests) {
    let mut pause = Duration::ZERO;
    let mut idle_since = Instant::now();
    while requests.wait_for(1).await {
        let Some(replicas) = replicas.upgrade() else { return };
        let proposals = proposals_for(&replicas, requests.take(ROUND_REQUESTS_MAX));
        if proposals.is_empty() {
            tokio::task::yield_now().await;
            continue;
        }
        pause = next_pause(pause, idle_since.elapsed());
        propose_all(&replicas, proposals).await;
        drop(replicas);
        // A full round has nothing to wait for.
        let _ = timeout(pause, requests.wait_for(ROUND_REQUESTS_MAX)).await;
        idle_since = Instant::now();
    }
}

/// The pause grows while requests keep coming. Otherwise a fast controller would get an entry for each partition that
/// catches up.
fn next_pause(last: Duration, idle_time: Duration) -> Duration {
    if idle_time >= PAUSE_MAX { PAUSE_MIN } else { (last * 2).clamp(PAUSE_MIN, PAUSE_MAX) }
}

/// An entry to propose, and the requests in it.
struct Proposal {
    command: Command,
    requests: Vec<MetadataRequest>,
}

/// Packs the requests into entries, and refuses those that would not apply.
fn proposals_for(replicas: &LocalReplicas, requests: Vec<MetadataRequest>) -> Vec<Proposal> {
    let metadata = &replicas.member.metadata;
    let level = metadata.state().feature_level();
    let mut proposals = Vec::new();
    let mut changes = Vec::new();
    let mut sharing = Vec::new();
    for request in requests {
        match Wanted::by(&request) {
            Wanted::Alone(command) => proposals.push(Proposal { command, requests: vec![request] }),
            Wanted::Shared(change) => {
                let checked = metadata.state().check_change(&change);
                if let Err(rejection) = checked {
                    // The metadata here may lag. The refusal is true all the same, because the request is never sent.
                    refuse(replicas, &request, &rejection);
                } else {
                    changes.push(change);
                    sharing.push(request);
                }
            }
        }
    }
    let mut sharing = sharing.into_iter();
    for Entry { command, change_count } in entries::of_changes(changes, level) {
        proposals.push(Proposal { command, requests: sharing.by_ref().take(change_count).collect() });
    }
    proposals.retain(|proposal| proposal.command.feature_level() <= level);
    proposals
}

/// Waits for the outcomes only while the controller stays the same: a frozen one must not hold up the next round.
async fn propose_all(replicas: &LocalReplicas, proposals: Vec<Proposal>) {
    let mut raft_status = replicas.member.raft_status.clone();
    let asked = raft_status.borrow().controller.clone();
    let replaced = raft_status.wait_for(|now| asked.is_some() && now.controller.is_some() && now.controller != asked);
    let proposing = stream::iter(proposals).for_each_concurrent(UNDER_WAY_MAX, |proposal| propose(replicas, proposal));
    tokio::select! {
        biased;
        _ = timeout(TIMEOUT, proposing) => {}
        _ = replaced => {}
    }
}

/// A leader that gets a refusal commits without the replicas that it has asked for. So no request is refused while its
/// outcome is unknown.
async fn propose(replicas: &LocalReplicas, Proposal { command, requests }: Proposal) {
    let agreement = &replicas.member.agreement;
    match agreement.agree(command).await {
        Ok(index) => {
            agreement.catch_up_to(index, CARRYING_OUT_TIMEOUT).await;
            // Only a state that contains the entry shows which of its changes were left out.
            if agreement.carried_out() >= index {
                requests.iter().for_each(|request| refuse_if_unchanged(replicas, request));
            }
        }
        Err(ProposeError::Rejected(rejection @ Rejection::NotEligible { .. })) => {
            requests.iter().for_each(|request| refuse(replicas, request, &rejection));
        }
        Err(error) => tracing::debug!(count = requests.len(), %error, "changes of partitions came to nothing"),
    }
}

fn refuse(replicas: &LocalReplicas, request: &MetadataRequest, rejection: &Rejection) {
    let route = &request.route;
    tracing::debug!(stream = %route.stream, partition = %route.partition, %rejection, "a partition's change is refused");
    refuse_if_unchanged(replicas, request);
}

/// Tells a leader that it does not get these in-sync replicas. If the partition has a newer version, the leader gets
/// that as its answer.
fn refuse_if_unchanged(replicas: &LocalReplicas, request: &MetadataRequest) {
    let MetadataRequest { route, stream, change, replaced_count } = request;
    let Some(epoch) = change.in_sync_epoch() else { return };
    let state = replicas.member.metadata.state();
    let agreed = state.streams().get(route.stream.as_str()).and_then(|stream| stream.partition(route.partition));
    let is_unchanged = agreed.is_some_and(|partition| partition.epoch == epoch);
    drop(state);
    if is_unchanged && let Some(replica) = replicas.streams.replica(*stream, route.partition) {
        (0..=*replaced_count).for_each(|_| replica.hear(PeerEvent::InSyncRefused { epoch }));
    }
}

/// A request in the terms of the metadata.
enum Wanted {
    /// It can share an entry with others.
    Shared(PartitionChange),
    /// It needs an entry of its own.
    Alone(Command),
}

impl Wanted {
    fn by(MetadataRequest { route, stream, change, .. }: &MetadataRequest) -> Self {
        let partition = PartitionName { stream: route.stream.clone(), stream_id: *stream, partition: route.partition };
        let life = |life: liftbridge_replication::BrokerLife| BrokerLife { id: life.id, incarnation: life.incarnation };
        match change.clone() {
            MetadataChange::ChangeInSync(InSyncChange { leader_epoch, epoch, in_sync, damaged }) => {
                let in_sync = in_sync.into_iter().map(life).collect();
                Self::Shared(PartitionChange::InSync(ChangeInSync { partition, leader_epoch, epoch, in_sync, damaged }))
            }
            MetadataChange::MoveLeader { epoch, to, leaves } => {
                Self::Shared(PartitionChange::Leader(MoveLeader { partition, epoch, to, leaves }))
            }
            MetadataChange::GiveWay { epoch, to } => {
                Self::Shared(PartitionChange::GiveWay(GiveWay { partition, epoch, to: life(to) }))
            }
            MetadataChange::ReportLoss { epoch, offsets } => {
                Self::Alone(Command::ReportLoss(ReportLoss { partition, epoch, offsets }))
            }
            MetadataChange::Pause { at } => {
                let partitions = vec![partition.partition];
                Self::Alone(Command::PauseStream(PauseStream {
                    name: partition.stream,
                    partitions,
                    resume_all: None,
                    at,
                }))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use liftbridge_auth::Authorized;
    use liftbridge_commitlog::MemoryVolume;
    use liftbridge_metadata_raft::RegisterBroker;
    use liftbridge_types::{BrokerId, BrokerIncarnation, SettingOverrides, StreamName, Subject};

    use super::*;
    use crate::broker::Broker;
    use crate::config::BrokerConfig;
    use crate::requests::{CreateStream, ReplicationFactor, Shutdown};

    /// A broker, and for each partition of a stream a request for the in-sync replicas that it has.
    async fn broker_with_requests() -> (Broker, Vec<MetadataRequest>) {
        let id = BrokerId::new("a").unwrap();
        let broker = Broker::start(BrokerConfig::new(Arc::new(MemoryVolume::default()), id)).await.unwrap();
        let stream = CreateStream {
            name: StreamName::new("s").unwrap(),
            subject: Subject::new("s").unwrap(),
            group: None,
            partitions: 3,
            replication_factor: ReplicationFactor::Count(1),
            overrides: SettingOverrides::default(),
        };
        broker.streams().create_stream(Authorized::internal(stream)).await.unwrap();

        let stream = broker.node.replicas.streams.get("s").unwrap();
        let requests = stream.replicas().map(|replica| {
            let liftbridge_replication::Assignment { leader_epoch, epoch, replicas, .. } = replica.assignment();
            let change = InSyncChange { leader_epoch, epoch, in_sync: replicas, damaged: Vec::new() };
            let change = MetadataChange::ChangeInSync(change);
            MetadataRequest { route: Arc::clone(replica.route()), stream: stream.id, change, replaced_count: 0 }
        });
        (broker, requests.collect())
    }

    #[tokio::test]
    async fn requests_share_an_entry_and_their_repeats_are_not_proposed() {
        let (broker, requests) = broker_with_requests().await;
        let replicas = &broker.node.replicas;
        let [proposal] = &proposals_for(replicas, requests.clone())[..] else { panic!("not one entry") };
        assert_eq!(proposal.requests.len(), 3);
        replicas.member.agreement.reach(proposal.command.clone()).await.unwrap();
        // `refuse_if_unchanged` relies on this too: even a change to the same replicas makes a new version.
        assert!(proposals_for(replicas, requests).is_empty());
        broker.shutdown(Shutdown::Fast).await;
    }

    #[tokio::test]
    async fn a_fenced_broker_is_not_asked_for_again_and_again() {
        let (broker, mut requests) = broker_with_requests().await;
        let replicas = &broker.node.replicas;
        let id = BrokerId::new("b").unwrap();
        let registration = RegisterBroker { id: id.clone(), host: "h".to_owned(), port: 1, member: None };
        let registered = replicas.member.agreement.agree(Command::RegisterBroker(registration)).await.unwrap();
        let incarnation = BrokerIncarnation::new(registered.get());
        replicas
            .member
            .agreement
            .agree(Command::FenceBroker(BrokerLife { id: id.clone(), incarnation }))
            .await
            .unwrap();

        let MetadataChange::ChangeInSync(change) = &mut requests[0].change else { panic!("another change") };
        change.in_sync.push(liftbridge_replication::BrokerLife { id, incarnation });
        assert_eq!(proposals_for(replicas, requests)[0].requests.len(), 2, "only the others are proposed");
        broker.shutdown(Shutdown::Fast).await;
    }

    #[test]
    fn the_pause_grows_only_while_requests_keep_coming() {
        assert_eq!(next_pause(PAUSE_MIN, Duration::ZERO), PAUSE_MIN * 2);
        assert_eq!(next_pause(PAUSE_MAX, Duration::ZERO), PAUSE_MAX);
        assert_eq!(next_pause(PAUSE_MAX, PAUSE_MAX), PAUSE_MIN);
    }
}
