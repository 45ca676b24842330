//! The messages that wait to be sent on one link: their order and their limits.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use futures_util::Stream;
use parking_lot::Mutex;

/// The priority of a message. All messages of a priority are sent before any message of the next priority. Messages of
/// one priority keep their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Priority {
    /// Messages of the metadata's raft group. They are small, and a late one can cause an election.
    Raft,
    /// Messages from a follower to its leader. They are small, and publishers wait for them.
    Answers,
    /// Messages from a leader to its followers. They are as large as the published data.
    Batches,
    /// Messages of the NATS endpoint beside the broker. The endpoint does not promise to deliver them.
    Frames,
}

const LANES: usize = 4;

/// Why a message was not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotTaken {
    /// There is no connection to send it on.
    Down,
    /// Too much is waiting already.
    Full,
}

/// How many bytes may wait in the queue of each priority. An empty queue accepts one message of any size.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OutboxBounds {
    pub(crate) raft_bytes_max: usize,
    pub(crate) answers_bytes_max: usize,
    pub(crate) batches_bytes_max: usize,
    pub(crate) frames_bytes_max: usize,
}

impl OutboxBounds {
    fn of(&self, priority: Priority) -> usize {
        match priority {
            Priority::Raft => self.raft_bytes_max,
            Priority::Answers => self.answers_bytes_max,
            Priority::Batches => self.batches_bytes_max,
            Priority::Frames => self.frames_bytes_max,
        }
    }
}

#[derive(Debug)]
struct Queue<T> {
    messages: VecDeque<(T, usize)>,
    bytes: usize,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self { messages: VecDeque::new(), bytes: 0 }
    }
}

#[derive(Debug)]
struct PeerQueue<T> {
    /// The number of the connection that gets the messages; `None` while there is none.
    connection: Option<u64>,
    connections: u64,
    queues: [Queue<T>; LANES],
    waker: Option<Waker>,
}

/// The messages that wait to be sent on one link. Without a connection it accepts none, because they would be out of
/// date later.
#[derive(Debug)]
pub(crate) struct Outbox<T> {
    bounds: OutboxBounds,
    waiting: Mutex<PeerQueue<T>>,
}

impl<T> Outbox<T> {
    /// An empty outbox without a connection.
    pub(crate) fn new(bounds: OutboxBounds) -> Self {
        let waiting = PeerQueue { connection: None, connections: 0, queues: Default::default(), waker: None };
        Self { bounds, waiting: Mutex::new(waiting) }
    }

    /// Puts a message of about `bytes` bytes into the queue of its priority.
    pub(crate) fn push(&self, priority: Priority, message: T, bytes: usize) -> Result<(), NotTaken> {
        let mut waiting = self.waiting.lock();
        if waiting.connection.is_none() {
            return Err(NotTaken::Down);
        }
        let [raft, answers, batches, frames] = &mut waiting.queues;
        let queue = match priority {
            Priority::Raft => raft,
            Priority::Answers => answers,
            Priority::Batches => batches,
            Priority::Frames => frames,
        };
        if !queue.messages.is_empty() && queue.bytes.saturating_add(bytes) > self.bounds.of(priority) {
            return Err(NotTaken::Full);
        }
        queue.messages.push_back((message, bytes));
        queue.bytes = queue.bytes.saturating_add(bytes);
        let waker = waiting.waker.take();
        drop(waiting);
        if let Some(waker) = waker {
            waker.wake();
        }
        Ok(())
    }

    /// Accepts no more messages until the next connection. Returns the messages that were not sent.
    pub(crate) fn disconnect(&self) -> Vec<T> {
        let mut waiting = self.waiting.lock();
        waiting.connection = None;
        let queues: [Queue<T>; LANES] = std::mem::take(&mut waiting.queues);
        let former = waiting.waker.take();
        drop(waiting);
        if let Some(former) = former {
            former.wake();
        }
        queues.into_iter().flat_map(|queue| queue.messages).map(|(message, _)| message).collect()
    }

    /// Starts to accept messages for a new connection. The connection before gets no more of them.
    pub(crate) fn connect(self: &Arc<Self>) -> Outgoing<T> {
        self.disconnect();
        let mut waiting = self.waiting.lock();
        waiting.connections += 1;
        let connection = waiting.connections;
        waiting.connection = Some(connection);
        drop(waiting);
        Outgoing { outbox: Arc::clone(self), connection }
    }
}

/// The messages of an outbox for one connection. Dropping this means that the link is down.
#[derive(Debug)]
pub(crate) struct Outgoing<T> {
    outbox: Arc<Outbox<T>>,
    connection: u64,
}

