//! Sends heartbeats to the controller, and tells the partitions what the answers mean for the session.
//!
//! A server without peers sends no heartbeats and needs none.

use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_metadata_raft::{Heartbeat, HeartbeatAnswer, Part, RaftStatus};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::cluster::answered;
use crate::cluster::{Question, ask_whether_removed};
use crate::rules::{REMOVED, Session, SessionChange};
use crate::streams::LocalReplicas;

/// Sends heartbeats until the node is gone, expelled or stops.
pub(crate) async fn send_heartbeats(replicas: Weak<LocalReplicas>, session_timeout: Duration, question: Question) {
    let Some(mut raft_status) = replicas.upgrade().map(|replicas| replicas.member.raft_status.clone()) else { return };
    let began = Instant::now();
    let mut session = Session::begin(Duration::ZERO, session_timeout);
    loop {
        if raft_status.borrow().alone {
            // No other server can lead anything.
            replicas.upgrade().inspect(|replicas| replicas.renew_lease(None));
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
        let answer = tokio::time::timeout_at(began + answer_by, ask(&running, &now)).await.ok();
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
async fn ask(replicas: &Arc<LocalReplicas>, raft_status: &RaftStatus) -> HeartbeatAnswer {
    let life = replicas.member.broker_life();
    let heartbeat = Heartbeat { life, applied: replicas.member.agreement.carried_out() };
    if raft_status.part == Part::Controller {
        return answered(|reply| replicas.member.metadata.heartbeat(heartbeat, reply)).await;
    }
    let Some(controller) = &raft_status.controller else { return HeartbeatAnswer::NotController };
    replicas.member.peers.ask(&controller.broker, heartbeat).await.unwrap_or_else(|error| {
        tracing::debug!(%error, "no answer to a heartbeat");
        HeartbeatAnswer::NotController
    })
}
