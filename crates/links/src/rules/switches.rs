//! All streams of a switch become writable, or none does.
//!
//! A command of the metadata changes one stream, and a controller can fail between two commands. So the first stream by
//! name decides: it is promoted or given up by a command that holds only if the other outcome has not come first. All
//! other streams take the outcome that they find.

use std::time::Duration;

use liftbridge_proto::v1::StoredStream;
use liftbridge_proto::v1::stored_stream::Handover;
use liftbridge_types::Timestamp;

/// How long an operator's command may take to record a switch in all its streams.
const RECORDING_TIMEOUT: Duration = Duration::from_secs(30);

/// One stream of a switch.
pub(crate) struct Member<'a> {
    pub(crate) stored: &'a StoredStream,
    /// Whether all its partitions have the last message of the demoted source.
    pub(crate) is_ready: bool,
}

/// How a switch ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Promote,
    GiveUp(String),
}

/// What the controller does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// The switch is not recorded in all its streams yet. The source stays writable.
    Wait,
    /// Demote the sources, and wait for their last messages.
    Demote,
    /// Copy the last positions, and then decide to promote.
    Finish,
    /// Decide to give up, for this reason.
    GiveUp(&'static str),
    /// The switch is decided. Give its other streams the same outcome.
    Follow(Decision),
}

pub(crate) fn is_switching(stored: &StoredStream) -> bool {
    matches!(stored.handover, Some(Handover::SwitchesUntil(_)))
}

/// Whether the switch has all the streams with which it has begun.
pub(crate) fn is_whole(members: &[Member<'_>]) -> bool {
    members.iter().flat_map(|it| &it.stored.switch).all(|switch| switch.stream_count <= members.len() as u64)
}

pub(crate) fn next_step(members: &[Member<'_>], now: Timestamp) -> Step {
    if let Some(decision) = members.iter().find_map(|it| decision_in(it.stored)) {
        return Step::Follow(decision);
    }
    // Once the source is demoted, no cluster takes publishers. So a switch must not last beyond its deadline.
    let is_late =
        |it: &Member<'_>| matches!(it.stored.handover, Some(Handover::SwitchesUntil(end)) if end < now.as_nanos());
    if members.iter().any(is_late) {
        return Step::GiveUp("it did not finish in time");
    }
    if !is_whole(members) {
        let mut switches = members.iter().flat_map(|it| &it.stored.switch);
        if switches.any(|switch| now.since(Timestamp::from_nanos(switch.began_at)) > RECORDING_TIMEOUT) {
            return Step::GiveUp("its command was interrupted, or one of its streams was deleted or taken over");
        }
        return Step::Wait;
    }
    if members.iter().all(|it| it.is_ready) { Step::Finish } else { Step::Demote }
}

fn decision_in(stored: &StoredStream) -> Option<Decision> {
    match &stored.handover {
        Some(Handover::SwitchesUntil(_) | Handover::TakesOver(_)) => None,
        Some(Handover::GivesUp(reason)) => Some(Decision::GiveUp(reason.clone())),
        None if stored.mirrored.is_none() => Some(Decision::Promote),
        None => Some(Decision::GiveUp(stored.failed_switch.clone())),
    }
}

impl Decision {
    /// Records the decision in one stream. If it gives up, a later step opens the source again.
    pub(crate) fn apply(&self, stored: &mut StoredStream) {
        match self {
            Self::Promote => super::roles::promote(stored),
            Self::GiveUp(reason) => super::roles::begin(stored, Handover::GivesUp(reason.clone())),
        }
    }
}
