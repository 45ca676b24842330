//! Which messages of a publish stream are sent again, and when.
//!
//! A message without a stamp is sent again if the broker does not lead, or if too few replicas are in sync. A stamped
//! message is also sent again if it may be stored, and if it did not follow the producer's last message. Its route is
//! then held, so that the call gets no further stamped message of the partition. When the broker has answered those
//! that it has, all of them go again with new stamps. Other partitions go on meanwhile.

use std::collections::{HashMap, HashSet};

use tokio::time::Instant;

use crate::convert::Answer;
use crate::error::PublishError;
use crate::idempotence::Repair;
use crate::publish::outbox::Numbered;
use crate::publish::outgoing::id_in;
use crate::publish::pending::entry::{Again, Entry, Outcome};
use crate::publish::pending::{Failed, State};
use crate::publish::route::{Route, RouteId};

/// What an answer means for its message.
enum Step {
    Settle(Outcome),
    /// The message is sent again. It fails with this error if it cannot be.
    Keep(Again, PublishError),
}

impl State {
    /// Takes a broker's answer to the message with this id. Returns the message if this is its outcome. Other messages
    /// that fail by it are added to `failed`. No message is kept whose deadline is before `next_try_ends`.
    pub(super) fn on_answer(
        &mut self,
        (id, answer): (u64, Answer),
        next_try_ends: impl FnOnce() -> Instant,
        failed: &mut Vec<Failed>,
    ) -> Option<(Entry, Outcome)> {
        self.answer_count += 1;
        let mut entry = self.entries.remove(&id)?;
        match self.step(&mut entry, answer, failed) {
            Step::Settle(outcome) => {
                entry.waiting.route.set_in_conflict(matches!(outcome.result, Err(PublishError::IncorrectOffset)));
                entry.may_be_stored(id);
                failed.extend(self.take_overtaken(id));
                Some((entry, outcome))
            }
            Step::Keep(again, error) => {
                if error.outcome_unknown() {
                    entry.may_be_stored(id);
                    entry.doubt = Some(Box::new(error.clone()));
                    failed.extend(self.take_overtaken(id));
                }
                if entry.is_overtaken(id) || entry.deadline <= next_try_ends() {
                    return Some((entry, error.into()));
                }
                entry.keep(again, error);
                self.has_refused = true;
                self.has_refused_stamps |= entry.is_stamped();
                self.entries.insert(id, entry);
                None
            }
        }
    }

    fn step(&mut self, entry: &mut Entry, answer: Answer, failed: &mut Vec<Failed>) -> Step {
        let objection = match answer {
            Answer::Acked { ack, is_duplicate_id } => {
                let is_sequence_stored = !is_duplicate_id && entry.request.producer.is_some();
                return Step::Settle(Outcome { result: Ok(ack), is_sequence_stored });
            }
            Answer::Failed(error) if entry.is_repeated_after(&error) => return Step::Keep(Again::AfterPause, error),
            Answer::Failed(error) => {
                // The partition looks at the stamp before the id. So no earlier try has stored such a message.
                if entry.is_stamped() && matches!(error, PublishError::Duplicate { .. }) {
                    entry.doubt = None;
                }
                return Step::Settle(error.into());
            }
            Answer::Objected(objection) => objection,
        };
        let Some((sequencer, stamp)) = entry.stamped() else { return Step::Settle(objection.without_stamp().into()) };
        let again = Step::Keep(Again::AtOnce, PublishError::behind_refused());
        match sequencer.on_objection(stamp, objection) {
            Repair::SendAgain => again,
            Repair::SendAgainUnlessInDoubt => {
                failed.extend(self.take_in_doubt(entry.waiting.route.identity()));
                if entry.doubt.is_some() { Step::Settle(PublishError::behind_refused().into()) } else { again }
            }
            Repair::Passed { last } => {
                entry.doubt = None;
                if entry.waiting.sequence.is_some() || id_in(&entry.request.headers).is_none() {
                    return Step::Settle(PublishError::OutOfSequence { last }.into());
                }
                // The leader has passed it over as a duplicate by id, and that answer was lost. Without the stamp the
                // message gets that answer again.
                entry.request.producer = None;
                again
            }
            Repair::Fail(error) => Step::Settle(error.into()),
        }
    }

