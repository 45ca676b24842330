//! For each committed message: from when it is certainly there, from when it may be gone, and by when it must be.

use std::ops::Range;
use std::time::Duration;

use super::sightings::{Sighting, sightings};
use super::{Call, Consumer, History, Operation, Put, PutKind, Stream, TIME_TO_LIVE};

const NEVER: Duration = Duration::MAX;
/// A server trusts its own clock if that is off by up to five seconds, and measures that to within a second.
const CLOCK_ERROR_MAX: Duration = Duration::from_secs(6);
/// A change of the limit that has failed so long before a confirmed one does not take effect after that.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(10);

pub(super) struct Fate<'a> {
    pub(super) sequence: u64,
    pub(super) put: &'a Put,
    /// Whether no later message has its subject.
    pub(super) is_newest: bool,
    pub(super) removed_by: Duration,
    sent_at: Duration,
    pub(super) stored_by: Duration,
    /// From when a delete, a purge, its time to live or acks may have taken it.
    released_from: Duration,
    /// From when a later message may have taken it.
    replaced_from: Duration,
    /// By when all of its consumers have certainly finished it.
    finished_by: Duration,
    sightings: Vec<Sighting>,
}

impl Fate<'_> {
    pub(super) fn removable_from(&self) -> Duration {
        self.released_from.min(self.replaced_from)
    }

    /// Whether it can be gone by this time without a later message of its subject.
    pub(super) fn may_go_by_itself_before(&self, time: Duration) -> bool {
        self.released_from < NEVER && self.released_from <= time
    }

    pub(super) fn may_be_needed_during(&self, time: Range<Duration>) -> bool {
        self.sent_at <= time.end && self.finished_by >= time.start
    }

    pub(super) fn presences(&self) -> impl Iterator<Item = &Sighting> {
        self.sightings.iter().filter(|it| it.is_present)
    }

    /// The calls that have missed it, although it was stored before they began.
    pub(super) fn absences(&self) -> impl Iterator<Item = &Sighting> {
        self.sightings.iter().filter(|it| !it.is_present && it.sent_at > self.stored_by)
    }
}

/// The fates of one stream's messages, by their sequences.
pub(super) struct Fates<'a>(Vec<Fate<'a>>);

impl<'a> Fates<'a> {
    pub(super) fn of(history: &'a History, stream: Stream) -> Self {
        let mut fates =
            Vec::from_iter(history.messages(stream).map(|(sequence, number)| by_itself(history, sequence, number)));
        let limits = subject_limits(history, stream);
        let messages_max = history.limit_of(stream).filter(|_| stream == Stream::Events);
        for position in (0..fates.len()).rev() {
            let Some((fate, later)) = fates[position..].split_first_mut() else { continue };
            // Messages are committed in the order of their sequences.
            fate.stored_by = fate.stored_by.min(later.first().map_or(NEVER, |next| next.stored_by));
            let successors = Vec::from_iter(later.iter().filter(|it| it.put.subject == fate.put.subject));
            fate.is_newest = successors.is_empty();
            note_successors(fate, &successors, &limits);
            if let Some(limit) = messages_max {
                fate.replaced_from = discarded_from(later, limit);
            }
        }
        Self(fates)
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &Fate<'a>> {
        self.0.iter()
    }

    pub(super) fn of_subject(&self, subject: &str) -> impl DoubleEndedIterator<Item = &Fate<'a>> {
        self.iter().filter(move |fate| fate.put.subject == subject)
    }
}

