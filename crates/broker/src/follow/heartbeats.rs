//! Sends heartbeats to the controller, and tells the partitions what the answers mean for the session.
//!
//! A server without peers sends no heartbeats and needs none.

use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use liftbridge_metadata_raft::{BALANCING_LEVEL, DiskSpeed, Heartbeat, HeartbeatAnswer, Part, RaftStatus};
use liftbridge_types::BrokerId;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::cluster::answered;
use crate::cluster::{ClusterMember, Question, ask_whether_removed};
use crate::rules::{REMOVED, Session, SessionChange};
use crate::streams::LocalReplicas;

/// How long a server with a troubled disk waits for the controller that it knows, before it asks all servers.
const SEARCH_DELAY: Duration = Duration::from_millis(50);

/// Sends heartbeats until the node is gone, expelled or stops.
pub(crate) async fn send_heartbeats(replicas: Weak<LocalReplicas>, session_timeout: Duration, question: Question) {
    let Some(mut raft_status) = replicas.upgrade().map(|replicas| replicas.member.raft_status.clone()) else { return };
    let began = Instant::now();
    let mut session = Session::begin(Duration::ZERO, session_timeout);
    loop {
        if raft_status.borrow().alone {
            // No other server can lead anything.
            if let Some(replicas) = replicas.upgrade() {
                replicas.renew_lease(None);
                replicas.member.disk.set_out_of_service(false);
            }
            if !wait_for_more(&mut raft_status).await {
                return;
            }
            session = Session::begin(began.elapsed(), session_timeout);
        }
        let Some(running) = replicas.upgrade().filter(|replicas| replicas.member.sends_heartbeats()) else { return };
        let now = raft_status.borrow_and_update().clone();
        if now.part == Part::Removed {
            return running.member.expel(REMOVED.to_owned());
        }
        if let Some(failure) = running.member.metadata.failure() {
            // It no longer learns what the cluster commits, and would serve partitions that other servers lead by now.
            return running.member.expel(failure.to_string());
        }
        let sent = began.elapsed();
        let answer_by = session.begin_heartbeat(sent, now.part);
        running.set_lease_end(Some(began + session.lease_end()));
        // Check this before asking again, because the answer may take a while.
        session.lapse(sent).inspect(|why| running.lapse(why));
        let answer = tokio::time::timeout_at(began + answer_by, ask(&running.member, &now)).await.ok();
        let answered = began.elapsed();
        let change = session.end_heartbeat(answer, answered);
        running.member.note_cut_off(session.is_cut_off(answered));
        if session.asks_whether_removed(sent) {
            let (running, question) = (Arc::clone(&running), question.clone());
            tokio::spawn(async move { ask_whether_removed(&running.member, &question).await });
        }
        match change {
            SessionChange::Renewed => running.renew_lease(Some(began + session.lease_end())),
            SessionChange::Lapsed(why) => running.lapse(why),
            SessionChange::Expelled(why) => return running.member.expel(why.to_owned()),
            SessionChange::Unchanged => {}
        }
        let disk = &running.member.disk;
        disk.set_out_of_service(disk.speed() == DiskSpeed::Hung && running.host.is_session_lapsed());
        drop(running);
        let next = session.next_heartbeat().unwrap_or(sent);
        let has_failed = || replicas.upgrade().is_some_and(|replicas| replicas.member.metadata.failure().is_some());
        // Send a heartbeat to a new controller at once.
        tokio::select! {
            () = tokio::time::sleep_until(began + next) => {}
            // A metadata log that fails also ends its news. Then the next round stops this server.
            changed = raft_status.changed() => if changed.is_err() && !has_failed() { return },
        }
    }
}

/// Waits until there are other servers. `false` = the metadata is closed.
async fn wait_for_more(raft_status: &mut watch::Receiver<RaftStatus>) -> bool {
    raft_status.wait_for(|raft_status| !raft_status.alone).await.is_ok()
}

/// Sends a heartbeat to the controller, and waits for the answer.
async fn ask(member: &ClusterMember, raft_status: &RaftStatus) -> HeartbeatAnswer {
    let disk = *member.disk.report.lock();
    if disk.speed == DiskSpeed::Hung && member.metadata.state().feature_level() < BALANCING_LEVEL {
        // Such a cluster marks no disks, but it fences a silent server.
        return HeartbeatAnswer::NotController;
    }
    let heartbeat = Heartbeat { life: member.broker_life(), applied: member.agreement.carried_out(), disk: Some(disk) };
    let controller = match raft_status.part {
        Part::Controller => Some(&member.id),
        Part::Member | Part::Removed => {
            raft_status.controller.as_ref().map(|it| &it.broker).filter(|id| **id != member.id)
        }
    };
    match controller {
        _ if disk.speed != DiskSpeed::Normal => search_controller(member, controller, &heartbeat).await,
        Some(controller) => ask_server(member, controller, heartbeat).await,
        None => HeartbeatAnswer::NotController,
    }
}

/// Sends a heartbeat to the `known` controller, and soon afterwards to all other servers. Raft waits for the disk, so a
/// server with a slow or hung disk learns of a new controller late or never.
async fn search_controller(member: &ClusterMember, known: Option<&BrokerId>, heartbeat: &Heartbeat) -> HeartbeatAnswer {
    // A server asks itself only as the known controller, because only then its session uses the shorter lease.
    let is_asked = |id: &&BrokerId| **id != member.id || Some(*id) == known;
    let servers = Vec::from_iter(member.metadata.state().brokers().iter().map(|(id, _)| id).filter(is_asked).cloned());
    let mut answers = FuturesUnordered::from_iter(servers.into_iter().map(|server| async move {
        if Some(&server) != known {
            tokio::time::sleep(SEARCH_DELAY).await;
        }
        ask_server(member, &server, heartbeat.clone()).await
    }));
    while let Some(answer) = answers.next().await {
        if answer != HeartbeatAnswer::NotController {
            return answer;
        }
    }
    HeartbeatAnswer::NotController
}

async fn ask_server(member: &ClusterMember, server: &BrokerId, heartbeat: Heartbeat) -> HeartbeatAnswer {
    if *server == member.id {
        return answered(|reply| member.metadata.heartbeat(heartbeat, reply)).await;
    }
    if member.contact.link_to(server).is_none() {
        // If only this direction works, the controller would answer. But no metadata would arrive here, and a server
        // without a vote would keep its leaderships for ever.
        return HeartbeatAnswer::NotController;
    }
    member.peers.ask(server, heartbeat).await.unwrap_or_else(|error| {
        tracing::debug!(%error, "no answer to a heartbeat");
        HeartbeatAnswer::NotController
    })
}
