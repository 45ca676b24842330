//! The rules about JetStream streams that remove single messages. They judge the history of a run at its end.
//!
//! Each answer shows some messages as present or as absent. The committed log and the calls say from when each message
//! may be gone, and by when it must be. The log also gives the order of the puts, so no search for one is needed to
//! tell whether the gets and puts of a subject are linearizable.

mod fates;
mod history;
mod sightings;

use std::collections::BTreeMap;
use std::time::Duration;

use fates::{Fate, Fates};
pub(in crate::cluster) use history::{
    Answer, Answered, CONSUMERS, Call, Consumer, Delivery, Description, History, Operation, Put, PutKind, Record,
    Stream, TIME_TO_LIVE,
};
use sightings::Sighting;

use super::jetstream::{StreamState, bytes_in_nats_server};
use super::{Rule, Verdict};
use crate::cluster::excuse::Excuse::{Rot, Unseen, WrongClock};

/// A damaged message is not counted until it is repaired, and a damaged removal record removes nothing until then.
pub(in crate::cluster) const RULES: &[Rule<History>] = &[
    Rule { check: check_stored, excuses: &[] },
    Rule { check: check_conditions, excuses: &[Rot] },
    Rule { check: check_kept, excuses: &[Rot, Unseen] },
    Rule { check: check_not_expired_early, excuses: &[Rot, Unseen, WrongClock] },
    Rule { check: check_none_returns, excuses: &[Rot] },
    Rule { check: check_refusals, excuses: &[Rot, Unseen] },
    Rule { check: check_counts, excuses: &[Rot] },
    Rule { check: check_watchers, excuses: &[Rot] },
    Rule { check: check_listings, excuses: &[Rot, WrongClock] },
];

/// A put is stored at the sequence in its ack, and not at all if it is refused.
fn check_stored(history: &History) -> Verdict {
    for stream in Stream::ALL {
        for (sequence, number) in history.messages(stream) {
            match history.operations[number].answer() {
                Some(Answer::Stored(acked)) if *acked == sequence => {}
                None | Some(Answer::Failed) => {}
                Some(other) => {
                    return Err(format!("put {number} is stored as {sequence}, and its answer is {other:?}"));
                }
            }
        }
    }
    for (number, operation) in history.operations.iter().enumerate() {
        if let (Call::Put(put), Some(Answer::Stored(sequence))) = (&operation.call, operation.answer())
            && let Some(other) = history.record(put.stream, *sequence).filter(|it| *it != Record::Message(number))
        {
            return Err(format!("put {number} is acknowledged as sequence {sequence}, which has {other:?}"));
        }
    }
    Ok(())
}

/// A conditional put follows the message that it expects, and is refused only for another one.
fn check_conditions(history: &History) -> Verdict {
    check_none_passed_over(history, |put| put.kind != PutKind::Expiring)?;
    for (number, operation) in history.operations.iter().enumerate() {
        if let (Call::Put(put), Some(Answer::Last(last))) = (&operation.call, operation.answer())
            && put.expected_sequence == Some(*last)
        {
            return Err(format!("put {number} is refused, although {last} is the sequence that it expects"));
        }
    }
    Ok(())
}

/// A conditional put is stored only if the later messages of its subject than the expected one are gone.
fn check_none_passed_over(history: &History, is_checked: fn(&Put) -> bool) -> Verdict {
    let fates = Fates::of(history, Stream::Store);
    for fate in fates.iter() {
        let Some(expected) = fate.put.expected_sequence else { continue };
        let mut between = fates.of_subject(&fate.put.subject).filter(|it| it.sequence > expected);
        if let Some(other) = between
            .rfind(|it| it.sequence < fate.sequence)
            .filter(|it| is_checked(it.put) && !it.may_go_by_itself_before(fate.stored_by))
        {
            return Err(format!("sequence {} expects {expected}, and follows {}", fate.sequence, other.sequence));
        }
    }
    Ok(())
}

/// No message is gone before something has asked for that, or while a consumer needs it.
fn check_kept(history: &History) -> Verdict {
    check_absences(history, |put| put.kind != PutKind::Expiring)
}

fn check_not_expired_early(history: &History) -> Verdict {
    let is_expiring = |put: &Put| put.kind == PutKind::Expiring;
    check_absences(history, is_expiring)?;
    check_none_passed_over(history, is_expiring)
}

fn check_absences(history: &History, is_checked: fn(&Put) -> bool) -> Verdict {
    for stream in Stream::ALL {
        for fate in Fates::of(history, stream).iter().filter(|fate| is_checked(fate.put)) {
            if let Some(Sighting { number, .. }) = fate.absences().find(|it| it.answered_at < fate.removable_from()) {
                return Err(format!("call {number} misses sequence {} of {stream:?}, which is needed", fate.sequence));
            }
        }
    }
    Ok(())
}

