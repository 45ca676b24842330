//! Handles the other servers: ticks, incoming and outgoing messages, election timeouts and snapshots sent to peers.

use std::time::Duration;

use liftbridge_types::BrokerId;
use raft::eraftpb::{Message, MessageType};
use raft::{ProgressState, SnapshotStatus, StateRole};

use super::pauses::PAUSE_MIN;
use super::{ELECTION_TICKS, NodeFailure, RaftNode, TICK};
use crate::codec::{decode_message, decode_snapshot, encode_message};
use crate::node_id::RaftId;

/// The most ticks made up for after a pause. A server that did not run for a while must not start an election at
/// once.
const TICKS_AT_ONCE_MAX: u32 = 2;
/// How long a snapshot may be under way to a server before it is sent again.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(10);

impl RaftNode {
    /// Whether the node needs ticks, which is so if there are other members.
    pub(crate) fn needs_ticks(&self) -> bool {
        let membership = self.raw.store().membership();
        membership.voters != [self.id()] || !membership.learners.is_empty()
    }

    /// When the next tick is due. `None` if the node needs no ticks.
    pub(crate) fn next_tick(&self) -> Option<Duration> {
        self.needs_ticks().then(|| self.ticked.saturating_add(TICK))
    }

    /// Sets the current time. Runs the ticks that are due, and the controller's duties.
    pub(crate) fn advance_to(&mut self, now: Duration) -> Result<(), NodeFailure> {
        if self.controls {
            // Heartbeats wait while this thread is held up, and are refused while the voters are silent.
            let listened = if self.is_in_contact() { TICK * TICKS_AT_ONCE_MAX } else { Duration::ZERO };
            self.controller.extend_sessions(now.saturating_sub(self.now).saturating_sub(listened));
        }
        if self.raw.raft.state == StateRole::Leader && now.saturating_sub(self.now) > PAUSE_MIN {
            self.pauses.on_pause(&self.raw.store().membership().voters);
        }
        self.now = self.now.max(now);
        if !self.needs_ticks() {
            self.ticked = self.now;
            return Ok(());
        }
        let mut ticks = 0;
        while self.now.saturating_sub(self.ticked) >= TICK {
            self.ticked = self.ticked.saturating_add(TICK);
            if ticks == TICKS_AT_ONCE_MAX {
                self.ticked = self.now;
                break;
            }
            ticks += 1;
            // While entries wait for room on the medium, raft must get no input.
            if self.unstored.is_none() {
                if !self.election_pace.tick() {
                    // Raft has one tick for elections and heartbeats, and the heartbeats must keep their pace.
                    self.raw.raft.election_elapsed = self.raw.raft.election_elapsed.saturating_sub(1);
                }
                self.raw.tick();
                self.set_election_timeout();
            }
        }
        if ticks > 0 && self.unstored.is_none() {
            self.send_snapshots_again();
            self.do_duties()?;
        }
        Ok(())
    }

    /// Notes how long the caller's last round of work took. The peers may be just as slow.
    pub(crate) fn note_work(&mut self, duration: Duration) {
        self.election_pace.on_work(duration);
    }

    /// Accepts a message from the server of broker `from`. Invalid messages are dropped, as the network may drop
    /// them, too.
    pub(crate) fn receive(&mut self, from: &BrokerId, bytes: &[u8]) -> Result<(), NodeFailure> {
        if self.unstored.is_some() {
            return Ok(());
        }
        let (message, stamp) = match decode_message(bytes) {
            Ok(decoded) => decoded,
            Err(error) => {
                tracing::warn!(%from, %error, "a raft message was dropped");
                return Ok(());
            }
        };
        if message.to != self.id() || !self.is_of(from, message.from) || !self.can_take_in(from, &message) {
            return Ok(());
        }
        if self.broker_of(message.from).is_none() {
            self.introduced.insert(message.from, from.clone());
        }
        // Other messages, such as a pre-vote, can come from a server that no longer follows this one.
        let is_response =
            matches!(message.get_msg_type(), MessageType::MsgAppendResponse | MessageType::MsgHeartbeatResponse);
        if is_response && message.term == self.raw.raft.term {
            self.contacts.insert(message.from, self.now);
            self.pauses.on_response(message.from, &message.context);
            self.controller.on_raft_message(from);
        }
        self.maybe_finish_snapshot(&message);
        self.check_memory(&message)?;
        self.check_agreement(from, &message, stamp)?;
        match self.raw.step(message) {
            // The sender has left the raft group, or is not known yet.
            Err(raft::Error::StepPeerNotFound) => {}
            Err(raft::Error::StepLocalMsg) => tracing::warn!(%from, "a raft message was dropped"),
            other => other?,
        }
        self.set_election_timeout();
        Ok(())
    }

    /// Checks that this server still has all entries that it has confirmed. A leader's heartbeat names a commit index
    /// only up to what this server has confirmed to it. If the log ends before that, it has lost its end, and other
    /// promises of this server may be lost, too.
    fn check_memory(&self, message: &Message) -> Result<(), NodeFailure> {
        let last = self.raw.raft.raft_log.last_index();
        let is_of_leader = message.get_msg_type() == MessageType::MsgHeartbeat && message.term >= self.raw.raft.term;
        match is_of_leader && message.commit > last {
            true => Err(NodeFailure::Forgotten { confirmed: message.commit, last }),
            false => Ok(()),
        }
    }

