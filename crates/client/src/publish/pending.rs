//! The publishers that wait for acks on one publish stream: correlation ids and deadlines.

mod entry;
mod repetition;

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use liftbridge_proto::api as wire;
use liftbridge_types::Sequence;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tracing::debug;

pub(crate) use entry::Again;

use crate::cluster::Address;
use crate::convert::{self, Answer};
use crate::error::{CallError, PublishError, may_be_stored};
use crate::idempotence::Sequencer;
use crate::publish::Ack;
use crate::publish::batch_lane::Taken;
use crate::publish::outbox::{Numbered, Outbox};
use crate::publish::pending::entry::Entry;
use crate::publish::publish_stream::Unsent;
use crate::publish::route::Route;
use crate::publish::window::WindowSlot;
use crate::retry::shortest_try;

/// What is kept of a message until it is acknowledged or given up.
#[derive(Debug)]
pub(crate) struct UnackedMessage {
    pub(crate) reply: oneshot::Sender<Result<Ack, PublishError>>,
    /// Its place in the window.
    pub(crate) place: WindowSlot,
    /// Keeps the partition on this stream while the message is outstanding.
    pub(crate) route: Route,
    /// Whether the message may be sent again although it may have been stored.
    pub(crate) repeats: bool,
    /// See [`Unsent`] for these two.
    pub(crate) sequencer: Option<Sequencer>,
    pub(crate) sequence: Option<Sequence>,
}

/// What the stream has to do after an answer.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Resolved {
    /// Whether the broker refused the message because another broker leads.
    pub(crate) leads_elsewhere: bool,
    /// Whether the broker refused the message because too few replicas are in sync.
    pub(crate) waits_for_replicas: bool,
    /// Whether stamped messages wait to be sent again. This may have been the last answer that they wait for.
    pub(crate) has_refused_stamps: bool,
}

/// The messages of one stream that have no outcome yet.
///
/// Invariant: deadlines ascend with the ids, because all messages have the same timeout.
#[derive(Debug)]
pub(crate) struct Pending {
    ack_timeout: Duration,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    last_id: u64,
    last_deadline: Option<Instant>,
    entries: BTreeMap<u64, Entry>,
    /// Whether some of the entries may be refused. Otherwise there is no need to look for them.
    has_refused: bool,
    /// The same for the entries with a stamp.
    has_refused_stamps: bool,
    /// How many answers have come.
    answer_count: u64,
    /// Whether the broker may have messages whose answers no publisher waits for.
    has_unwatched: bool,
    closed: bool,
}

/// A refused message that is not sent again, and the refusal for its publisher.
type Failed = (Entry, PublishError);

/// Messages whose deadline has passed.
#[derive(Debug, Default)]
struct Overdue {
    /// A broker got them and did not answer.
    unanswered: Vec<Entry>,
    /// Messages that follow these in the same partitions.
    behind: Vec<Entry>,
    unsent: Vec<Entry>,
}

impl Pending {
    pub(crate) fn new(ack_timeout: Duration) -> Self {
        Self { ack_timeout, state: Mutex::default() }
    }

    /// Gives a message its id and puts it into the queue. If the publisher wants an answer, starts to wait for it.
    /// `route` is the route of the message. Returns `false` and changes nothing when the stream is over.
    pub(crate) fn enqueue(
        &self,
        slot: mpsc::Permit<'_, Numbered>,
        request: &mut wire::PublishRequest,
        route: &Route,
        waiting: &mut Option<UnackedMessage>,
    ) -> bool {
        let mut state = self.state.lock();
        if state.closed {
            return false;
        }
        let deadline = Instant::now() + self.ack_timeout;
        // Send under the lock, so that the queue has the order of the ids.
        slot.send(state.insert(std::mem::take(request), route, waiting.take(), deadline, None));
        true
    }

    /// Gives a message of a lane its id, and waits for its answer until the deadline that it has. Call this in the
    /// order of the messages, and before [`Pending::enqueue`].
    pub(crate) fn take_over(&self, message: Taken, route: &Route) -> Numbered {
        let Taken { unsent: Unsent { request, place, repeats, sequencer, sequence }, reply, deadline, doubt } = message;
        let waiting =
            reply.map(|reply| UnackedMessage { reply, place, route: route.clone(), repeats, sequencer, sequence });
        self.state.lock().insert(request, route, waiting, deadline, doubt)
    }

    /// Whether the broker may still store messages that want no ack, or that were given up. Only later messages of the
    /// same stream are certainly stored behind them.
    pub(crate) fn has_unwatched(&self) -> bool {
        self.state.lock().has_unwatched
    }

