//! The publishers that wait for acks on one publish stream: correlation ids and deadlines.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use liftbridge_proto::api as wire;
use liftbridge_types::PartitionId;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tracing::debug;

use crate::cluster::Address;
use crate::convert;
use crate::error::{CallError, PublishError};
use crate::publish::Ack;
use crate::publish::batch_lane::Taken;
use crate::publish::outbox::{Numbered, Outbox};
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
}

#[derive(Debug)]
struct Entry {
    waiting: UnackedMessage,
    deadline: Instant,
    /// The message, for the next broker if this one does not take it.
    request: wire::PublishRequest,
    /// The error of an earlier broker that may have stored the message. The message was sent again after that.
    doubt: Option<Box<PublishError>>,
    /// Whether the broker refused the message because another broker leads, and it has not been sent again yet.
    is_refused: bool,
    /// The answer of the last broker that refused the message.
    refusal: Option<Box<PublishError>>,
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
    /// Whether the broker may have messages whose answers no publisher waits for.
    has_unwatched: bool,
    closed: bool,
}

/// A refused message that is not sent again, and the refusal for its publisher.
type Overtaken = (Entry, PublishError);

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
        let Taken { unsent: Unsent { request, place, repeats }, reply, deadline, doubt } = message;
        let waiting = reply.map(|reply| UnackedMessage { reply, place, route: route.clone(), repeats });
        self.state.lock().insert(request, route, waiting, deadline, doubt)
    }

    /// Whether the broker may still store messages that want no ack, or that were given up. Only later messages of the
    /// same stream are certainly stored behind them.
    pub(crate) fn has_unwatched(&self) -> bool {
        self.state.lock().has_unwatched
    }

    /// Passes an answer to the publisher that waits for it. If the broker refused the message because another broker
    /// leads, the message was not stored: it is kept to be sent again, unless a later message of its partition may be
    /// stored. Returns whether the broker refused it for that reason.
    pub(crate) fn resolve(&self, mut response: wire::PublishResponse) -> bool {
        // Older servers give the message's id only in its ack.
        let id = match (&response.ack, response.correlation_id.is_empty()) {
            (Some(ack), true) => ack.correlation_id.parse(),
            _ => std::mem::take(&mut response.correlation_id).parse::<u64>(),
        };
        let outcome = convert::publish_outcome(response);
        let refusal = outcome.as_ref().err().filter(|error| error.is_of_another_leader());
        let leads_elsewhere = refusal.is_some();
        let answered = id.ok().and_then(|id| {
            let mut state = self.state.lock();
            match refusal {
                Some(refusal) => {
                    let next_try_ends = Instant::now() + shortest_try(self.ack_timeout);
                    state.take_refused(id, refusal, next_try_ends).map(|entry| (entry, Vec::new()))
                }
                None => state.take_answered(id),
            }
        });
        match answered {
            Some((entry, overtaken)) => {
                answer_overtaken(overtaken);
                entry.answer(outcome);
            }
            None if leads_elsewhere => debug!(?outcome, "a message is kept that was refused"),
            None => debug!(?outcome, "an answer without a publisher that waits for it"),
        }
        leads_elsewhere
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
            entry.answer(Err(PublishError::AckTimeout { after: self.ack_timeout }));
        }
        for entry in overdue.behind {
            let cause = CallError::timed_out(&address.to_string(), "a message before it got no ack in time");
            entry.answer(Err(PublishError::OutcomeUnknown { cause }));
        }
        for mut entry in overdue.unsent {
            let refusal = entry.refusal.take().map(|refusal| *refusal);
            entry.answer(Err(refusal.unwrap_or_else(|| PublishError::NotSent { cause: unsent.clone() })));
        }
        is_unanswered
    }

    /// Called when a call has ended with `cause`. The call was given messages up to the id `given`. The broker may
    /// have taken the messages up to the id `taken`, except those in `not_taken`. The publishers of these messages
    /// get an error, unless the broker refused the message or it may be repeated. Returns the messages for the next
    /// call, oldest first.
    pub(crate) fn lose(&self, taken: u64, given: u64, not_taken: &HashSet<u64>, cause: &CallError) -> Vec<Numbered> {
        let unknown = PublishError::OutcomeUnknown { cause: cause.clone() };
        let (lost, overtaken, again) = {
            let mut state = self.state.lock();
            // If the cause is not temporary, do not repeat the messages: one of them has broken the call and would
            // break the next one, too.
            let in_doubt = |id: &u64, entry: &Entry| !entry.is_refused && !not_taken.contains(id);
            let is_lost =
                |id: &u64, entry: &mut Entry| in_doubt(id, entry) && !(entry.waiting.repeats && cause.retryable());
            let lost: Vec<(u64, Entry)> = state.entries.extract_if(..=taken, is_lost).collect();
            lost.iter().for_each(|(id, entry)| entry.may_be_stored(*id));
            let overtaken = state.take_overtaken(u64::MAX);
            for (id, entry) in &mut state.entries {
                if *id <= taken && in_doubt(id, entry) {
                    entry.doubt = Some(Box::new(unknown.clone()));
                }
                entry.is_refused = false;
            }
            state.has_refused = false;
            (lost, overtaken, state.entries.range(..=given).map(|(id, entry)| entry.numbered(*id)).collect())
        };
        answer_overtaken(overtaken);
        lost.into_iter().for_each(|(_, entry)| entry.answer(Err(unknown.clone())));
        again
    }

    /// Called when a broker has refused to receive this message. Every other broker would refuse it as well.
    pub(crate) fn refuse(&self, id: u64, cause: &CallError) {
        let refused = self.state.lock().entries.remove(&id);
        if let Some(entry) = refused {
            entry.answer(Err(PublishError::Refused(cause.clone())));
        }
    }

    /// Whether the broker has answered all messages up to the id `last`.
    pub(crate) fn is_settled(&self, last: u64) -> bool {
        self.state.lock().entries.range(..=last).all(|(_, entry)| entry.is_refused)
    }

    /// Gives the refused messages to the call again, oldest first, except those that could be stored after a later
    /// message of their partition.
    pub(crate) fn repeat_refused(&self, outbox: &Outbox) {
        let overtaken = {
            let mut state = self.state.lock();
            let overtaken = state.take_overtaken(u64::MAX);
            outbox.give_again(|left_queue| state.take_repeatable(left_queue));
            overtaken
        };
        answer_overtaken(overtaken);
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
        given_up.into_values().for_each(|entry| entry.answer(Err(error.clone())));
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
    /// Gives a message the next id.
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
        if let Some(waiting) = waiting {
            let request = request.clone();
            self.entries.insert(id, Entry { waiting, deadline, request, doubt, is_refused: false, refusal: None });
        } else {
            // No answer will say whether this message was stored, so assume that it was.
            route.note_stored(id);
            self.has_unwatched = true;
        }
        Numbered { id, request, deadline }
    }

    /// Called when a broker has refused a message because another one leads. Keeps the message to send it again. Takes
    /// it out if a later message of its partition may be stored, or if its deadline is before `next_try_ends`.
    fn take_refused(&mut self, id: u64, refusal: &PublishError, next_try_ends: Instant) -> Option<Entry> {
        let entry = self.entries.get_mut(&id)?;
        if entry.is_overtaken(id) || entry.deadline <= next_try_ends {
            return self.entries.remove(&id);
        }
        (entry.is_refused, entry.refusal) = (true, Some(Box::new(refusal.clone())));
        self.has_refused = true;
        None
    }

    /// Takes out a message that has its final answer, and the refused messages before it in its partition.
    fn take_answered(&mut self, id: u64) -> Option<(Entry, Vec<Overtaken>)> {
        let entry = self.entries.remove(&id)?;
        entry.may_be_stored(id);
        Some((entry, self.take_overtaken(id)))
    }

    /// Takes out the refused messages with ids below `end` that a later message of their partition has overtaken. If
    /// they were sent again, the partition would have them in the wrong order.
    fn take_overtaken(&mut self, end: u64) -> Vec<Overtaken> {
        if !self.has_refused {
            return Vec::new();
        }
        let overtaken = self.entries.extract_if(..end, |id, entry| entry.is_refused && entry.is_overtaken(*id));
        overtaken.filter_map(|(_, mut entry)| entry.refusal.take().map(|refusal| (entry, *refusal))).collect()
    }

    /// The refused messages that can be sent again now, oldest first. The others wait for the answer to a later message
    /// of their partition that a broker may have. Messages after the id `left_queue` were not sent yet.
    fn take_repeatable(&mut self, left_queue: u64) -> Vec<Numbered> {
        let (mut repeatable, mut under_way) = (Vec::new(), HashSet::new());
        self.has_refused = false;
        for (id, entry) in self.entries.range_mut(..=left_queue).rev() {
            let route = entry.waiting.route.identity();
            if !entry.is_refused {
                under_way.insert(route);
            } else if under_way.contains(&route) {
                self.has_refused = true;
            } else {
                entry.is_refused = false;
                repeatable.push(entry.numbered(*id));
            }
        }
        repeatable.reverse();
        repeatable
    }

    /// Takes out the messages whose deadline has passed. If a broker did not acknowledge such a message, all later
    /// messages of its partition are taken out, too. The acks of a partition come in order, so they would not come
    /// either. Otherwise a publisher that never pauses would stay forever with a broker that does not answer.
    fn take_overdue(&mut self, now: Instant, outbox: &Outbox) -> Overdue {
        let (mut overdue, mut stuck) = (Overdue::default(), HashSet::new());
        while let Some(first) = self.entries.first_entry().filter(|first| first.get().deadline <= now) {
            let (id, entry) = first.remove_entry();
            let was_given = outbox.expire(id) && !entry.is_refused;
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
        let is_behind = |_: &u64, entry: &mut Entry| stuck.contains(&entry.waiting.route.identity());
        overdue.behind = self.entries.extract_if(.., is_behind).map(|(_, entry)| entry).collect();
        overdue
    }
}