/// No message is found after its removal was confirmed, or after a call has missed it.
fn check_none_returns(history: &History) -> Verdict {
    for stream in Stream::ALL {
        for fate in Fates::of(history, stream).iter() {
            let gone_at = fate.absences().map(|it| it.answered_at).fold(fate.removed_by, Ord::min);
            if let Some(Sighting { number, .. }) = fate.presences().find(|it| it.sent_at > gone_at) {
                let sequence = fate.sequence;
                return Err(format!("call {number} finds sequence {sequence} of {stream:?}, gone since {gone_at:?}"));
            }
        }
    }
    Ok(())
}

/// A job is refused only if its subject has as many unfinished ones as its limit allows.
fn check_refusals(history: &History) -> Verdict {
    let fates = Fates::of(history, Stream::Jobs);
    let limit = history.limit_of(Stream::Jobs).unwrap_or(usize::MAX);
    for (number, operation) in history.operations.iter().enumerate() {
        let (Call::Put(put), Some(Answered { answer: Answer::Full, at })) = (&operation.call, &operation.answered)
        else {
            continue;
        };
        let count = fates.of_subject(&put.subject).filter(|it| it.may_be_needed_during(operation.sent_at..*at)).count();
        if count < limit {
            return Err(format!("put {number} is refused, although its subject has only {count} unfinished jobs"));
        }
    }
    Ok(())
}

/// A description counts exactly the messages that it lists.
fn check_counts(history: &History) -> Verdict {
    for (number, operation) in history.operations.iter().enumerate() {
        let (Call::Describe(stream), Some(Answer::Described(description))) = (&operation.call, operation.answer())
        else {
            continue;
        };
        let records = description.sequences().map(|sequence| history.record(*stream, sequence));
        let Some(records) = records.collect::<Option<Vec<_>>>() else { continue };
        let mut scanned = StreamState { count: 0, bytes: 0, subjects: BTreeMap::new(), ..description.state };
        for record in records {
            let Record::Message(put) = record else { return Err(format!("call {number} lists a removal record")) };
            let content = history.put(put).content(put);
            scanned.count += 1;
            scanned.bytes += bytes_in_nats_server(&content);
            *scanned.subjects.entry(content.subject).or_default() += 1;
        }
        if scanned != description.state {
            return Err(format!("call {number} counts {description:?}, and a scan finds {scanned:?}"));
        }
    }
    Ok(())
}

/// A watcher gets ascending sequences. While its connection lasts, it gets the newest value of each key that stays.
fn check_watchers(history: &History) -> Verdict {
    let fates = Fates::of(history, Stream::Store);
    let watches = history.operations.iter().enumerate().filter(|(_, operation)| operation.call == Call::Watch);
    for (number, _) in watches {
        let deliveries = history.deliveries.iter().filter(|delivery| delivery.number == number);
        let sequences = Vec::from_iter(deliveries.map(|delivery| delivery.sequence));
        if !sequences.is_sorted_by(|earlier, later| earlier < later) {
            return Err(format!("the watcher of call {number} gets {sequences:?}"));
        }
        let mut staying = fates.iter().filter(|fate| fate.is_newest && !fate.may_go_by_itself_before(Duration::MAX));
        if history.open_watches.contains(&number)
            && let Some(missed) = staying.find(|fate| !sequences.contains(&fate.sequence))
        {
            return Err(format!("the watcher of call {number} never gets sequence {}", missed.sequence));
        }
    }
    Ok(())
}

/// A watcher begins with no outdated value, and has each key that was there all the time when it is told that no
/// message remains. Clients list keys in this way.
fn check_listings(history: &History) -> Verdict {
    let fates = Fates::of(history, Stream::Store);
    for (number, watch) in history.operations.iter().enumerate().filter(|(_, it)| it.call == Call::Watch) {
        let deliveries = Vec::from_iter(history.deliveries.iter().filter(|delivery| delivery.number == number));
        let Some(last) = deliveries.iter().position(|delivery| delivery.pending == 0) else { continue };
        let ended_at = deliveries[last].arrived_at;
        let is_listed = |fate: &Fate<'_>| deliveries[..=last].iter().any(|it| it.sequence == fate.sequence);
        for fate in fates.iter().filter(|fate| fate.stored_by < watch.sent_at) {
            let subject = &fate.put.subject;
            let from_it = || fates.of_subject(subject).filter(|it| it.sequence >= fate.sequence);
            if from_it().any(|it| it.may_go_by_itself_before(ended_at)) {
                continue;
            }
            if !from_it().any(is_listed)
                || fates.of_subject(subject).any(|it| it.sequence < fate.sequence && is_listed(it))
            {
                return Err(format!(
                    "the listing of call {number} lacks `{subject}`, or has it from before {}",
                    fate.sequence
                ));
            }
        }
    }
    Ok(())
}

/// A message that this description lists, although it has to go without any further call.
pub(in crate::cluster) fn leftover(history: &History, stream: Stream, description: &Description) -> Option<u64> {
    description.sequences().find(|sequence| {
        let Some(Record::Message(number)) = history.record(stream, *sequence) else { return false };
        let put = history.put(number);
        match stream {
            Stream::Store => put.kind == PutKind::Expiring,
            Stream::Jobs => put.consumers().next().is_some(),
            Stream::Events => true,
        }
    })
}
