//! Drives raft: stores, sends, applies and answers in the right order. It has no threads, channels or clocks of its
//! own.
//!
//! A raft group of one server needs no clock. The server campaigns when it starts, wins by its own vote, and commits
//! what it has stored. So it needs no ticks, and an idle server does nothing at all. With peers there are ticks and
//! messages. Ticks are counted from the time that the caller passes in, and messages go out through a port. All of
//! this is deterministic. Raft would draw election timeouts from a thread's own randomness. Here each is replaced by
//! one computed from a seed, the server and the term.

mod applying;
mod comparing;
mod controlling;
mod election_pace;
mod feature_level;
mod pauses;
mod peers;
mod renewing;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::Shortage;
use liftbridge_types::BrokerId;
use raft::eraftpb::ConfState;
use raft::{Config, RawNode, Ready, StateRole};
use thiserror::Error;

use crate::agreed_state::AgreedState;
use crate::cluster_event::Applied;
use crate::codec::DecodeError;
use crate::controller::{Controller, ControllerOptions};
use crate::digest::DigestHistory;
use crate::log_index::LogIndex;
use crate::proposal::{ProposalReply, Unavailable};
use crate::raft_log::PersistError;
use crate::raft_logger::raft_logger;
use crate::raft_status::RaftStatus;
use crate::raft_storage::{InstallSnapshotError, OpenMetadataError, REJOIN, RaftStorage};

use controlling::PendingJoin;
use election_pace::ElectionPace;
use feature_level::SnapshotLevels;
use pauses::Pauses;

/// The most bytes of entries in one message, and of committed entries in one step.
const STEP_BYTES_MAX: u64 = 1024 * 1024;
/// The most append messages under way to one peer.
const INFLIGHT_MESSAGES_MAX: usize = 128;
/// The length of one raft tick.
pub(crate) const TICK: Duration = Duration::from_millis(100);
/// The shortest election timeout, in ticks without a leader. The longest is just under twice that.
const ELECTION_TICKS: usize = 7;
/// How long a leader that has heard from most voters can be sure that they have not elected another one. It is less
/// than the shortest election timeout, because a tick may be about to come.
const SURE_FOR: Duration = Duration::from_millis(500);
/// The number of ticks between a leader's heartbeats.
const HEARTBEAT_TICKS: usize = 2;

/// The node cannot go on. The committed metadata is safe as far as the medium is.
#[derive(Debug, Error)]
pub(crate) enum NodeFailure {
    #[error("{0}; mend the storage and restart the server")]
    Persist(#[from] PersistError),
    #[error("{0}; mend the storage and restart the server")]
    TakeIn(InstallSnapshotError),
    #[error("entry {index}: {source}")]
    Entry { index: LogIndex, source: DecodeError },
    #[error("snapshot: {0}")]
    Snapshot(DecodeError),
    #[error("entry {index} changes the membership in a way that is not known here: upgrade this server")]
    Membership { index: LogIndex },
    #[error(
        "this server has confirmed entry {confirmed} of the metadata log to others, and its log ends at {last}: its \
         newest entries are lost; {REJOIN}"
    )]
    Forgotten { confirmed: u64, last: u64 },
    #[error(
        "at entry {index} of the metadata log this server has different committed metadata than the controller \
         `{controller}`: one of them was given an older or a foreign directory `raft`, and what only this server knows \
         is not lost yet. Keep a copy of its data directory; then give the others back the directories `raft` they had \
         together with it, or give up what only this one knows: run `liftbridge-admin cluster remove` for it and let \
         it join again with an empty data directory"
    )]
    Diverged { index: LogIndex, controller: BrokerId },
    #[error("raft: {0}")]
    Raft(#[from] raft::Error),
}

/// Sends a message to another server. The message may be lost.
pub type SendMessage = Box<dyn FnMut(&BrokerId, Vec<u8>) + Send>;

/// Callbacks for what the node produces. Raft's thread calls them, and while one blocks, nothing is committed.
pub struct Ports {
    /// Receives the applied entries, in order.
    pub deliver: Box<dyn FnMut(Applied) + Send>,
    /// Sends a message to another server. The message may be lost.
    pub send: SendMessage,
    /// Receives this server's role each time it changes.
    pub stand: Box<dyn FnMut(&RaftStatus) + Send>,
}

impl Ports {
    /// The ports of a server without peers.
    pub fn alone(deliver: impl FnMut(Applied) + Send + 'static) -> Self {
        Self { deliver: Box::new(deliver), send: Box::new(|_, _| {}), stand: Box::new(|_| {}) }
    }
}

