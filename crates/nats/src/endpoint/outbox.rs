//! The bytes that wait to be written to one client.
//!
//! The outbox limits how many may wait, and decides when a client is too slow and must be cut off. It does not know
//! the socket: the connection's task takes the bytes from here and writes them.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::{Poll, Waker};

use liftbridge_auth::Owner;
use liftbridge_pool::Pool;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::endpoint::shared_budget::Share;

/// The size at which a new piece is begun. A write of this size is so large that the cost of the system call does
/// not matter.
const PIECE_BYTES: usize = 64 * 1024;
/// The size of the first piece for a client. Most clients never have more than this waiting.
const PIECE_BYTES_MIN: usize = 512;

/// A consumer sends more when no more than this waits.
const DRAINED_BYTES: usize = 256 * 1024;

/// Why an outbox takes no more bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Closed {
    /// The session has ended.
    Finished,
    /// More bytes waited than the limit allows.
    Slow,
}

/// The result of adding bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pushed {
    /// The bytes wait to be written.
    Taken {
        /// No other task has promised to call [`Outbox::flush`], so the caller has to.
        must_flush: bool,
        /// The client is close to being cut off as too slow: see [`Outbox::until_caught_up`].
        is_behind: bool,
    },
    /// The bytes were not added: they were not wanted any more, the client is gone, or these bytes exceeded the
    /// limit and the client is cut off.
    Refused,
}

/// The bytes that wait to be written to one client.
#[derive(Debug)]
pub(crate) struct Outbox {
    bytes_max: usize,
    waiting: Mutex<OutputBuffer>,
    /// Notified when a client that was behind has caught up, or is gone.
    caught_up: Notify,
}

#[derive(Debug)]
struct OutputBuffer {
    pieces: VecDeque<Vec<u8>>,
    /// A piece that was written. Its memory is used again.
    spare: Option<Vec<u8>>,
    /// Bytes in `pieces`, and in the piece that is being written.
    bytes: usize,
    share: Share,
    flush_promised: bool,
    closed: Option<Closed>,
    writer: Option<Waker>,
}

impl Outbox {
    /// An empty outbox for at most `bytes_max` bytes. All but the first few of them also need room in `budget`.
    pub(crate) fn new(bytes_max: usize, budget: &Pool) -> Self {
        let waiting = OutputBuffer {
            pieces: VecDeque::new(),
            spare: None,
            bytes: 0,
            share: Share::of(budget),
            flush_promised: false,
            closed: None,
            writer: None,
        };
        Self { bytes_max, waiting: Mutex::new(waiting), caught_up: Notify::new() }
    }

    /// Counts its bytes for this owner from now on.
    pub(crate) fn belongs_to(&self, owner: &Owner) {
        self.waiting.lock().share.belongs_to(owner);
    }

