//! The controller role: notices whether this server has it, does the controller's duties, lets servers join and
//! accepts heartbeats.

use std::time::Duration;

use raft::StateRole;
use raft::eraftpb::{ConfChange, ConfChangeType};

use super::{NodeFailure, RaftNode, SURE_FOR};
use crate::admission::{Admission, Admitted, Join, admission, was_removed};
use crate::apply::MembershipChange;
use crate::call_reply::{CallReply, JoinAnswer};
use crate::codec::{encode_command, encode_membership_change};
use crate::command::Command;
use crate::controller::{Duty, next_feature_level};
use crate::node_id::RaftId;
use crate::proposal::Unavailable;
use crate::raft_status::{ControllerAddress, Part, RaftProgress, RaftStatus};
use crate::sessions::{Heartbeat, HeartbeatAnswer};

/// The most servers that may wait to join.
const JOINS_WAITING_MAX: usize = 64;
/// A server has caught up if it lacks at most this many entries.
const CAUGHT_UP_ENTRIES: u64 = 64;

/// A server that waits to join.
#[derive(Debug)]
pub(super) struct PendingJoin {
    join: Join,
    reply: CallReply<JoinAnswer>,
}

impl RaftNode {
    /// Lets a server join, which needs a committed change of membership, or answers why it cannot.
    pub(crate) fn join(&mut self, join: Join, reply: CallReply<JoinAnswer>) -> Result<(), NodeFailure> {
        if was_removed(&self.state.read(), &join) {
            reply.answer(JoinAnswer::Removed);
            return Ok(());
        }
        if !self.controls {
            reply.answer(self.controller_address().map_or(JoinAnswer::Later, JoinAnswer::NotController));
            return Ok(());
        }
        if self.joins.len() >= JOINS_WAITING_MAX {
            reply.answer(JoinAnswer::Later);
            return Ok(());
        }
        self.joins.push_back(PendingJoin { join, reply });
        self.let_in()
    }

    /// Accepts a heartbeat. Only a controller that is certain to be the only one promises a lease.
    pub(crate) fn on_heartbeat(&mut self, beat: &Heartbeat) -> HeartbeatAnswer {
        if !self.controls {
            return HeartbeatAnswer::NotController;
        }
        // Even a heartbeat that gets no promise shows that its broker runs.
        let answer = self.controller.on_heartbeat(self.now, beat, &self.state.read());
        if self.is_in_contact() { answer } else { HeartbeatAnswer::NotController }
    }

    /// Transfers the leadership to the voter that has the most entries, if this server leads and has recently heard
    /// from another voter.
    pub(crate) fn resign(&mut self) {
        if self.raw.raft.state != StateRole::Leader || self.unstored.is_some() {
            return;
        }
        let voters = self.raw.store().membership().voters.clone();
        let is_near = |id: &u64| is_recent(self.contacts.get(id), self.now);
        let candidates = voters.into_iter().filter(|id| *id != self.id()).filter(is_near);
        // A successor with a slow disk would resign in its turn.
        let is_normal = |id: u64| self.broker_of(id).is_some_and(|it| self.state.read().brokers().has_normal_disk(&it));
        let matched = |id: u64| self.raw.raft.prs().get(id).map(|progress| progress.matched);
        let furthest = candidates.max_by_key(|id| (is_normal(*id), matched(*id)));
        if let Some(successor) = furthest {
            self.raw.transfer_leader(successor);
        }
    }

    /// Notices whether this server has become the controller or no longer is. Reports its role if that has changed.
    pub(super) fn follow_leadership(&mut self) {
        let leads = self.raw.raft.state == StateRole::Leader;
        if !leads {
            self.pauses.clear_doubts();
        }
        if self.controls && !leads {
            self.controls = false;
            self.refuse_waiting(&Unavailable::LeadershipLost);
            self.joins.clear();
        } else if !self.controls && leads && self.raw.raft.apply_to_current_term() {
            self.controls = true;
            let (now, voters) = (self.now, self.raw.store().membership().voters.clone());
            self.contacts = voters.into_iter().map(|id| (id, now)).collect();
            let predecessor = self.predecessor.take();
            self.controller.begin(now, &self.state.read(), predecessor.as_ref());
        }
        let leader = self.raw.raft.leader_id;
        // A leader counts as predecessor only once an entry of its term is applied. Until then the controller before
        // it may still rely on the answers it has given.
        if leader != self.id()
            && self.applied_term == self.raw.raft.term
            && let Some(broker) = self.broker_of(leader)
        {
            self.predecessor = Some(broker);
        }
        self.publish_raft_status();
    }