fn answer_overtaken(overtaken: Vec<Overtaken>) {
    overtaken.into_iter().for_each(|(entry, refusal)| entry.answer(Err(refusal)));
}

impl Entry {
    /// Notes that this message, whose id is `id`, may be stored.
    fn may_be_stored(&self, id: u64) {
        self.waiting.route.note_stored(id);
    }

    /// Whether a later message of the partition may be stored. `id` is the id of this message.
    fn is_overtaken(&self, id: u64) -> bool {
        self.waiting.route.is_overtaken(id)
    }

    fn numbered(&self, id: u64) -> Numbered {
        Numbered { id, request: self.request.clone(), deadline: self.deadline }
    }

    /// Answers the publisher. Gives back the place in the window and the route first, so that they are free when the
    /// publisher gets the answer.
    fn answer(self, outcome: Result<Ack, PublishError>) {
        let outcome = outcome.map_err(|error| error.or_doubt(self.doubt.map(|doubt| *doubt)));
        let UnackedMessage { reply, place, route, .. } = self.waiting;
        drop((place, route));
        let partition = PartitionId::from_wire(self.request.partition).unwrap_or_default();
        // Sending fails if the publisher dropped the future. It does not need the outcome.
        let _ = reply.send(outcome.map(|ack| Ack { partition, ..ack }));
    }
}