impl fmt::Debug for Ports {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ports").finish_non_exhaustive()
    }
}

/// The settings of a node.
#[derive(Clone, Debug)]
pub(crate) struct NodeOptions {
    pub(crate) snapshot_threshold: u64,
    pub(crate) controller: ControllerOptions,
    /// The seed for election timeouts.
    pub(crate) seed: u64,
}

/// A proposed entry and the reply that its proposer waits for. The controller's own proposals have none.
#[derive(Debug)]
struct PendingProposal {
    index: u64,
    term: u64,
    reply: Option<ProposalReply>,
}

/// A snapshot that must wait until this server has carried out the events in it.
#[derive(Debug)]
struct DueSnapshot {
    index: LogIndex,
    term: u64,
    membership: ConfState,
    feature_level: u32,
    body: Vec<u8>,
}

/// One raft node.
///
/// Invariants:
/// - An entry is applied once, in order, after it was stored and committed.
/// - A command's events are delivered before its proposer gets an answer.
/// - The proposer of an entry learns its outcome, or that the outcome is unknown. It never gets a refusal that may
///   turn out wrong later. So while entries wait for room on the medium, their proposers wait too. Later proposals
///   are refused before raft sees them.
/// - A snapshot contains only entries whose events were carried out. So a restart delivers all other events again.
/// - A change of membership is applied only after its commit is durable, so a restarted server never holds an
///   election with fewer voters than it has acted with. The exception is a shortage of space or file descriptors, see
///   `persist_commit`.
pub(crate) struct RaftNode {
    raw: RawNode<RaftStorage>,
    state: Arc<AgreedState>,
    options: NodeOptions,
    ports: Ports,
    applied: LogIndex,
    applied_term: u64,
    waiting: VecDeque<PendingProposal>,
    /// Raft's output that could not be stored yet. Raft must get no input until it is stored.
    unstored: Option<Ready>,
    /// What ran short: space or file descriptors.
    shortage: Option<Shortage>,
    commands_since_snapshot: u64,
    due_snapshot: Option<DueSnapshot>,
    snapshot_levels: SnapshotLevels,
    /// Whether damaged files must be rewritten, and if so, whether the log is one of them.
    renewal: Option<bool>,
    /// The current time, counted from any fixed moment, and the time of the latest tick.
    now: Duration,
    ticked: Duration,
    election_pace: ElectionPace,
    /// The broker that sent messages under each raft id. Needed as long as the committed state does not know the raft
    /// id.
    introduced: BTreeMap<u64, BrokerId>,
    /// This server's recent digests, for comparison with the controller's.
    digests: DigestHistory,
    /// When each peer was last heard from, while this server leads.
    contacts: BTreeMap<u64, Duration>,
    pauses: Pauses,
    /// When sending a snapshot to each peer began.
    snapshots_under_way: BTreeMap<u64, Duration>,
    controller: Controller,
    /// Whether this server acts as the controller.
    controls: bool,
    /// The other broker that led most recently, since this server last led.
    predecessor: Option<BrokerId>,
    joins: VecDeque<PendingJoin>,
    raft_status: Option<RaftStatus>,
}

impl RaftNode {
    /// Starts a node on an opened storage whose snapshot holds `state`. On return every entry that is known to be
    /// committed is applied. The only voter of a group also becomes leader, and then that means every entry in the
    /// log.
    pub(crate) fn start(
        storage: RaftStorage,
        state: Arc<AgreedState>,
        options: NodeOptions,
        ports: Ports,
    ) -> Result<Self, OpenMetadataError> {
        let applied = storage.snapshot_index();
        let config = Config {
            id: storage.raft_id().get(),
            applied: applied.get(),
            max_size_per_msg: STEP_BYTES_MAX,
            max_committed_size_per_ready: STEP_BYTES_MAX,
            max_inflight_msgs: INFLIGHT_MESSAGES_MAX,
            election_tick: ELECTION_TICKS,
            heartbeat_tick: HEARTBEAT_TICKS,
            check_quorum: true,
            pre_vote: true,
            ..Config::default()
        };
        let refused = |error: raft::Error| OpenMetadataError::Raft { reason: error.to_string() };
        let mut digests = DigestHistory::default();
        digests.begin(applied, state.read().digest);
        let snapshot_levels = SnapshotLevels::opened(applied, &state.read());
        let raw = RawNode::new(&config, storage, &raft_logger()).map_err(refused)?;
        let mut node = Self {
            raw,
            state,
            controller: Controller::new(options.controller.clone()),
            options: NodeOptions { snapshot_threshold: options.snapshot_threshold.max(1), ..options },
            ports,
            applied,
            applied_term: 0,
            waiting: VecDeque::new(),
            unstored: None,
            shortage: None,
            commands_since_snapshot: 0,
            due_snapshot: None,
            snapshot_levels,
            renewal: None,
            now: Duration::ZERO,
            ticked: Duration::ZERO,
            election_pace: ElectionPace::default(),
            introduced: BTreeMap::new(),
            digests,
            contacts: BTreeMap::new(),
            pauses: Pauses::default(),
            snapshots_under_way: BTreeMap::new(),
            controls: false,
            predecessor: None,
            joins: VecDeque::new(),
            raft_status: None,
        };
        let failed = |failure: NodeFailure| OpenMetadataError::Raft { reason: failure.to_string() };
        node.set_election_timeout();
        // Committed entries may change the set of voters. Apply them before checking whether this server is the only
        // one.
        node.drive().map_err(failed)?;
        if node.is_sole_voter() {
            node.raw.campaign().map_err(refused)?;
            node.drive().map_err(failed)?;
        }
        let reason = match &node.unstored {
            Some(_) => node.why_unstored(),
            None if node.is_sole_voter() && node.raw.raft.state != StateRole::Leader => {
                "this server does not lead its own metadata"
            }
            None => return Ok(node),
        };
        Err(OpenMetadataError::Raft { reason: reason.to_owned() })
    }