    /// Passes an answer to the publisher that waits for it, or keeps the message to send it again (see [`repetition`]).
    pub(crate) fn resolve(&self, response: wire::PublishResponse) -> Resolved {
        // Older servers give the message's id only in its ack.
        let id = match (&response.ack, response.correlation_id.is_empty()) {
            (Some(ack), true) => ack.correlation_id.parse(),
            _ => response.correlation_id.parse::<u64>(),
        };
        let answer = convert::publish_answer(response.ack, response.async_error);
        let leads_elsewhere = matches!(&answer, Answer::Failed(error) if error.is_of_another_leader());
        let waits_for_replicas = matches!(&answer, Answer::Failed(error) if error.waits_for_replicas());
        let next_try_ends = || Instant::now() + shortest_try(self.ack_timeout);
        let mut failed = Vec::new();
        let mut state = self.state.lock();
        let settled = id.ok().and_then(|id| state.on_answer((id, answer), next_try_ends, &mut failed));
        let resolved = Resolved { leads_elsewhere, waits_for_replicas, has_refused_stamps: state.has_refused_stamps };
        drop(state);
        answer_failed(failed);
        match settled {
            Some((entry, outcome)) => entry.answer(outcome),
            None => debug!(leads_elsewhere, "a message is sent again, or no publisher waits for its answer"),
        }
        resolved
    }

    /// How many answers have come. `None` unless messages are outstanding and all of them are stamped: only then it
    /// harms no message to break the call off.
    pub(crate) fn answer_count_if_all_stamped(&self) -> Option<u64> {
        let state = self.state.lock();
        (!state.entries.is_empty() && state.entries.values().all(Entry::is_stamped)).then_some(state.answer_count)
    }

    /// The deadline of the next message. Without messages, the earliest deadline that a new one could have.
    pub(crate) fn next_deadline(&self) -> Instant {
        let state = self.state.lock();
        state.entries.first_key_value().map_or_else(|| Instant::now() + self.ack_timeout, |(_, entry)| entry.deadline)
    }

    /// The deadline of the last message, whether or not its publisher wants an answer; `None` before the first
    /// message.
    pub(crate) fn last_deadline(&self) -> Option<Instant> {
        self.state.lock().last_deadline
    }

    /// Gives up the messages whose deadline has passed. Returns whether a broker got some of them and did not answer.
    /// `unsent` is the reason why the others were not sent.
    pub(crate) fn expire(&self, now: Instant, address: &Address, outbox: &Outbox, unsent: &CallError) -> bool {
        let overdue = self.state.lock().take_overdue(now, outbox);
        let is_unanswered = !overdue.unanswered.is_empty();
        for entry in overdue.unanswered {
            entry.answer(PublishError::AckTimeout { after: self.ack_timeout });
        }
        for entry in overdue.behind {
            let cause = CallError::timed_out(&address.to_string(), "a message before it got no ack in time");
            entry.answer(PublishError::OutcomeUnknown { cause });
        }
        for mut entry in overdue.unsent {
            let refusal = entry.refusal.take().map(|refusal| *refusal);
            entry.answer(refusal.unwrap_or_else(|| PublishError::NotSent { cause: unsent.clone() }));
        }
        is_unanswered
    }

    /// Called when a call has ended with `cause`. Its broker may have taken the first `taken_count` messages. The
    /// publishers of these messages get an error, unless the broker refused the message or it may be repeated. The
    /// other messages are put back for the next call.
    pub(crate) fn lose(&self, outbox: &Outbox, taken_count: u64, cause: &CallError) {
        let (taken, not_taken) = (outbox.last_taken(taken_count), outbox.not_taken_again(taken_count));
        let unknown = PublishError::OutcomeUnknown { cause: cause.clone() };
        // If the cause is not temporary, do not repeat the messages: one of them has broken the call and would break
        // the next one, too.
        let repeats = |entry: &Entry| match entry.is_stamped() {
            true => cause.retryable() || may_be_stored(&cause.message),
            false => cause.retryable() && entry.waiting.repeats,
        };
        let in_doubt = |id: &u64, entry: &Entry| !entry.is_refused() && !not_taken.contains(id);
        let mut state = self.state.lock();
        state.keep_held(outbox.take_held());
        let is_lost = |id: &u64, entry: &mut Entry| in_doubt(id, entry) && !repeats(entry);
        let lost: Vec<(u64, Entry)> = state.entries.extract_if(..=taken, is_lost).collect();
        lost.iter().for_each(|(id, entry)| entry.may_be_stored(*id));
        for (id, entry) in state.entries.range_mut(..=taken).filter(|(id, entry)| in_doubt(id, entry)) {
            entry.doubt = Some(Box::new(unknown.clone()));
            if entry.is_stamped() {
                entry.may_be_stored(*id);
                entry.keep(Again::AfterPause, unknown.clone());
            }
        }
        state.has_refused = true;
        let overtaken = state.take_overtaken(u64::MAX);
        (state.has_refused, state.has_refused_stamps) = (false, false);
        outbox.put_back(state.renew(outbox.left_queue(), |_| true));
        drop(state);
        answer_failed(overtaken);
        lost.into_iter().for_each(|(_, entry)| entry.answer(unknown.clone()));
    }