    /// Takes out the stamped messages of a partition that an earlier try may have stored.
    fn take_in_doubt(&mut self, route: RouteId) -> impl Iterator<Item = Failed> {
        let in_doubt = move |_: &u64, entry: &mut Entry| {
            entry.is_stamped() && entry.doubt.is_some() && entry.waiting.route.identity() == route
        };
        self.entries.extract_if(.., in_doubt).map(|(_, entry)| (entry, PublishError::behind_refused()))
    }

    /// Treats the messages that the outbox has held back as refused. The leader would have refused them.
    pub(super) fn keep_held(&mut self, held: Vec<u64>) {
        for id in held {
            if let Some(entry) = self.entries.get_mut(&id) {
                entry.again = Some(Again::AtOnce);
                entry.refusal.get_or_insert_with(|| Box::new(PublishError::behind_refused()));
                (self.has_refused, self.has_refused_stamps) = (true, true);
            }
        }
    }

    /// Takes out the refused messages with ids below `end` that a later message of their partition has overtaken. If
    /// they were sent again, the partition would have them in the wrong order.
    pub(super) fn take_overtaken(&mut self, end: u64) -> Vec<Failed> {
        if !self.has_refused {
            return Vec::new();
        }
        let overtaken = self.entries.extract_if(..end, |id, entry| entry.is_refused() && entry.is_overtaken(*id));
        overtaken.filter_map(|(_, mut entry)| entry.refusal.take().map(|refusal| (entry, *refusal))).collect()
    }

    /// The refused messages that can be sent again now, oldest first. The others wait for a pause, or for the answer to
    /// a later message of their partition that a broker may have. Messages after the id `left_queue` were not sent yet.
    pub(super) fn take_repeatable(&mut self, left_queue: u64, now: Again) -> Vec<Numbered> {
        // From its first refused stamped message on, the messages of a partition go together or not at all.
        let (mut is_ready, mut oldest): (HashMap<RouteId, bool>, HashMap<RouteId, u64>) = Default::default();
        for (id, entry) in self.entries.range(..=left_queue) {
            let route = entry.waiting.route.identity();
            oldest.entry(route).or_insert(*id);
            if entry.is_refused() && entry.is_stamped() {
                is_ready.entry(route).or_insert(true);
            }
            if let Some(is_ready) = is_ready.get_mut(&route) {
                *is_ready &= entry.again.is_some_and(|again| again == Again::AtOnce || now == Again::AfterPause);
            }
        }
        let is_due = |id: &u64, route: &Route| match is_ready.get(&route.identity()) {
            Some(is_ready) => *is_ready && (!route.is_in_conflict() || oldest.get(&route.identity()) == Some(id)),
            None => now == Again::AfterPause,
        };
        let (mut chosen, mut under_way) = (HashSet::new(), HashSet::new());
        (self.has_refused, self.has_refused_stamps) = (false, false);
        for (id, entry) in self.entries.range(..=left_queue).rev() {
            let route = entry.waiting.route.identity();
            if !entry.is_refused() {
                under_way.insert(route);
            } else if !under_way.contains(&route) && is_due(id, &entry.waiting.route) {
                chosen.insert(*id);
            } else {
                self.has_refused = true;
                self.has_refused_stamps |= entry.is_stamped();
            }
        }
        if chosen.is_empty() { Vec::new() } else { self.renew(left_queue, |id| chosen.contains(&id)) }
    }

    /// Prepares the chosen ones among the messages up to the id `last` for their next try, and returns them.
    pub(super) fn renew(&mut self, last: u64, is_chosen: impl Fn(u64) -> bool) -> Vec<Numbered> {
        let (mut renewed, mut previous) = (Vec::new(), HashMap::new());
        for (id, entry) in self.entries.range_mut(..=last) {
            let route = entry.waiting.route.identity();
            if is_chosen(*id) {
                entry.renew(previous.get(&route).copied());
                renewed.push(entry.numbered(*id));
            }
            if let Some(stamp) = entry.stamp {
                previous.insert(route, stamp.sequence);
            }
        }
        renewed
    }
}