    /// Passes each message to the port, with the broker that has the target's raft id.
    pub(super) fn send(&mut self, messages: Vec<Message>) {
        for mut message in messages {
            let to = message.to;
            if message.get_msg_type() == MessageType::MsgHeartbeat {
                message.context = self.pauses.context().to_vec().into();
            }
            if message.get_msg_type() == MessageType::MsgSnapshot {
                self.snapshots_under_way.insert(to, self.now);
            }
            let Some(broker) = self.broker_of(to) else { continue };
            if let Some(bytes) = encode_message(message, self.stamp()) {
                (self.ports.send)(&broker, bytes);
            }
        }
    }

    /// Replaces raft's random election timeout by one computed from the seed, this server and the term.
    pub(super) fn set_election_timeout(&mut self) {
        let raft = &mut self.raw.raft;
        let drawn = mixed(self.options.seed ^ mixed(raft.id ^ mixed(raft.term)));
        let spread = usize::try_from(drawn % ELECTION_TICKS as u64).unwrap_or(0);
        raft.set_randomized_election_timeout(ELECTION_TICKS + spread);
    }

    /// Keeps a snapshot of the present state for a server that needs a newer one than the newest on the medium.
    pub(super) fn offer_newer_snapshot(&mut self) {
        if self.raw.mut_store().take_newer_wanted() && self.applied_term > 0 {
            let (index, term) = (self.applied, self.applied_term);
            self.raw.mut_store().offer(index, term, &self.state.read());
        }
    }

    /// The broker with this raft id.
    pub(super) fn broker_of(&self, id: u64) -> Option<BrokerId> {
        let state = self.state.read();
        let known = RaftId::new(id).and_then(|id| state.nodes().get(id)).map(|node| node.broker.clone());
        known.or_else(|| self.introduced.get(&id).cloned())
    }

    /// Whether the raft id belongs to the broker that sent a message under it.
    fn is_of(&self, from: &BrokerId, id: u64) -> bool {
        let state = self.state.read();
        match RaftId::new(id).and_then(|id| state.nodes().get(id)) {
            Some(node) => node.broker == *from,
            // The founder is not in the table before it has registered, and a new server has no table yet.
            None => RaftId::new(id).is_some_and(|id| id > state.nodes().last_id()) || state.nodes().iter().len() == 0,
        }
    }

    /// Whether a snapshot in a message can be decoded and fits this cluster. Raft does not check that. True for
    /// messages without a snapshot.
    fn can_take_in(&self, from: &BrokerId, message: &Message) -> bool {
        if message.get_msg_type() != MessageType::MsgSnapshot {
            return true;
        }
        let metadata = message.get_snapshot().get_metadata();
        match decode_snapshot(&message.get_snapshot().data) {
            Ok(contents) => {
                let membership = metadata.get_conf_state();
                (contents.index.get(), contents.term) == (metadata.index, metadata.term)
                    && (&contents.voters, &contents.learners) == (&membership.voters, &membership.learners)
                    && contents.state.cluster_id() == self.state.read().cluster_id()
            }
            Err(error) => {
                tracing::error!(%from, %error, "the metadata that was sent cannot be read");
                false
            }
        }
    }

    /// Ends the wait for a snapshot if the server reports a commit index that includes it. The confirmation itself
    /// was lost. Raft would wait for it and send the server nothing in the meantime.
    fn maybe_finish_snapshot(&mut self, message: &Message) {
        let is_awaited = self.raw.raft.prs().get(message.from).is_some_and(|progress| {
            progress.state == ProgressState::Snapshot && message.commit >= progress.pending_snapshot
        });
        if is_awaited
            && message.get_msg_type() == MessageType::MsgHeartbeatResponse
            && self.raw.raft.state == StateRole::Leader
        {
            self.raw.report_snapshot(message.from, SnapshotStatus::Finish);
        }
    }

    /// Sends snapshots again that were under way for too long. Raft would wait forever for a lost one.
    fn send_snapshots_again(&mut self) {
        if self.raw.raft.state != StateRole::Leader {
            self.snapshots_under_way.clear();
            return;
        }
        let (now, raw) = (self.now, &mut self.raw);
        self.snapshots_under_way.retain(|id, since| {
            let under_way = raw.raft.prs().get(*id).is_some_and(|progress| progress.state == ProgressState::Snapshot);
            let lost = under_way && now.saturating_sub(*since) >= SNAPSHOT_TIMEOUT;
            if lost {
                raw.report_snapshot(*id, SnapshotStatus::Failure);
            }
            under_way && !lost
        });
    }
}

/// Turns a number into a seemingly unrelated one (the finaliser of SplitMix64).
pub(super) fn mixed(number: u64) -> u64 {
    let mut mixed = number.wrapping_add(0x9E37_79B9_7F4A_7C15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    mixed ^ (mixed >> 31)
}