/// The fate of a message that no other one follows.
fn by_itself(history: &History, sequence: u64, number: usize) -> Fate<'_> {
    let operation = &history.operations[number];
    let put = history.put(number);
    let sightings = sightings(history, sequence, put);
    let found_at = sightings.iter().filter(|it| it.is_present).map(|it| it.answered_at);
    let removes_it = |other: &&Operation| match &other.call {
        Call::Delete { sequence: deleted } => put.stream == Stream::Store && *deleted == sequence,
        Call::Purge { subject, sequence: first_kept } => {
            put.stream == Stream::Store
                && subject.as_ref().is_none_or(|it| *it == put.subject)
                && sequence < *first_kept
        }
        _ => false,
    };
    let removals = || history.operations.iter().filter(removes_it);
    let acks_of = |wanted: Consumer| {
        history.operations.iter().filter(move |other| {
            matches!(other.call, Call::Ack { consumer, sequence: acked, .. } if consumer == wanted && acked == sequence)
        })
    };
    let finished_at = put.consumers().map(|it| acks_of(it).next().map_or(NEVER, |ack| ack.sent_at)).max();
    let confirmed_at = |consumer| acks_of(consumer).map(Operation::confirmed_at).fold(NEVER, Ord::min);
    let unmatched_until = if put.stream == Stream::Events { Duration::ZERO } else { NEVER };
    let unasked_from = match put.stream {
        Stream::Store if put.kind == PutKind::Expiring => {
            operation.sent_at + TIME_TO_LIVE.saturating_sub(CLOCK_ERROR_MAX)
        }
        Stream::Store => NEVER,
        Stream::Jobs => finished_at.unwrap_or(NEVER),
        Stream::Events => finished_at.unwrap_or(operation.sent_at),
    };
    Fate {
        sequence,
        put,
        is_newest: true,
        removed_by: removals().map(Operation::confirmed_at).fold(NEVER, Ord::min),
        sent_at: operation.sent_at,
        stored_by: found_at.fold(operation.confirmed_at(), Ord::min),
        released_from: removals().map(|removal| removal.sent_at).fold(unasked_from, Ord::min),
        replaced_from: NEVER,
        finished_by: put.consumers().map(confirmed_at).max().unwrap_or(unmatched_until),
        sightings,
    }
}

/// Notes when rollups and limits take a message. `successors` are the later ones of its subject.
fn note_successors(fate: &mut Fate<'_>, successors: &[&Fate<'_>], limits: &[SubjectLimit]) {
    for rollup in successors.iter().filter(|it| it.put.kind == PutKind::Rollup) {
        fate.replaced_from = fate.replaced_from.min(rollup.sent_at);
        fate.removed_by = fate.removed_by.min(rollup.stored_by);
    }
    for limit in limits {
        let sent_at = successors.get(limit.count - 1).map(|last| last.sent_at).filter(|at| *at <= limit.ended_at);
        fate.replaced_from = fate.replaced_from.min(sent_at.map_or(NEVER, |at| at.max(limit.asked_at)));
    }
    if let Some(highest) = limits.iter().map(|limit| limit.count).max() {
        // A successor that is removed makes room again, but only after it has taken the place of an older message.
        let mut staying = successors.iter().filter(|it| highest == 1 || !it.may_go_by_itself_before(NEVER));
        fate.removed_by = fate.removed_by.min(staying.nth(highest - 1).map_or(NEVER, |last| last.stored_by));
    }
}

/// From when the `later` messages of an interest stream may fill it. Those that were finished by then do not count.
fn discarded_from(later: &[Fate<'_>], limit: usize) -> Duration {
    let fills_it = |newest: &Fate<'_>| {
        let stored = later.iter().take_while(|it| it.sequence <= newest.sequence);
        stored.filter(|it| it.finished_by > newest.sent_at).nth(limit - 1).is_some()
    };
    later.iter().filter(|newest| fills_it(newest)).map(|newest| newest.sent_at).fold(NEVER, Ord::min)
}

/// A limit for each subject, and the time in which it may have been in force.
struct SubjectLimit {
    count: usize,
    asked_at: Duration,
    ended_at: Duration,
}

fn subject_limits(history: &History, stream: Stream) -> Vec<SubjectLimit> {
    let changes = history.operations.iter().filter_map(|operation| match operation.call {
        Call::CreateStore { subject_limit: Some(count) } | Call::SetSubjectLimit(count) => Some((count, operation)),
        _ => None,
    });
    let changes = Vec::from_iter(changes.filter(|_| stream == Stream::Store));
    let limit = |(count, change): &(u64, &Operation)| {
        let in_force_by = change.confirmed_at().min(change.sent_at + CHANGE_TIME_MAX);
        let later = changes.iter().filter(|(_, other)| other.sent_at > in_force_by);
        SubjectLimit {
            count: usize::try_from(*count).expect("it is small"),
            asked_at: change.sent_at,
            ended_at: later.map(|(_, other)| other.confirmed_at()).fold(NEVER, Ord::min),
        }
    };
    changes.iter().map(limit).collect()
}
