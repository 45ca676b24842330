//! The members of a queue on this server, and the order in which those that wait are woken.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use liftbridge_coordinator::Millis;

use super::Dispatcher;
use crate::state::{Head, StreamPartition};
use crate::ticket::Verdict;

/// Tells the members of one queue on one server apart.
pub type MemberId = u64;

/// Which partitions a member reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Interest {
    /// Those of the streams that the queue had at this version. The member's rights were checked for these.
    StreamsAt(u64),
    /// These.
    Partitions(BTreeSet<StreamPartition>),
}

/// What becomes of the messages of a member that leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parting {
    /// Its connection has ended. Each try has failed without an answer.
    Vanishes,
    /// It has said that it leaves. Its messages are released.
    Closes,
    /// It has said that it leaves, but not which messages it has begun. Each try has failed.
    GivesUp,
    /// It has no connection, and answers by its tickets.
    KeepsLocks,
}

#[derive(Debug)]
pub(super) struct Member {
    name: String,
    interest: Interest,
    is_waiting: bool,
    /// Whether it may be given a suspect.
    pub(super) takes_suspects: bool,
}

impl Member {
    pub(super) fn reads(&self, head: &Head) -> bool {
        match &self.interest {
            Interest::StreamsAt(version) => head.id.generation <= *version,
            Interest::Partitions(places) => places.contains(&head.id.place),
        }
    }
}

/// A busy member would never hold nothing. So while a suspect is due, one member gets no other message.
#[derive(Clone, Copy, Debug)]
pub(super) struct Draining {
    pub(super) member: MemberId,
    /// The member may have a job of an hour. Then another one is tried.
    pub(super) until: Millis,
}

#[derive(Debug, Default)]
pub(super) struct Members {
    pub(super) all: BTreeMap<MemberId, Member>,
    last_id: MemberId,
    /// Those that wait for messages, the longest first.
    waiting: VecDeque<MemberId>,
    pub(super) draining: Option<Draining>,
}

impl Members {
    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }
}

impl Dispatcher {
    /// Adds a member. Operators see its name.
    pub fn join(&mut self, name: String, interest: Interest, takes_suspects: bool) -> MemberId {
        self.members.last_id += 1;
        self.members.all.insert(self.members.last_id, Member { name, interest, is_waiting: false, takes_suspects });
        self.members.last_id
    }

    /// Changes what a member reads. It keeps the messages that it holds.
    pub fn set_interest(&mut self, member: MemberId, interest: Interest) {
        self.members.all.entry(member).and_modify(|member| member.interest = interest);
    }

    /// Removes a member.
    pub fn leave(&mut self, member: MemberId, parting: Parting) {
        self.stop_waiting(member);
        self.members.draining.take_if(|draining| draining.member == member);
        if self.members.all.remove(&member).is_none() || parting == Parting::KeepsLocks {
            return;
        }
        for key @ (place, _) in Vec::from_iter(self.open.held_by(member).map(|(key, _)| key)) {
            let Some(open) = self.open.take(key) else { continue };
            match parting {
                Parting::Vanishes => self.on_silence(place, open, "the connection of the member has ended"),
                Parting::GivesUp => {
                    let error = "the member has left without an answer".to_owned();
                    self.apply(place, open, &Verdict::Retry { error, delay: None });
                }
                Parting::Closes | Parting::KeepsLocks => self.apply(place, open, &Verdict::Release),
            }
        }
    }

    /// The names of the members.
    pub fn member_names(&self) -> impl ExactSizeIterator<Item = &str> {
        self.members.all.values().map(|member| member.name.as_str())
    }

    /// Puts a member that has got no offer behind those that wait already.
    pub fn wait(&mut self, member: MemberId) {
        if self.members.all.get_mut(&member).is_some_and(|it| !std::mem::replace(&mut it.is_waiting, true)) {
            self.members.waiting.push_back(member);
        }
    }

    /// The member no longer asks for messages.
    pub fn stop_waiting(&mut self, member: MemberId) {
        if self.members.all.get_mut(&member).is_some_and(|it| std::mem::take(&mut it.is_waiting)) {
            let position = self.members.waiting.iter().position(|waiting| *waiting == member);
            position.map(|position| self.members.waiting.remove(position));
        }
    }

    /// The first waiting member that would get an offer now. Call it after each change. One member is enough, because
    /// its request is a change too. So a message does not wake a hundred members.
    pub fn next_to_wake(&mut self) -> Option<MemberId> {
        if self.members.waiting.is_empty() || !self.open.has_free() && !self.behind.iter().any(|it| self.has_new(*it)) {
            return None;
        }
        let member = self.members.waiting.iter().copied().find(|member| self.offer_for(*member, &[]).is_some())?;
        self.stop_waiting(member);
        Some(member)
    }
}
