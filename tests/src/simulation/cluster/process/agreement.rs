//! Proposes changes to the controller. The broker's rules decide which server proposes, and when it is tried again.

use std::time::Duration;

use liftbridge_broker::{AfterAttempt, Attempts, Proposer, RequestedChange, proposer};
use liftbridge_metadata_raft::{Command, ProposalOutcome, ProposalReply, Unavailable};

use super::{Asked, Process};
use crate::simulation::cluster::words::{Call, Said, server};

/// How long to look for the controller and wait for its answer.
const PATIENCE: Duration = Duration::from_secs(5);
/// How often leaderships are given back to their preferred brokers.
const GIVING_BACK_INTERVAL: Duration = Duration::from_secs(1);

/// A change to propose.
#[derive(Clone, Debug)]
pub(super) struct Wanted {
    command: Command,
    why: Why,
    try_number: u64,
    under_way: bool,
    retry_at: Duration,
    attempts: Attempts,
}

/// The reason for a change.
#[derive(Clone, Debug)]
enum Why {
    Registration,
    /// A client of this server has asked for it.
    Request(u64),
    /// A partition has asked for it.
    MetadataChange(Box<RequestedChange>),
    /// The preferred leader is another broker.
    GivingBack,
    /// A consumer has fallen silent.
    PuttingOut,
}

impl Process {
    /// Takes a client's request for a change of the metadata.
    pub(in crate::simulation::cluster) fn request(&mut self, request: u64, command: Command) {
        self.want(command, Why::Request(request));
    }

    pub(super) fn want_registration(&mut self) {
        if let Some(registration) = &self.registration {
            self.want(registration.command(), Why::Registration);
        }
    }

    /// Removes a silent consumer from its group.
    pub(super) fn want_put_out(&mut self, command: Command) {
        self.want(command, Why::PuttingOut);
    }

    fn want(&mut self, command: Command, why: Why) {
        let attempts = Attempts::until(self.now + PATIENCE);
        let (try_number, retry_at) = (0, self.now);
        self.wanted.push(Wanted { command, why, try_number, under_way: false, retry_at, attempts });
    }

    /// Proposes the changes that partitions have asked for.
    pub(super) fn pursue_requests(&mut self) {
        let Some(metadata) = &self.metadata else { return };
        let wanted = self.partitions.take_wanted(&metadata.state());
        for wanted in wanted {
            self.want(wanted.command.clone(), Why::MetadataChange(Box::new(wanted)));
        }
    }

    /// Gives leaderships back to their preferred brokers, and lets paused partitions bring their replicas up to
    /// date.
    pub(super) fn give_back(&mut self) {
        let Some(metadata) = self.metadata.as_ref().filter(|_| self.now >= self.next_giving_back) else { return };
        let moves = metadata.state().strayed_leaderships(&self.id);
        self.next_giving_back = self.now + GIVING_BACK_INTERVAL;
        self.partitions.complete_paused(&metadata.state());
        for command in moves {
            self.want(Command::MoveLeader(command), Why::GivingBack);
        }
    }

    /// Goes on with all open proposals.
    pub(super) fn pursue_wanted(&mut self) {
        let is_over = |wanted: &mut Wanted| wanted.under_way && self.now >= wanted.attempts.end();
        let unanswered: Vec<Wanted> = self.wanted.extract_if(.., is_over).collect();
        for wanted in unanswered {
            self.conclude(wanted, Err(Unavailable::LeadershipLost.into()));
        }
        let due = |wanted: &&mut Wanted| !wanted.under_way && self.now >= wanted.retry_at;
        let mut tries = Vec::new();
        for wanted in self.wanted.iter_mut().filter(due) {
            self.call_count += 1;
            (wanted.try_number, wanted.under_way) = (self.call_count, true);
            tries.push((wanted.try_number, wanted.command.clone()));
        }
        for (try_number, command) in tries {
            self.try_once(try_number, command);
        }
    }

    fn try_once(&mut self, try_number: u64, command: Command) {
        let not_proposed = || Err(Unavailable::NotController { controller: None }.into());
        let Some(standing) = self.standing() else { return self.on_decided(try_number, not_proposed()) };
        match proposer(&standing) {
            Proposer::Here => {
                let answers = self.collected.answers.clone();
                self.propose(command, move |outcome| answers.lock().own.push((try_number, outcome)));
            }
            Proposer::Controller(controller) => {
                self.call(server(controller), Call::Propose(command), Asked::Propose { try_number });
            }
            Proposer::Unknown => self.on_decided(try_number, not_proposed()),
        }
    }

    pub(super) fn propose(&mut self, command: Command, take: impl FnOnce(ProposalOutcome) + Send + 'static) {
        let reply = ProposalReply::new(take);
        self.with_metadata(|metadata, _| metadata.propose(command, reply));
    }

    pub(super) fn on_decided(&mut self, try_number: u64, outcome: ProposalOutcome) {
        let Some(at) = self.wanted.iter().position(|wanted| wanted.try_number == try_number) else { return };
        match self.wanted[at].attempts.after(outcome, self.now) {
            AfterAttempt::Again(retry_at) => {
                let wanted = &mut self.wanted[at];
                (wanted.under_way, wanted.retry_at) = (false, retry_at);
            }
            AfterAttempt::Done(outcome) => {
                let wanted = self.wanted.remove(at);
                self.conclude(wanted, outcome);
            }
        }
    }

    fn conclude(&mut self, wanted: Wanted, outcome: ProposalOutcome) {
        match wanted.why {
            Why::Registration => self.on_registration_proposed(outcome),
            Why::GivingBack | Why::PuttingOut => {}
            Why::Request(request) => self.outbox.say(Said::Decided { request, outcome }),
            Why::MetadataChange(wanted) => {
                if let Err(error) = outcome {
                    self.partitions.on_refused(&wanted, &error);
                }
            }
        }
    }
}