    /// The last applied entry.
    pub(crate) fn applied(&self) -> LogIndex {
        self.applied
    }

    /// Replaces the ports. The new ports receive this server's present role.
    pub(crate) fn connect(&mut self, ports: Ports) {
        self.ports = ports;
        self.raft_status = None;
        self.publish_raft_status();
    }

    /// Proposes an encoded command. [`RaftNode::drive`] stores it together with all commands proposed before that
    /// call.
    pub(crate) fn propose(&mut self, command: Vec<u8>, reply: ProposalReply) -> Result<(), NodeFailure> {
        if self.unstored.is_some() {
            self.drive()?;
        }
        if self.unstored.is_some() {
            let reason = self.why_unstored().to_owned();
            reply.answer(Err(Unavailable::LogFailed { reason }.into()));
            return Ok(());
        }
        self.propose_for(command, Some(reply))
    }

    fn propose_for(&mut self, command: Vec<u8>, reply: Option<ProposalReply>) -> Result<(), NodeFailure> {
        let refused = |reply: Option<ProposalReply>, why: Unavailable| {
            if let Some(reply) = reply {
                reply.answer(Err(why.into()));
            }
        };
        // Raft would forward the command to the leader by itself, and then its outcome would be unknown here.
        if self.raw.raft.state != StateRole::Leader {
            let controller = self.controller_address();
            refused(reply, Unavailable::NotController { controller });
            return Ok(());
        }
        match self.raw.propose(Vec::new(), command) {
            Ok(()) => {
                let (index, term) = (self.raw.raft.raft_log.last_index(), self.raw.raft.term);
                self.waiting.push_back(PendingProposal { index, term, reply });
            }
            // The leadership is being transferred.
            Err(raft::Error::ProposalDropped) => refused(reply, Unavailable::NotController { controller: None }),
            Err(error) => {
                refused(reply, Unavailable::LogFailed { reason: error.to_string() });
                return Err(error.into());
            }
        }
        Ok(())
    }

    /// Does all work that raft has ready: stores, sends, applies, delivers and answers.
    pub(crate) fn drive(&mut self) -> Result<(), NodeFailure> {
        loop {
            self.store_ready()?;
            self.offer_newer_snapshot();
            self.follow_leadership();
            if self.unstored.is_none() {
                self.do_what_needs_no_clock()?;
            }
            if self.unstored.is_some() || !self.raw.has_ready() {
                return Ok(());
            }
        }
    }

    fn store_ready(&mut self) -> Result<(), NodeFailure> {
        loop {
            let retried = self.unstored.is_some();
            let ready = match self.unstored.take() {
                Some(ready) => ready,
                None if self.raw.has_ready() => {
                    let mut ready = self.raw.ready();
                    // These messages come from a leader. It may send them before it has stored the entries in them.
                    self.send(ready.take_messages());
                    // These entries were stored with an earlier ready.
                    self.apply_entries(ready.take_committed_entries())?;
                    ready
                }
                None => return Ok(()),
            };
            if !self.store(ready)? {
                if !retried {
                    let reason = self.why_unstored();
                    tracing::warn!(reason, "metadata cannot be stored now");
                }
                return Ok(());
            }
            if retried {
                tracing::info!("metadata is stored again");
            }
        }
    }

