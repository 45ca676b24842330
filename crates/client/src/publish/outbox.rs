//! The messages of a publish stream on their way into its calls, one call after the other. The outbox knows which
//! messages it gave to a call, so that the others can go into the next call. `pending` knows the publishers.

use std::collections::{HashSet, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use futures_util::Stream;
use liftbridge_proto::api as wire;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;

use crate::publish::route::Route;

/// How many jumps in the order of ids are remembered for one call. Older ones concern messages that were answered
/// long ago.
const JUMPS_MAX: usize = 4096;

/// A message and the id that identifies its answer. Ids start at 1 and ascend without gaps in the order of the
/// messages.
#[derive(Clone, Debug)]
pub(crate) struct Numbered {
    pub(crate) id: u64,
    pub(crate) request: wire::PublishRequest,
    /// After this time the message is not given to any call, and its publisher is told that it was not sent.
    /// Deadlines ascend with the ids.
    pub(crate) deadline: Instant,
    /// The route of a stamped message. No call gets the message while the route [is held](Route::is_held).
    pub(crate) route: Option<Route>,
}

/// The messages that the publishers have handed over and that no call has taken yet.
#[derive(Debug)]
pub(crate) struct Outbox {
    state: Mutex<State>,
    /// Notified when messages are held back.
    has_held: Notify,
}

#[derive(Debug)]
struct State {
    queue: mpsc::Receiver<Numbered>,
    /// The first message of the queue, if it was taken out to check its deadline.
    front: Option<Numbered>,
    /// The id of the last message that has left the queue.
    left_queue: u64,
    /// The number of the current call. Earlier calls get no more messages.
    call: u64,
    /// The messages that the current call gets first. Earlier calls did not take them, or a broker refused them.
    again: VecDeque<Numbered>,
    given: Given,
    /// Ids of messages that the call did not get because their route is held. `pending` gives them again.
    held: Vec<u64>,
    /// Ids of messages that no call gets, because their deadline has passed. Their publishers will be told.
    overdue: Vec<u64>,
    /// The id of the last message whose publisher was told that the deadline has passed.
    last_expired: u64,
    /// Whether the queue is closed to new messages.
    is_retired: bool,
    end: End,
    /// The waker of the call that waits for more messages or for its end.
    waker: Option<Waker>,
}

/// When the client ends the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// When there are no more publishers.
    Open,
    /// After the messages in the queue.
    AfterQueue,
    /// At once. The next call gets the queue.
    Now,
}

/// The messages that a call was given.
#[derive(Debug, Default)]
struct Given {
    count: u64,
    last_id: u64,
    /// The messages whose id does not follow the id of the message before. For each: the number of messages given
    /// before it, and its id.
    jumps: VecDeque<(u64, u64)>,
}

impl Given {
    fn push(&mut self, id: u64) {
        if self.count == 0 || id != self.last_id + 1 {
            if self.jumps.len() == JUMPS_MAX {
                self.jumps.pop_front();
            }
            self.jumps.push_back((self.count, id));
        }
        (self.count, self.last_id) = (self.count + 1, id);
    }

    /// The largest id among the first `count` messages, or 0 if there are none.
    fn last_of(&self, count: u64) -> u64 {
        // A server cannot take more messages than it was given.
        let count = count.min(self.count);
        let Some((forgotten, first_id)) = self.jumps.front().filter(|_| count > 0) else { return 0 };
        if count <= *forgotten {
            return first_id - 1;
        }
        // Repeated messages have smaller ids than the messages before them, so look at all runs.
        let ends = self.jumps.iter().skip(1).map(|(before, _)| *before).chain([self.count]);
        let runs = self.jumps.iter().zip(ends).take_while(|((before, _), _)| *before < count);
        runs.map(|((before, id), end)| id + (end.min(count) - before) - 1).max().unwrap_or(0)
    }

    /// The ids of the messages that were given after the first `count` messages, but are not larger than all of their
    /// ids. These messages were given again.
    fn given_again_after(&self, count: u64) -> impl Iterator<Item = u64> {
        let last = self.last_of(count);
        let ends = self.jumps.iter().skip(1).map(|(before, _)| *before).chain([self.count]);
        let runs = self.jumps.iter().zip(ends).filter(move |(_, end)| *end > count);
        runs.flat_map(move |((before, id), end)| {
            let first = id + count.saturating_sub(*before);
            first..(id + (end - before)).min(last + 1)
        })
    }
}

impl Outbox {
    pub(crate) fn new(queue: mpsc::Receiver<Numbered>) -> Arc<Self> {
        let (again, given, overdue) = (VecDeque::new(), Given::default(), Vec::new());
        Arc::new(Self {
            state: Mutex::new(State {
                queue,
                front: None,
                left_queue: 0,
                call: 0,
                again,
                given,
                held: Vec::new(),
                overdue,
                last_expired: 0,
                is_retired: false,
                end: End::Open,
                waker: None,
            }),
            has_held: Notify::new(),
        })
    }

    /// Starts the next call and returns its messages: first those that were put back, then the queue.
    pub(crate) fn begin_call(self: &Arc<Self>) -> Requests {
        let mut state = self.state.lock();
        state.call += 1;
        state.given = Given::default();
        state.end = End::Open;
        Requests { outbox: Arc::clone(self), call: state.call }
    }

    /// Stops giving messages to the current call. Returns how many it was given.
    pub(crate) fn end_call(&self) -> u64 {
        let mut state = self.state.lock();
        state.call += 1;
        state.given.count
    }

    /// Ends the call from the client's side. The caller makes sure that the broker has answered all messages of the
    /// call, because some servers forget unanswered messages when a client ends a call. A retired queue is emptied
    /// first. Any other queue is left for the next call.
    pub(crate) fn leave_call(&self) {
        let mut state = self.state.lock();
        state.end = if state.is_retired { End::AfterQueue } else { End::Now };
        state.wake();
    }