impl<T> Stream for Outgoing<T> {
    type Item = T;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        let mut waiting = self.outbox.waiting.lock();
        if waiting.connection != Some(self.connection) {
            return Poll::Ready(None);
        }
        for queue in &mut waiting.queues {
            if let Some((message, bytes)) = queue.messages.pop_front() {
                queue.bytes = queue.bytes.saturating_sub(bytes);
                return Poll::Ready(Some(message));
            }
        }
        if waiting.waker.as_ref().is_none_or(|waker| !waker.will_wake(context.waker())) {
            waiting.waker = Some(context.waker().clone());
        }
        Poll::Pending
    }
}

impl<T> Drop for Outgoing<T> {
    fn drop(&mut self) {
        let mut waiting = self.outbox.waiting.lock();
        if waiting.connection == Some(self.connection) {
            // Keep the waiting messages: `disconnect` returns them to its caller.
            waiting.connection = None;
            waiting.waker = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::StreamExt;

    use super::*;

    fn outbox(bytes: usize) -> Arc<Outbox<&'static str>> {
        Arc::new(Outbox::new(OutboxBounds {
            raft_bytes_max: bytes,
            answers_bytes_max: bytes,
            batches_bytes_max: bytes,
            frames_bytes_max: bytes,
        }))
    }

    fn all(outgoing: &mut Outgoing<&'static str>) -> Vec<&'static str> {
        std::iter::from_fn(|| outgoing.next().now_or_never().flatten()).collect()
    }

    #[test]
    fn raft_goes_first_and_every_lane_keeps_its_order() {
        let outbox = outbox(100);
        let mut outgoing = outbox.connect();
        let sent = [
            (Priority::Frames, "frame 1"),
            (Priority::Batches, "batch 1"),
            (Priority::Answers, "answer 1"),
            (Priority::Batches, "batch 2"),
            (Priority::Raft, "raft 1"),
            (Priority::Answers, "answer 2"),
            (Priority::Raft, "raft 2"),
        ];
        for (priority, message) in sent {
            outbox.push(priority, message, 1).unwrap();
        }
        assert_eq!(all(&mut outgoing), ["raft 1", "raft 2", "answer 1", "answer 2", "batch 1", "batch 2", "frame 1"]);
    }

    #[test]
    fn a_full_lane_takes_no_more_and_the_others_do() {
        let outbox = outbox(10);
        let mut outgoing = outbox.connect();
        outbox.push(Priority::Batches, "6", 6).unwrap();
        assert_eq!(outbox.push(Priority::Batches, "5", 5), Err(NotTaken::Full));
        outbox.push(Priority::Batches, "4", 4).unwrap();
        assert_eq!(outbox.push(Priority::Batches, "1", 1), Err(NotTaken::Full));
        outbox.push(Priority::Raft, "raft", 10).unwrap();
        assert_eq!(all(&mut outgoing), ["raft", "6", "4"]);
        outbox.push(Priority::Batches, "1", 1).unwrap();
    }

    #[test]
    fn a_message_larger_than_its_lane_is_taken_when_nothing_waits() {
        let outbox = outbox(10);
        let mut outgoing = outbox.connect();
        outbox.push(Priority::Batches, "11", 11).unwrap();
        assert_eq!(outbox.push(Priority::Batches, "1", 1), Err(NotTaken::Full));
        assert_eq!(all(&mut outgoing), ["11"]);
    }

    #[test]
    fn no_message_is_taken_or_kept_without_a_connection() {
        let outbox = outbox(10);
        assert_eq!(outbox.push(Priority::Raft, "early", 1), Err(NotTaken::Down));
        let first = outbox.connect();
        outbox.push(Priority::Raft, "lost", 1).unwrap();
        drop(first);
        assert_eq!(outbox.push(Priority::Raft, "between", 1), Err(NotTaken::Down));
        let mut second = outbox.connect();
        assert_eq!(all(&mut second), Vec::<&str>::new());
    }

    #[test]
    fn a_former_connection_gets_nothing_and_ends_nothing() {
        let outbox = outbox(10);
        let mut former = outbox.connect();
        let mut current = outbox.connect();
        outbox.push(Priority::Raft, "raft", 1).unwrap();
        assert_eq!(former.next().now_or_never(), Some(None));
        drop(former);
        assert_eq!(all(&mut current), ["raft"]);
        outbox.push(Priority::Raft, "raft", 1).unwrap();
    }
}