    /// Stores what is ready, and only then tells raft and the peers. Returns `false` if the disk is full or no file
    /// can be opened. Then nothing has changed, and the same is tried again later.
    fn store(&mut self, mut ready: Ready) -> Result<bool, NodeFailure> {
        if !ready.snapshot().is_empty() && !self.take_in(&ready)? {
            self.unstored = Some(ready);
            return Ok(false);
        }
        match self.raw.mut_store().persist(ready.entries(), ready.hs()) {
            Err(error) if error.shortage().is_some() => {
                self.shortage = error.shortage();
                self.unstored = Some(ready);
                return Ok(false);
            }
            other => other?,
        }
        self.send(ready.take_persisted_messages());
        let mut light = self.raw.advance_append(ready);
        if let Some(commit) = light.commit_index() {
            self.raw.mut_store().set_commit(commit);
            if self.raw.raft.has_pending_conf() {
                self.persist_commit()?;
            }
        }
        self.send(light.take_messages());
        self.apply_entries(light.take_committed_entries())?;
        self.raw.advance_apply();
        Ok(true)
    }

    /// Writes the waiting snapshot if everything in it was carried out. If it cannot be written, the log gets longer
    /// and the next start takes longer, but nothing else happens. It is tried again at the next threshold.
    pub(crate) fn maybe_write_snapshot(&mut self, carried_out: LogIndex) -> Result<(), NodeFailure> {
        let Some(due) = self.due_snapshot.take_if(|due| due.index <= carried_out) else { return Ok(()) };
        let DueSnapshot { index, term, membership, feature_level, body } = due;
        match self.raw.mut_store().install_snapshot(index, term, membership, &body) {
            Ok(()) => {
                self.snapshot_levels.on_written(feature_level);
                Ok(())
            }
            Err(InstallSnapshotError::Storage(error)) => {
                tracing::warn!(%error, "metadata snapshot was not written");
                Ok(())
            }
            Err(InstallSnapshotError::Log(error)) if error.shortage().is_some() => {
                tracing::warn!(%error, "metadata log was not compacted");
                Ok(())
            }
            Err(InstallSnapshotError::Log(error)) => Err(error.into()),
        }
    }

    /// Whether entries wait for room on the medium. [`RaftNode::drive`] tries again.
    pub(crate) fn waits_for_room(&self) -> bool {
        self.unstored.is_some()
    }

    /// Fills up the reserve that was used on a full disk, as far as there is room again.
    pub(crate) fn replenish_reserve(&mut self) {
        if !self.waits_for_room() {
            self.raw.mut_store().replenish_reserve();
        }
    }

    /// Tells all waiting proposers that the outcome of their commands is unknown.
    pub(crate) fn refuse_waiting(&mut self, why: &Unavailable) {
        for reply in self.waiting.drain(..).filter_map(|waiting| waiting.reply) {
            reply.answer(Err(why.clone().into()));
        }
    }

    /// Closes the files cleanly and writes a snapshot if everything applied was carried out. Few logs reach the
    /// snapshot threshold, and without a snapshot this server has only one copy of each entry.
    pub(crate) fn close(&mut self, carried_out: LogIndex) {
        if self.commands_since_snapshot > 0 && self.applied <= carried_out {
            self.prepare_snapshot(self.applied, self.applied_term);
        }
        if let Err(error) = self.maybe_write_snapshot(carried_out) {
            return tracing::warn!(%error, "metadata log was not closed cleanly; the next start recovers it");
        }
        if let Err(error) = self.raw.mut_store().close() {
            tracing::warn!(%error, "metadata log was not closed cleanly; the next start recovers it");
        }
    }

    fn id(&self) -> u64 {
        self.raw.raft.id
    }

    /// Why entries cannot be stored, and what the operator can do.
    fn why_unstored(&self) -> &'static str {
        match self.shortage {
            Some(Shortage::Files) => "no more files can be opened: raise the limit of open files, or close connections",
            Some(Shortage::Space) | None => "disk is full: free space on the volume of the data directory",
        }
    }

    fn is_sole_voter(&self) -> bool {
        self.raw.store().membership().voters == [self.id()]
    }

    /// Makes the commit index durable before the membership changes. On a shortage it only logs a warning and goes
    /// on.
    fn persist_commit(&mut self) -> Result<(), NodeFailure> {
        let hard_state = self.raw.raft.hard_state();
        match self.raw.mut_store().persist(&[], Some(&hard_state)) {
            Err(error) if error.shortage().is_some() => {
                tracing::warn!(%error, "could not record a change as committed");
                Ok(())
            }
            other => Ok(other?),
        }
    }
}

#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;
