//! The memory for messages that clients have begun to send, for all clients together. It decides which client gets
//! room next.
//!
//! The server has to keep an unfinished message for as long as the client takes to send the rest. A small message
//! always has room. A larger one must get room for its whole size before more of it is read, so that the client can
//! finish each message it has begun. A client that finds no room waits in line. A client that holds room for a long
//! time while others wait is disconnected.

use std::time::Duration;

use tokio::sync::{Semaphore, SemaphorePermit, watch};
use tokio::time::{Instant, sleep_until};

use crate::input::ROOM_BYTES_MAX;

/// Messages up to this size always have room, whatever the other clients do. As much is read at once from a client
/// that sends a lot.
const FREE_BYTES: usize = ROOM_BYTES_MAX;
/// The size of one permit of the semaphore.
const UNIT_BYTES: usize = 1024;

/// Room for unfinished messages, for all clients together.
#[derive(Debug)]
pub(crate) struct ReceiveBudget {
    free: Semaphore,
    /// The number of clients in line.
    waiting: watch::Sender<usize>,
}

impl ReceiveBudget {
    /// A budget of `bytes` bytes. No message may need more than that.
    pub(crate) fn new(bytes: usize) -> Self {
        let units = bytes.div_ceil(UNIT_BYTES).min(Semaphore::MAX_PERMITS);
        Self { free: Semaphore::new(units), waiting: watch::Sender::new(0) }
    }

    /// Whether a message of this size has to wait for room.
    pub(crate) fn is_needed_for(bytes: usize) -> bool {
        bytes > FREE_BYTES
    }

    /// Waits in line for room for a message of this size. Dropping the future leaves the line.
    pub(crate) async fn room_for(&self, bytes: usize) -> Room<'_> {
        let units = u32::try_from(bytes.div_ceil(UNIT_BYTES)).unwrap_or(u32::MAX);
        let permit = match self.free.try_acquire_many(units) {
            Ok(permit) => permit,
            Err(_) => {
                let _in_line = InLine::join(&self.waiting);
                self.free.acquire_many(units).await.expect("the budget is never closed")
            }
        };
        Room { _permit: permit, since: Instant::now(), waiting: &self.waiting }
    }
}

/// Room for one message. Dropping it gives the room back.
#[derive(Debug)]
pub(crate) struct Room<'a> {
    _permit: SemaphorePermit<'a>,
    since: Instant,
    waiting: &'a watch::Sender<usize>,
}

impl Room<'_> {
    /// Returns once the message has had room for `time_max` and others wait for it.
    pub(crate) async fn overdue(&self, time_max: Duration) {
        sleep_until(self.since + time_max).await;
        // This cannot fail: the sender is borrowed, so it is not dropped meanwhile.
        let _ = self.waiting.subscribe().wait_for(|count| *count > 0).await;
    }
}

/// A place in line.
struct InLine<'a>(&'a watch::Sender<usize>);

impl<'a> InLine<'a> {
    fn join(waiting: &'a watch::Sender<usize>) -> Self {
        waiting.send_modify(|count| *count += 1);
        Self(waiting)
    }
}

impl Drop for InLine<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    const TIME_MAX: Duration = Duration::from_secs(10);

    #[tokio::test(start_paused = true)]
    async fn a_caller_without_room_waits_in_line_and_one_that_holds_room_too_long_is_told() {
        let budget = ReceiveBudget::new(4 * UNIT_BYTES);
        let first = budget.room_for(3 * UNIT_BYTES).await;
        let mut large = pin!(budget.room_for(4 * UNIT_BYTES));
        assert!(large.as_mut().now_or_never().is_none());
        assert!(budget.room_for(1).now_or_never().is_none(), "a small request does not overtake a large one");
        assert!(first.overdue(TIME_MAX).now_or_never().is_none(), "it has its time");
        tokio::time::advance(TIME_MAX).await;
        first.overdue(TIME_MAX).await;
        drop(first);
        let large = large.await;
        tokio::time::advance(TIME_MAX).await;
        assert!(large.overdue(TIME_MAX).now_or_never().is_none(), "no other request waits for its room");
    }

    #[tokio::test]
    async fn a_caller_that_leaves_the_line_is_not_waited_for() {
        let budget = ReceiveBudget::new(UNIT_BYTES);
        let held = budget.room_for(UNIT_BYTES).await;
        assert!(budget.room_for(UNIT_BYTES).now_or_never().is_none());
        assert!(held.overdue(Duration::ZERO).now_or_never().is_none());
        drop(held);
        assert!(budget.room_for(UNIT_BYTES).now_or_never().is_some());
    }
}