    /// Whether the client has ended the last call with [`Outbox::leave_call`].
    pub(crate) fn was_left(&self) -> bool {
        self.state.lock().end != End::Open
    }

    /// Closes the queue to new messages. The call gets the rest of the queue, and goes on until
    /// [`Outbox::leave_call`].
    pub(crate) fn retire(&self) {
        let mut state = self.state.lock();
        state.is_retired = true;
        state.queue.close();
        state.wake();
    }

    /// Gives the call messages again that its broker has refused, or that were held back. `choose` gets the id of the
    /// last message that has left the queue, and the result of [`Outbox::take_held`]. No message leaves the queue
    /// before the chosen ones.
    pub(crate) fn give_again(&self, choose: impl FnOnce(u64, Vec<u64>) -> Vec<Numbered>) {
        let mut state = self.state.lock();
        let chosen = choose(state.left_queue, std::mem::take(&mut state.held));
        state.again.extend(chosen);
        state.wake();
    }

    /// The ids of the messages that were held back since the last call of this. The caller has to give them again.
    pub(crate) fn take_held(&self) -> Vec<u64> {
        std::mem::take(&mut self.state.lock().held)
    }

    /// Waits until a message is held back.
    pub(crate) async fn until_held(&self) {
        self.has_held.notified().await;
    }

    /// The ids of messages that were put back or refused, and that the broker of the last call did not take after
    /// that. It took the first `taken_count` messages of the call.
    pub(crate) fn not_taken_again(&self, taken_count: u64) -> HashSet<u64> {
        let state = self.state.lock();
        state.again.iter().map(|message| message.id).chain(state.given.given_again_after(taken_count)).collect()
    }

    /// Keeps the messages that the last call did not take for the next call. Until then no broker has them.
    pub(crate) fn put_back(&self, again: Vec<Numbered>) {
        self.state.lock().again = again.into();
    }

    /// The largest id among the first `taken_count` messages of the last call, or 0 if there are none.
    pub(crate) fn last_taken(&self, taken_count: u64) -> u64 {
        self.state.lock().given.last_of(taken_count)
    }

    /// The id of the last message that has left the queue.
    pub(crate) fn left_queue(&self) -> u64 {
        self.state.lock().left_queue
    }

    /// Called when the deadline of a message has passed. No later call gets it. Returns whether a broker may have got
    /// it. The ids must ascend from call to call.
    pub(crate) fn expire(&self, id: u64) -> bool {
        let mut state = self.state.lock();
        state.last_expired = id;
        let was_passed_over = state.overdue.contains(&id) || state.held.contains(&id);
        state.overdue.retain(|overdue| *overdue > id);
        if let Some(at) = state.again.iter().position(|message| message.id == id) {
            state.again.remove(at);
            return false;
        }
        id <= state.left_queue && !was_passed_over
    }

    /// Whether the queue is empty. First drops messages whose deadline has passed. Otherwise they would take up room
    /// in the queue while no broker can be reached.
    pub(crate) fn is_empty(&self) -> bool {
        let mut state = self.state.lock();
        let now = Instant::now();
        while state.front.as_ref().is_none_or(|front| front.deadline <= now) {
            if let Some(front) = state.front.take() {
                state.left_queue = front.id;
                state.pass_over(&front);
            }
            match state.queue.try_recv() {
                Ok(next) => state.front = Some(next),
                Err(_) => return true,
            }
        }
        false
    }
}

impl State {
    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// The next message of the call, or `None` when the call should end.
    fn poll_call(&mut self, context: &mut Context<'_>) -> Poll<Option<Numbered>> {
        if self.end == End::Now {
            return Poll::Ready(None);
        }
        let next = match self.poll_next(context) {
            Poll::Ready(None) if self.is_retired && self.end == End::Open => Poll::Pending,
            next => next,
        };
        if next.is_pending() && self.waker.as_ref().is_none_or(|waker| !waker.will_wake(context.waker())) {
            self.waker = Some(context.waker().clone());
        }
        next
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Numbered>> {
        loop {
            let message = if let Some(message) = self.again.pop_front() {
                message
            } else {
                let Some(message) = ready!(self.poll_queue(context)) else { return Poll::Ready(None) };
                self.left_queue = message.id;
                message
            };
            if message.deadline <= Instant::now() {
                self.pass_over(&message);
            } else if message.route.as_ref().is_some_and(Route::is_held) {
                self.held.push(message.id);
            } else {
                self.given.push(message.id);
                return Poll::Ready(Some(message));
            }
        }
    }

    fn pass_over(&mut self, message: &Numbered) {
        if message.request.ack_policy() != wire::AckPolicy::None && message.id > self.last_expired {
            self.overdue.push(message.id);
        }
    }

    fn poll_queue(&mut self, context: &mut Context<'_>) -> Poll<Option<Numbered>> {
        match self.front.take() {
            Some(front) => Poll::Ready(Some(front)),
            None => self.queue.poll_recv(context),
        }
    }
}

/// The messages of one call. Ends when the call has ended, or when no publisher is left.
#[derive(Debug)]
pub(crate) struct Requests {
    outbox: Arc<Outbox>,
    call: u64,
}

impl Stream for Requests {
    type Item = wire::PublishRequest;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut state = self.outbox.state.lock();
        if state.call != self.call {
            return Poll::Ready(None);
        }
        let next = state.poll_call(context);
        if !state.held.is_empty() {
            self.outbox.has_held.notify_one();
        }
        next.map(|message| message.map(|message| message.request))
    }
}

#[cfg(test)]
mod tests;