    /// Proposes the controller's duties, unless earlier ones are still under way.
    pub(super) fn do_duties(&mut self) -> Result<(), NodeFailure> {
        if !self.controls || self.waiting.iter().any(|waiting| waiting.reply.is_none()) {
            return Ok(());
        }
        self.let_in()?;
        let progress = self.raw.raft.prs();
        let committed = self.raw.raft.raft_log.committed;
        let has_caught_up = |id: RaftId| {
            let matched = progress.get(id.get()).map_or(0, |progress| progress.matched);
            // A server that has just died lacks no entry, and is not fenced yet.
            is_recent(self.contacts.get(&id.get()), self.now)
                && matched > 0
                && matched.saturating_add(CAUGHT_UP_ENTRIES) >= committed
        };
        let Some(own) = RaftId::new(self.id()) else { return Ok(()) };
        let duties = self.controller.due(self.now, self.applied, &self.state.read(), own, has_caught_up);
        for duty in duties {
            match duty {
                Duty::Propose(command) => self.propose_for(encode_command(command), None)?,
                Duty::Change(change) => self.propose_change(&change)?,
                Duty::Resign => self.resign(),
                Duty::ResignTo(_) if self.unstored.is_some() => {}
                Duty::ResignTo(successor) => self.raw.transfer_leader(successor.get()),
            }
        }
        Ok(())
    }

    /// Does what is due as soon as entries are applied: lets servers join, and raises the feature level of a server
    /// without peers.
    pub(super) fn do_what_needs_no_clock(&mut self) -> Result<(), NodeFailure> {
        if !self.controls {
            return Ok(());
        }
        if !self.joins.is_empty() {
            self.let_in()?;
        }
        if self.needs_ticks() || self.waiting.iter().any(|waiting| waiting.reply.is_none()) {
            return Ok(());
        }
        let level = next_feature_level(&self.state.read());
        match level {
            Some(level) => self.propose_for(encode_command(Command::SetFeatureLevel(level)), None),
            None => Ok(()),
        }
    }

    /// The controller, as far as this server knows.
    pub(super) fn controller_address(&self) -> Option<ControllerAddress> {
        let leader = self.raw.raft.leader_id;
        let broker = self.broker_of(leader)?;
        let state = self.state.read();
        let node = RaftId::new(leader).and_then(|id| state.nodes().get(id));
        Some(ControllerAddress { broker, peer_address: node.and_then(|node| node.peer_address.clone()) })
    }

    pub(super) fn publish_raft_status(&mut self) {
        let (term, log) = (self.raw.raft.term, &self.raw.raft.raft_log);
        *self.state.progress.lock() = RaftProgress { term, last_index: log.last_index(), committed: log.committed };
        let membership = self.raw.store().membership();
        let takes_part = membership.voters.contains(&self.id()) || membership.learners.contains(&self.id());
        // A server that has joined but received nothing yet is a member.
        let part = match (self.controls, takes_part || membership.voters.is_empty()) {
            (true, _) => Part::Controller,
            (false, true) => Part::Member,
            (false, false) => Part::Removed,
        };
        let raft_status = RaftStatus { part, controller: self.controller_address(), alone: !self.needs_ticks() };
        if self.raft_status.as_ref() != Some(&raft_status) {
            (self.ports.stand)(&raft_status);
            self.raft_status = Some(raft_status);
        }
    }

    /// Answers the servers that wait to join, one after the other. If one has to be added, it and the ones after it
    /// wait until that is committed.
    fn let_in(&mut self) -> Result<(), NodeFailure> {
        while let Some(PendingJoin { join, reply }) = self.joins.pop_front() {
            let decided = admission(&self.state.read(), &join);
            match decided {
                Admission::Member(id) => reply.answer(JoinAnswer::Admitted(self.admitted(id, &join))),
                Admission::Refuse(refusal) => reply.answer(JoinAnswer::Refused(refusal)),
                Admission::Later => reply.answer(JoinAnswer::Later),
                Admission::Add(id) => {
                    let Join { broker, directory, peer_address, .. } = join.clone();
                    self.joins.push_front(PendingJoin { join, reply });
                    return self.propose_change(&MembershipChange::Add { id, broker, directory, peer_address });
                }
            }
        }
        Ok(())
    }

    fn admitted(&self, raft_id: RaftId, join: &Join) -> Admitted {
        let state = self.state.read();
        let others = state.nodes().iter().filter(|(_, node)| node.broker != join.broker);
        let peers = others.filter_map(|(_, node)| Some((node.broker.clone(), node.peer_address.clone()?))).collect();
        Admitted { raft_id, cluster_id: state.cluster_id().to_owned(), peers }
    }

    /// Proposes a change of membership. If another one is under way, this one becomes due again after that one is
    /// applied.
    fn propose_change(&mut self, change: &MembershipChange) -> Result<(), NodeFailure> {
        if self.raw.raft.has_pending_conf() || self.unstored.is_some() {
            return Ok(());
        }
        // Raft only needs to know that this entry changes the membership. The change itself is in the entry's
        // context.
        let mut marker = ConfChange { node_id: change.id().get(), ..ConfChange::default() };
        marker.set_change_type(ConfChangeType::AddLearnerNode);
        match self.raw.propose_conf_change(encode_membership_change(change), marker) {
            Ok(()) | Err(raft::Error::ProposalDropped) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Whether most voters were heard from so recently that they cannot have elected another leader.
    pub(super) fn is_in_contact(&self) -> bool {
        let voters = &self.raw.store().membership().voters;
        let follows = |id: u64| is_recent(self.contacts.get(&id), self.now) && !self.pauses.doubts(id);
        voters.iter().filter(|id| **id == self.id() || follows(**id)).count() > voters.len() / 2
    }
}

fn is_recent(contact: Option<&Duration>, now: Duration) -> bool {
    contact.is_some_and(|at| now.saturating_sub(*at) <= SURE_FOR)
}