    /// Calls `write` to add at most `bytes` bytes, if `wanted` returns `true`. Both run under the lock, so they
    /// must be fast.
    pub(crate) fn push_if(
        &self,
        bytes: usize,
        wanted: impl FnOnce() -> bool,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> Pushed {
        let mut waiting = self.waiting.lock();
        if waiting.closed.is_some() || !wanted() {
            return Pushed::Refused;
        }
        let bytes_then = waiting.bytes.saturating_add(bytes);
        if bytes_then > self.bytes_max || !waiting.share.cover(bytes_then) {
            drop(waiting);
            self.close(Closed::Slow);
            return Pushed::Refused;
        }
        let piece = waiting.piece_for(bytes);
        let before = piece.len();
        write(piece);
        let added = piece.len() - before;
        waiting.bytes += added;
        let must_flush = !std::mem::replace(&mut waiting.flush_promised, true);
        Pushed::Taken { must_flush, is_behind: self.is_behind(waiting.bytes) }
    }

    /// Adds bytes.
    pub(crate) fn push(&self, bytes: &[u8]) -> Pushed {
        self.push_if(bytes.len(), || true, |piece| piece.extend_from_slice(bytes))
    }

    /// Wakes the writer, so that it writes the waiting bytes.
    pub(crate) fn flush(&self) {
        let writer = self.waiting.lock().writer.take();
        if let Some(writer) = writer {
            writer.wake();
        }
    }

    /// Takes no more bytes. The waiting bytes are still written, unless the client was too slow to read them.
    pub(crate) fn close(&self, reason: Closed) {
        let mut waiting = self.waiting.lock();
        if waiting.closed.is_none() || reason == Closed::Slow {
            waiting.closed = Some(reason);
        }
        if reason == Closed::Slow {
            waiting.pieces = VecDeque::new();
            waiting.bytes = 0;
            waiting.share.shrink_to(0);
        }
        drop(waiting);
        self.flush();
        self.caught_up.notify_waiters();
    }

    /// Waits for the next bytes to write. Returns an error when there will be no more. After writing them, the
    /// caller has to call [`Outbox::written`]. Cancel safe.
    pub(crate) async fn next(&self) -> Result<Vec<u8>, Closed> {
        poll_fn(|context| {
            let mut waiting = self.waiting.lock();
            if let Some(piece) = waiting.pieces.pop_front() {
                // Bytes that are added from now on need another flush.
                waiting.flush_promised = !waiting.pieces.is_empty();
                return Poll::Ready(Ok(piece));
            }
            if let Some(reason) = waiting.closed {
                return Poll::Ready(Err(reason));
            }
            if waiting.writer.as_ref().is_none_or(|writer| !writer.will_wake(context.waker())) {
                waiting.writer = Some(context.waker().clone());
            }
            Poll::Pending
        })
        .await
    }

    /// Notes that this piece, which came from [`Outbox::next`], was written to the client.
    pub(crate) fn written(&self, mut piece: Vec<u8>) {
        let mut waiting = self.waiting.lock();
        let was_behind = self.is_behind(waiting.bytes);
        let was_drained = self.is_drained_at(waiting.bytes);
        waiting.bytes = waiting.bytes.saturating_sub(piece.len());
        let bytes = waiting.bytes;
        waiting.share.shrink_to(bytes);
        if piece.capacity() <= PIECE_BYTES * 2 {
            piece.clear();
            waiting.spare = Some(piece);
        }
        drop(waiting);
        if was_behind && !self.is_behind(bytes) || !was_drained && self.is_drained_at(bytes) {
            self.caught_up.notify_waiters();
        }
    }

    /// Frees the spare memory of a client that gets nothing at the moment.
    pub(crate) fn rest(&self) {
        self.waiting.lock().spare = None;
    }

    /// Waits until the client is not close to being cut off as too slow. A publisher with many messages for it
    /// waits here for a moment.
    pub(crate) async fn until_caught_up(&self) {
        let told = self.caught_up.notified();
        let is_behind = {
            let waiting = self.waiting.lock();
            waiting.closed.is_none() && self.is_behind(waiting.bytes)
        };
        if is_behind {
            told.await;
        }
    }

    /// Whether the client has read nearly everything, or is gone.
    pub(crate) fn is_drained(&self) -> bool {
        let waiting = self.waiting.lock();
        waiting.closed.is_some() || self.is_drained_at(waiting.bytes)
    }

    /// Whether it takes no more output.
    pub(crate) fn is_closed(&self) -> bool {
        self.waiting.lock().closed.is_some()
    }

    /// Waits until it [is drained](Self::is_drained). Cancel safe.
    pub(crate) async fn until_drained(&self) {
        loop {
            let told = self.caught_up.notified();
            if self.is_drained() {
                return;
            }
            told.await;
        }
    }

    fn is_drained_at(&self, bytes: usize) -> bool {
        bytes <= DRAINED_BYTES.min(self.bytes_max / 4)
    }

    fn is_behind(&self, bytes: usize) -> bool {
        bytes > self.bytes_max / 4 * 3
    }
}

impl OutputBuffer {
    /// The piece that the next `bytes` bytes go to.
    fn piece_for(&mut self, bytes: usize) -> &mut Vec<u8> {
        let fits = self.pieces.back().is_some_and(|piece| piece.len() + bytes <= PIECE_BYTES);
        if !fits {
            let capacity = if self.pieces.is_empty() { PIECE_BYTES_MIN } else { PIECE_BYTES };
            let piece = self.spare.take().unwrap_or_else(|| Vec::with_capacity(capacity.max(bytes)));
            self.pieces.push_back(piece);
        }
        let last = self.pieces.len() - 1;
        &mut self.pieces[last]
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    const BYTES_MAX: usize = 4 * PIECE_BYTES;

    fn outbox() -> Outbox {
        Outbox::new(BYTES_MAX, &crate::endpoint::shared_budget::for_deliveries(2 * BYTES_MAX))
    }

    fn next(outbox: &Outbox) -> Option<Result<Vec<u8>, Closed>> {
        outbox.next().now_or_never()
    }

    #[test]
    fn pieces_pushed_in_a_row_are_written_together_and_only_the_first_asks_for_a_flush() {
        let outbox = outbox();
        assert_eq!(outbox.push(b"a"), Pushed::Taken { must_flush: true, is_behind: false });
        assert_eq!(outbox.push(b"b"), Pushed::Taken { must_flush: false, is_behind: false });
        assert_eq!(next(&outbox), Some(Ok(b"ab".to_vec())));
        assert_eq!(next(&outbox), None);
        assert_eq!(outbox.push(b"c"), Pushed::Taken { must_flush: true, is_behind: false });
    }

    #[test]
    fn pieces_keep_their_order_and_their_size() {
        let outbox = outbox();
        for number in 0..3_u8 {
            outbox.push(&[number; PIECE_BYTES / 2 + 1]);
        }
        for number in 0..3_u8 {
            assert_eq!(next(&outbox), Some(Ok(vec![number; PIECE_BYTES / 2 + 1])));
        }
    }

    #[test]
    fn pieces_pushed_before_the_end_are_still_written() {
        let outbox = outbox();
        outbox.push(b"last words");
        outbox.close(Closed::Finished);
        assert_eq!(outbox.push(b"more"), Pushed::Refused);
        assert_eq!(next(&outbox), Some(Ok(b"last words".to_vec())));
        assert_eq!(next(&outbox), Some(Err(Closed::Finished)));
    }

    #[test]
    fn a_client_is_behind_before_it_is_too_slow_and_what_is_being_written_counts() {
        let outbox = outbox();
        let piece = [0; PIECE_BYTES];
        for _ in 0..3 {
            assert!(matches!(outbox.push(&piece), Pushed::Taken { is_behind: false, .. }));
        }
        assert!(outbox.until_caught_up().now_or_never().is_some());
        assert!(matches!(outbox.push(b"more"), Pushed::Taken { is_behind: true, .. }));
        let (caught_up, writing) = (outbox.until_caught_up(), next(&outbox).unwrap().unwrap());
        assert!(outbox.until_caught_up().now_or_never().is_none());
        assert_eq!(outbox.push(&piece), Pushed::Refused);
        assert_eq!(next(&outbox), Some(Err(Closed::Slow)), "it gets nothing more");
        outbox.written(writing);
        assert!(caught_up.now_or_never().is_some(), "no publisher waits for a client that is gone");
    }

    #[test]
    fn a_publisher_that_waits_for_a_subscriber_goes_on_when_that_has_caught_up() {
        let outbox = outbox();
        outbox.push(&[0; PIECE_BYTES * 3]);
        outbox.push(b"more");
        let mut waiting = Box::pin(outbox.until_caught_up());
        assert!(waiting.as_mut().now_or_never().is_none());
        let writing = next(&outbox).unwrap().unwrap();
        outbox.written(writing);
        assert!(waiting.now_or_never().is_some());
    }

    #[test]
    fn a_piece_that_is_not_wanted_is_not_written() {
        let outbox = outbox();
        assert_eq!(outbox.push_if(1, || false, |piece| piece.push(b'a')), Pushed::Refused);
        assert_eq!(next(&outbox), None);
    }
}