    /// Called when a broker has refused to receive this message. Every other broker would refuse it as well.
    pub(crate) fn refuse(&self, id: u64, cause: &CallError) {
        let refused = self.state.lock().entries.remove(&id);
        if let Some(entry) = refused {
            entry.answer(PublishError::Refused(cause.clone()));
        }
    }

    /// Whether the broker has answered all messages up to the id `last` that it was given.
    pub(crate) fn is_settled(&self, last: u64, outbox: &Outbox) -> bool {
        let mut state = self.state.lock();
        state.keep_held(outbox.take_held());
        state.entries.range(..=last).all(|(_, entry)| entry.is_refused())
    }

    /// Gives the refused messages to the call again that are due `now`, oldest first, except those that could be stored
    /// after a later message of their partition. Returns whether stamped messages still wait.
    pub(crate) fn repeat_refused(&self, outbox: &Outbox, now: Again) -> bool {
        let mut state = self.state.lock();
        let mut overtaken = Vec::new();
        outbox.give_again(|left_queue, held| {
            state.keep_held(held);
            overtaken = state.take_overtaken(u64::MAX);
            state.take_repeatable(left_queue, now)
        });
        let has_refused_stamps = state.has_refused_stamps;
        drop(state);
        answer_failed(overtaken);
        has_refused_stamps
    }

    /// The streams and partitions of all waiting messages.
    pub(crate) fn partitions(&self) -> BTreeSet<(String, i32)> {
        let state = self.state.lock();
        state.entries.values().map(|entry| (entry.request.stream.clone(), entry.request.partition)).collect()
    }

    /// The stream and partition of the oldest message.
    pub(crate) fn next_partition(&self) -> Option<(String, i32)> {
        let state = self.state.lock();
        state.entries.first_key_value().map(|(_, entry)| (entry.request.stream.clone(), entry.request.partition))
    }

    /// Closes the stream. Every publisher that still waits gets `error`.
    pub(crate) fn close(&self, error: &PublishError) {
        let given_up = {
            let mut state = self.state.lock();
            state.closed = true;
            std::mem::take(&mut state.entries)
        };
        given_up.into_values().for_each(|entry| entry.answer(error.clone()));
    }

    /// Closes the stream if no publisher waits and the queue `is_empty`. Returns whether the stream is closed.
    pub(crate) fn close_if_idle(&self, is_empty: impl FnOnce() -> bool) -> bool {
        let mut state = self.state.lock();
        state.closed |= state.entries.is_empty() && is_empty();
        state.closed
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.state.lock().closed
    }
}

impl State {
    /// Gives a message the next id, and its stamp if it is idempotent.
    fn insert(
        &mut self,
        mut request: wire::PublishRequest,
        route: &Route,
        waiting: Option<UnackedMessage>,
        deadline: Instant,
        doubt: Option<Box<PublishError>>,
    ) -> Numbered {
        self.last_id += 1;
        let id = self.last_id;
        request.correlation_id = id.to_string();
        self.last_deadline = Some(deadline);
        let Some(waiting) = waiting else {
            // No answer will say whether this message was stored, so assume that it was.
            route.note_stored(id, false);
            self.has_unwatched = true;
            return Numbered { id, request, deadline, route: None };
        };
        let stamp = waiting.sequencer.as_ref().map(|sequencer| sequencer.stamp(waiting.sequence, 1));
        request.producer = stamp.map(convert::stamp);
        let entry = Entry { waiting, deadline, request, stamp, doubt, again: None, refusal: None };
        let numbered = entry.numbered(id);
        self.entries.insert(id, entry);
        numbered
    }

    /// Takes out the messages whose deadline has passed. If a broker did not acknowledge such a message, all later
    /// messages of its partition are taken out, too. The acks of a partition come in order, so they would not come
    /// either. Otherwise a publisher that never pauses would stay forever with a broker that does not answer.
    fn take_overdue(&mut self, now: Instant, outbox: &Outbox) -> Overdue {
        let (mut overdue, mut stuck) = (Overdue::default(), HashSet::new());
        while let Some(first) = self.entries.first_entry().filter(|first| first.get().deadline <= now) {
            let (id, entry) = first.remove_entry();
            let was_given = outbox.expire(id) && !entry.is_refused();
            if !was_given && entry.doubt.is_none() {
                overdue.unsent.push(entry);
                continue;
            }
            // If this message was not sent again yet, the messages behind it were not sent either.
            if was_given {
                stuck.insert(entry.waiting.route.identity());
                self.has_unwatched = true;
            }
            overdue.unanswered.push(entry);
        }
        // No broker has a stamped message that waits to be sent again.
        let is_behind = |_: &u64, entry: &mut Entry| {
            stuck.contains(&entry.waiting.route.identity()) && !(entry.is_stamped() && entry.is_refused())
        };
        overdue.behind = self.entries.extract_if(.., is_behind).map(|(_, entry)| entry).collect();
        overdue
    }
}

fn answer_failed(failed: Vec<Failed>) {
    failed.into_iter().for_each(|(entry, refusal)| entry.answer(refusal));
}
