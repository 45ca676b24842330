//! Holds back the reading of a connection, so that the libraries above it cannot pile up what no limit counts.
//!
//! The HTTP/2 library reads all that has arrived before it hands over the first call, and it keeps every answer that
//! its client does not read. A call of 14 bytes takes kilobytes there. So a connection is read in steps. The next step
//! begins when the calls of the last one are counted, and the client takes its answers.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;
use liftbridge_pool::Claim;
use parking_lot::Mutex;

/// The bytes of one step before the login. A step of a user has any number of bytes.
const STRANGER_STEP_BYTES: usize = 1024;
/// The calls of one step.
const STEP_CALLS: usize = 256;

/// The part of a throttle that the calls of its connection use. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct ThrottleHandle(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    calls_in_step: AtomicUsize,
    has_had_call: AtomicBool,
    holds: AtomicUsize,
    reader: AtomicWaker,
    message: OnceLock<Mutex<Message>>,
}

/// The message of a WebSocket that is arriving. The library keeps a buffer as large as the largest so far.
#[derive(Debug)]
struct Message {
    bytes: usize,
    claim: Claim,
}

/// No further step begins while this exists.
#[derive(Debug)]
pub struct Hold(ThrottleHandle);

impl ThrottleHandle {
    /// Counts calls whose first frames were read.
    pub fn on_calls_read(&self, count: usize) {
        self.0.calls_in_step.fetch_add(count, Ordering::Relaxed);
    }

    /// Notes a call that the library has handed over. The caller keeps the hold until the call is counted.
    pub fn on_call(&self) -> Hold {
        self.0.has_had_call.store(true, Ordering::Relaxed);
        self.0.holds.fetch_add(1, Ordering::Relaxed);
        Hold(self.clone())
    }

    /// Whether the client has made any call.
    pub(crate) fn has_had_call(&self) -> bool {
        self.0.has_had_call.load(Ordering::Relaxed)
    }

    /// From now on all that is read counts in this claim, until [`Self::on_message`]. Without room the connection ends.
    pub fn count_messages(&self, claim: Claim) {
        self.0.message.get_or_init(|| Mutex::new(Message { bytes: 0, claim }));
    }

    /// Notes the end of a message.
    pub fn on_message(&self) {
        self.0.message.get().inspect(|message| message.lock().bytes = 0);
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        if self.0.0.holds.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.0.reader.wake();
        }
    }
}

/// Decides when a connection is read.
#[derive(Debug, Default)]
pub(crate) struct ReadThrottle {
    pub(crate) handle: ThrottleHandle,
    bytes_in_step: usize,
    /// Whether the library has had its chance to hand over the calls of a finished step.
    has_yielded: bool,
    is_write_blocked: bool,
    has_written_in_step: bool,
}

impl ReadThrottle {
    /// How many bytes may be read now.
    pub(crate) fn poll_open(&mut self, context: &mut Context<'_>, is_stranger: bool) -> Poll<usize> {
        let shared = &self.handle.0;
        let has_all_bytes = is_stranger && self.bytes_in_step >= STRANGER_STEP_BYTES;
        if has_all_bytes || shared.calls_in_step.load(Ordering::Relaxed) >= STEP_CALLS {
            if !std::mem::replace(&mut self.has_yielded, true) {
                context.waker().wake_by_ref();
                return Poll::Pending;
            }
            shared.reader.register(context.waker());
            if shared.holds.load(Ordering::Acquire) > 0 || (self.is_write_blocked && !self.has_written_in_step) {
                return Poll::Pending;
            }
            shared.calls_in_step.store(0, Ordering::Relaxed);
            (self.bytes_in_step, self.has_yielded, self.has_written_in_step) = (0, false, false);
        }
        Poll::Ready(if is_stranger { STRANGER_STEP_BYTES - self.bytes_in_step } else { usize::MAX })
    }

    /// Counts bytes that were read.
    pub(crate) fn on_read(&mut self, count: usize) -> io::Result<()> {
        self.bytes_in_step = self.bytes_in_step.saturating_add(count);
        let Some(mut message) = self.handle.0.message.get().map(Mutex::lock) else { return Ok(()) };
        message.bytes += count;
        let size = message.bytes.max(message.claim.size());
        if message.claim.try_resize(size) { Ok(()) } else { Err(io::Error::other(message.claim.refuse())) }
    }

    /// Notes whether the socket has taken bytes.
    pub(crate) fn on_write(&mut self, is_blocked: bool) {
        self.has_written_in_step |= !is_blocked;
        if std::mem::replace(&mut self.is_write_blocked, is_blocked) && !is_blocked {
            self.handle.0.reader.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use liftbridge_pool::{Pool, Purpose};

    use super::*;

    /// What the throttle says after it has yielded.
    fn open(throttle: &mut ReadThrottle, is_stranger: bool) -> Poll<usize> {
        let context = &mut Context::from_waker(Waker::noop());
        let _ = throttle.poll_open(context, is_stranger);
        throttle.poll_open(context, is_stranger)
    }

    #[test]
    fn little_is_read_of_a_stranger_while_its_login_is_checked() {
        let throttle = &mut ReadThrottle::default();
        let login = throttle.handle.on_call();
        throttle.on_read(1000).unwrap();
        assert_eq!(open(throttle, true), Poll::Ready(24));
        throttle.on_read(24).unwrap();
        assert_eq!(open(throttle, true), Poll::Pending);
        drop(login);
        assert_eq!(open(throttle, true), Poll::Ready(STRANGER_STEP_BYTES));
        assert_eq!(open(throttle, false), Poll::Ready(usize::MAX));
    }

    #[test]
    fn no_more_calls_are_read_of_a_client_that_takes_no_answers() {
        let throttle = &mut ReadThrottle::default();
        throttle.on_write(true);
        throttle.on_read(100 << 20).unwrap();
        assert!(open(throttle, false).is_ready(), "the messages of its calls still arrive");
        throttle.handle.on_calls_read(STEP_CALLS);
        assert!(open(throttle, false).is_pending());
        throttle.on_write(false);
        throttle.on_write(true);
        assert!(open(throttle, false).is_ready(), "a slow client goes on");
    }

    #[test]
    fn a_websocket_holds_its_largest_message() {
        let throttle = &mut ReadThrottle::default();
        let pool = Pool::new(Purpose { label: "test", refusal: "full" }, 100, 0);
        throttle.handle.count_messages(pool.claim(None));
        for bytes in [60, 90, 10] {
            throttle.on_read(bytes).unwrap();
            throttle.handle.on_message();
        }
        assert_eq!(pool.used(), 90);
        assert_eq!(throttle.on_read(101).unwrap_err().to_string(), "full");
    }
}
