//! Proposes commands to the cluster, from async code: finds the controller, waits for its answer, and waits until
//! this server has carried out the command.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{
    CallReply, Command, LogIndex, Metadata, PROPOSALS_WAITING_MAX, ProposalOutcome, ProposalReply, ProposeError,
    RaftStatus, Unanswered, Unavailable,
};
use liftbridge_types::BrokerId;
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::Instant;

use crate::cluster::progress::Progress;
use crate::peers::calls::{Propose, ProposeAnswer};
use crate::peers::{PeerError, Peers};
use crate::rules::{AfterAttempt, Attempts, Proposer, no_controller, proposer};

/// How long a caller looks for a controller, and waits for the answer of a controller on another server. Clients with
/// a longer timeout do not wait longer.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(5);
/// Proposes commands to the controller and waits for the result.
#[derive(Debug)]
pub(crate) struct Agreement {
    metadata: Metadata,
    peers: Arc<dyn Peers>,
    raft_status: watch::Receiver<RaftStatus>,
    /// One permit for each proposal that the metadata lets wait. Further proposals wait here instead of being refused
    /// there.
    room: Arc<Semaphore>,
    carried_out: Progress,
}

impl Agreement {
    /// Proposes to `metadata`. `carried_out` reports up to which index this node has carried out its log.
    pub(crate) fn new(
        metadata: Metadata,
        peers: Arc<dyn Peers>,
        raft_status: watch::Receiver<RaftStatus>,
        carried_out: Progress,
    ) -> Self {
        Self { metadata, peers, raft_status, room: Arc::new(Semaphore::new(PROPOSALS_WAITING_MAX)), carried_out }
    }

    /// Proposes `command`. Returns when it is committed and carried out on this node. If the caller stops waiting,
    /// the command may still be committed.
    pub(crate) async fn reach(&self, command: Command) -> Result<(), ProposeError> {
        self.reach_by(command, Instant::now() + TIMEOUT).await.map(drop)
    }

    /// Like [`Self::reach`], but looks for no controller after `end`. Returns the command's index in the log.
    #[boxed]
    pub(crate) async fn reach_by(&self, command: Command, end: Instant) -> Result<LogIndex, ProposeError> {
        let index = self.agree_by(command, end).await?;
        self.carried_out.reached(index).await.map_err(|_| Unavailable::Closed)?;
        Ok(index)
    }

    /// Proposes `command`. Returns its index in the log as soon as it is committed.
    pub(crate) async fn agree(&self, command: Command) -> Result<LogIndex, ProposeError> {
        self.agree_by(command, Instant::now() + TIMEOUT).await
    }

    async fn agree_by(&self, command: Command, end: Instant) -> ProposalOutcome {
        let began = Instant::now();
        let mut raft_status = self.raft_status.clone();
        let attempts = Attempts::until(end.saturating_duration_since(began));
        loop {
            let now = raft_status.borrow_and_update().clone();
            let outcome = match proposer(&now) {
                Proposer::Here => self.propose_here(command.clone()).await,
                Proposer::Controller(controller) => self.propose_there(controller, command.clone(), end).await,
                Proposer::Unknown => Err(no_controller()),
            };
            match attempts.after(outcome, began.elapsed()) {
                AfterAttempt::Done(outcome) => return outcome,
                AfterAttempt::Again(at) => {
                    let changed = tokio::time::timeout_at(began + at, raft_status.changed()).await;
                    if matches!(changed, Ok(Err(_))) {
                        return Err(Unavailable::Closed.into());
                    }
                }
            }
        }
    }

    /// The index up to which this node has carried out the metadata log.
    pub(crate) fn carried_out(&self) -> LogIndex {
        self.carried_out.done()
    }

    /// The same progress, for tasks that wait without keeping the node alive.
    pub(crate) fn progress(&self) -> &Progress {
        &self.carried_out
    }

    /// Waits until this node has carried out more than `index`. Returns the new index; `None` if it carries out
    /// nothing more.
    pub(crate) async fn carried_out_after(&self, index: LogIndex) -> Option<LogIndex> {
        self.carried_out.beyond(index).await
    }

    /// Waits until this node has carried out everything up to `index`, for `timeout` at most.
    pub(crate) async fn catch_up_to(&self, index: LogIndex, timeout: Duration) {
        let end = Instant::now() + timeout;
        let mut done = self.carried_out();
        while done < index {
            match tokio::time::timeout_at(end, self.carried_out_after(done)).await {
                Ok(Some(further)) => done = further,
                Ok(None) | Err(_) => return,
            }
        }
    }

    async fn propose_here(&self, command: Command) -> ProposalOutcome {
        let closed = || Unavailable::Closed.into();
        let permit = Arc::clone(&self.room).acquire_owned().await.map_err(|_| closed())?;
        let (sender, receiver) = oneshot::channel();
        // The permit belongs to the answer, not to the caller. If the caller stops waiting, the proposal still waits.
        let reply = ProposalReply::new(move |outcome| {
            drop(permit);
            // It is no error if the caller has stopped waiting.
            let _ = sender.send(outcome);
        });
        self.metadata.propose(command, reply);
        receiver.await.unwrap_or_else(|_dropped| Err(closed()))
    }

    async fn propose_there(&self, controller: &BrokerId, command: Command, end: Instant) -> ProposalOutcome {
        let timeout = end.saturating_duration_since(Instant::now());
        match self.peers.ask(controller, Propose { command, timeout }).await {
            Ok(ProposeAnswer::Agreed(index)) => Ok(index),
            Ok(ProposeAnswer::Rejected(rejection)) => Err(rejection.into()),
            Ok(ProposeAnswer::NotController) | Err(PeerError::NotSent { .. }) => Err(no_controller()),
            Ok(ProposeAnswer::Refused { reason }) => Err(Unavailable::LogFailed { reason }.into()),
            Ok(ProposeAnswer::Unknown) | Err(PeerError::Unknown { .. }) => Err(Unavailable::LeadershipLost.into()),
        }
    }
}

/// Makes a call that answers through a reply, and waits for the answer.
pub(crate) async fn answered<T: Unanswered + Send + 'static>(call: impl FnOnce(CallReply<T>)) -> T {
    let (sender, receiver) = oneshot::channel();
    call(CallReply::new(move |answer| drop(sender.send(answer))));
    // The reply answers even when it is dropped.
    receiver.await.unwrap_or_else(|_| T::unanswered())
}
