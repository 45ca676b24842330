//! To which server a command is proposed, and when it is proposed again. A command is proposed again only if it
//! certainly was not proposed before.

use std::time::Duration;

use liftbridge_metadata_raft::{Part, ProposalOutcome, ProposeError, RaftStatus, Unavailable};
use liftbridge_types::BrokerId;

/// The wait before a server that was not the controller is asked again. A change of controller ends the wait early.
const RETRY: Duration = Duration::from_millis(50);

/// The server that can propose a command now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Proposer<'a> {
    /// This server.
    Here,
    /// The controller, which is another server.
    Controller(&'a BrokerId),
    /// No controller is known.
    Unknown,
}

/// The server that can propose a command, by what this server knows.
pub(crate) fn proposer(raft_status: &RaftStatus) -> Proposer<'_> {
    match (raft_status.part, &raft_status.controller) {
        (Part::Controller, _) => Proposer::Here,
        // The only server of a cluster is its controller, or is about to be.
        _ if raft_status.alone => Proposer::Here,
        (_, Some(controller)) => Proposer::Controller(&controller.broker),
        (_, None) => Proposer::Unknown,
    }
}

/// The attempts to propose one command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Attempts {
    end: Duration,
}

/// What follows after an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AfterAttempt {
    /// This is the outcome for the caller.
    Done(ProposalOutcome),
    /// The command was not proposed. Propose it again at this time, or as soon as there is another controller.
    Again(Duration),
}

impl Attempts {
    /// Looks for no controller after `end`.
    pub(crate) fn until(end: Duration) -> Self {
        Self { end }
    }

    /// Decides what follows from the outcome of one attempt.
    pub(crate) fn after(&self, outcome: ProposalOutcome, now: Duration) -> AfterAttempt {
        match outcome {
            Err(ProposeError::Unavailable(Unavailable::NotController { .. })) if now < self.end => {
                // Not beyond `end`, or the answer comes when the caller has stopped waiting.
                AfterAttempt::Again(self.end.min(now + RETRY))
            }
            Err(ProposeError::Unavailable(Unavailable::NotController { .. })) => {
                AfterAttempt::Done(Err(no_controller()))
            }
            outcome => AfterAttempt::Done(outcome),
        }
    }
}

/// The outcome of an attempt without a controller.
pub(crate) fn no_controller() -> ProposeError {
    Unavailable::NotController { controller: None }.into()
}

#[cfg(test)]
mod tests {
    use liftbridge_metadata_raft::{ControllerAddress, LogIndex};

    use super::*;

    #[test]
    fn a_command_goes_to_the_controller() {
        let b = BrokerId::new("b").unwrap();
        let controller = Some(ControllerAddress { broker: b.clone(), peer_address: None });
        let raft_status = |part, controller, alone| RaftStatus { part, controller, alone };
        assert_eq!(proposer(&raft_status(Part::Member, controller.clone(), false)), Proposer::Controller(&b));
        assert_eq!(proposer(&raft_status(Part::Controller, controller, false)), Proposer::Here);
        assert_eq!(proposer(&raft_status(Part::Member, None, true)), Proposer::Here);
        assert_eq!(proposer(&raft_status(Part::Member, None, false)), Proposer::Unknown);
    }

    #[test]
    fn only_a_command_that_was_not_proposed_is_proposed_again() {
        let (second, attempts) = (Duration::from_secs(1), Attempts::until(Duration::from_secs(1)));
        let not_proposed = || Err(no_controller());
        assert_eq!(attempts.after(not_proposed(), Duration::ZERO), AfterAttempt::Again(RETRY));
        assert_eq!(attempts.after(not_proposed(), second - RETRY / 2), AfterAttempt::Again(second));
        assert_eq!(attempts.after(not_proposed(), second), AfterAttempt::Done(not_proposed()));
        for outcome in [Ok(LogIndex::new(1)), Err(Unavailable::LeadershipLost.into()), Err(Unavailable::Busy.into())] {
            assert_eq!(attempts.after(outcome.clone(), Duration::ZERO), AfterAttempt::Done(outcome));
        }
    }
}
