//! Counts the bytes of a request body against its user's memory as they arrive, and gives an unfinished request a
//! deadline. It reads only the length of each message.
//!
//! A call without room is refused. If it waited, its bytes would fill the window that all calls of a connection share.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use liftbridge_pool::{Claim, Pace, TooSlow};
use parking_lot::Mutex;
use tokio::time::{Sleep, sleep_until};
use tonic::Status;

use super::status;
use super::watched_body::{Polled, Watch, WatchedBody};

/// Each message starts with a flag and its length.
const PREFIX_BYTES: usize = 5;

/// A body that ends with an error when its user has no room for it, or when it is too slow.
pub(super) type CountedBody<B> = WatchedBody<B, Count>;

/// Which of its bytes a call counts for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Keeps {
    /// All of them: the request is in memory until it is answered.
    All,
    /// Those of the message that is arriving. A complete message counts in the admission.
    Unfinished,
    /// The most that [`Self::Unfinished`] has ever been, because the decoder keeps its buffer.
    Largest,
}

/// The count of the bytes of one body.
pub(super) struct Count {
    claim: Arc<Mutex<Claim>>,
    /// What the call takes without its body.
    call_bytes: usize,
    keeps: Keeps,
    unfinished: Unfinished,
    timeout: Duration,
    /// Set once the server has had to wait for the rest of the request, or of the present message.
    pace: Option<Pace>,
    timer: Option<Pin<Box<Sleep>>>,
}

impl Count {
    pub(super) fn new(claim: Arc<Mutex<Claim>>, keeps: Keeps, timeout: Duration) -> Self {
        let call_bytes = claim.lock().size();
        Self { claim, call_bytes, keeps, unfinished: Unfinished::default(), timeout, pace: None, timer: None }
    }

    fn take(&mut self, data: &[u8]) -> Result<(), Status> {
        let (mut claim, at_hand) = (self.claim.lock(), self.unfinished.bytes() + data.len());
        let size = match self.keeps {
            Keeps::All => claim.size() + data.len(),
            Keeps::Unfinished => self.call_bytes + at_hand,
            Keeps::Largest => claim.size().max(self.call_bytes + at_hand),
        };
        if !claim.try_resize(size) {
            return Err(status::refused(claim.refuse().into()));
        }
        self.unfinished.advance(data);
        self.pace.take_if(|_| self.keeps != Keeps::All && self.unfinished.bytes() < at_hand);
        self.pace.iter_mut().for_each(|pace| pace.on_bytes(data.len()));
        Ok(())
    }

    fn poll_deadline(&mut self, context: &mut Context<'_>) -> Poll<Status> {
        if self.keeps == Keeps::Unfinished {
            // The decoder asks for more only when it has no complete message left.
            self.claim.lock().force(self.call_bytes + self.unfinished.bytes());
        }
        if self.keeps != Keeps::All && self.unfinished.bytes() == 0 {
            return Poll::Pending;
        }
        let deadline = self.pace.get_or_insert_with(|| Pace::new(self.timeout)).deadline();
        // The deadline only moves on. So the timer is set again when it rings, and not for each frame.
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        loop {
            ready!(timer.as_mut().poll(context));
            if timer.deadline() >= deadline {
                return Poll::Ready(Status::deadline_exceeded(TooSlow::of(self.claim.lock().owner()).to_string()));
            }
            timer.as_mut().reset(deadline);
        }
    }
}

impl Watch for Count {
    fn on_polled(&mut self, polled: Polled, context: &mut Context<'_>) -> Polled {
        match &polled {
            Poll::Pending => return self.poll_deadline(context).map(|status| Some(Err(status))),
            Poll::Ready(Some(Ok(frame))) => frame.data_ref().map_or(Ok(()), |data| self.take(data))?,
            Poll::Ready(_) => {}
        }
        polled
    }
}

/// A message that has arrived only in part.
#[derive(Debug, Default)]
struct Unfinished {
    prefix: [u8; PREFIX_BYTES],
    /// How many bytes have arrived, prefix included.
    bytes: usize,
}

impl Unfinished {
    /// How many bytes have arrived; 0 between two messages.
    fn bytes(&self) -> usize {
        self.bytes
    }

    /// Counts new data. It can be the rest of this message, further messages, or the start of another one.
    fn advance(&mut self, mut data: &[u8]) {
        while !data.is_empty() {
            let of_prefix = data.len().min(PREFIX_BYTES.saturating_sub(self.bytes));
            if let (Some(target), Some(source)) =
                (self.prefix.get_mut(self.bytes..self.bytes + of_prefix), data.get(..of_prefix))
            {
                target.copy_from_slice(source);
            }
            let taken = match self.bytes + of_prefix < PREFIX_BYTES {
                true => of_prefix,
                false => data.len().min(self.whole_bytes().saturating_sub(self.bytes)),
            };
            self.bytes += taken;
            data = data.get(taken..).unwrap_or_default();
            if self.bytes >= PREFIX_BYTES && self.bytes == self.whole_bytes() {
                self.bytes = 0;
            }
        }
    }

    /// The length of the message with its prefix. Valid once the prefix has arrived.
    fn whole_bytes(&self) -> usize {
        let [_flag, length @ ..] = self.prefix;
        usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX).saturating_add(PREFIX_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::pin::pin;

    use futures_util::{StreamExt as _, stream};
    use hyper::body::Body as _;
    use liftbridge_pool::{Pool, Purpose};
    use tonic::Code;

    use super::*;

    fn message(bytes: u32) -> Vec<u8> {
        let mut message = vec![0];
        message.extend(bytes.to_be_bytes());
        message.resize(PREFIX_BYTES + bytes as usize, b'x');
        message
    }

    #[test]
    fn the_bytes_of_an_unfinished_message_do_not_depend_on_where_frames_are_cut() {
        let whole = [message(0), message(3), message(300), message(0), message(7)].concat();
        let ends = [5, 13, 318, 323, 335];
        for size in 1..whole.len() {
            let mut unfinished = Unfinished::default();
            let mut end = 0;
            for frame in whole.chunks(size) {
                unfinished.advance(frame);
                end += frame.len();
                let begun = ends.iter().rev().find(|finished| **finished <= end).copied().unwrap_or(0);
                assert_eq!(unfinished.bytes(), end - begun, "frames of {size}, at {end}");
            }
        }
    }

    const TIMEOUT: Duration = Duration::from_secs(60);

    /// A body with these frames, which then stalls.
    fn body(pool: &Pool, keeps: Keeps, frames: &[&[u8]]) -> CountedBody<axum::body::Body> {
        let frames = Vec::from_iter(frames.iter().map(|frame| Ok::<_, Infallible>(frame.to_vec())));
        let count = Count::new(Arc::new(Mutex::new(pool.claim(None))), keeps, TIMEOUT);
        CountedBody::new(axum::body::Body::from_stream(stream::iter(frames).chain(stream::pending())), count)
    }

    /// The status with which a body ends within an hour.
    async fn end_of(body: &mut CountedBody<axum::body::Body>) -> Option<Code> {
        let frames = stream::poll_fn(|context| Pin::new(&mut *body).poll_frame(context));
        let errors = frames.filter_map(|frame| std::future::ready(frame.err()));
        Some(tokio::time::timeout(Duration::from_hours(1), pin!(errors).next()).await.ok()??.code())
    }

    fn pool(bytes: usize) -> Pool {
        Pool::new(Purpose { label: "test", refusal: "full" }, bytes, 0)
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_holds_what_has_arrived_and_never_what_was_announced() {
        let (pool, whole, huge) = (pool(1000), message(295), message(1 << 20));
        for (keeps, held) in [(Keeps::All, 610), (Keeps::Unfinished, 10), (Keeps::Largest, 300)] {
            let mut body = body(&pool, keeps, &[&whole, &whole, &huge[..10]]);
            let began = tokio::time::Instant::now();
            assert_eq!(end_of(&mut body).await, Some(Code::DeadlineExceeded));
            assert_eq!((pool.used(), began.elapsed()), (held, TIMEOUT));
        }
        assert_eq!(pool.used(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_publishing_call_may_be_idle_and_send_any_number_of_messages_that_fit() {
        let (pool, whole) = (pool(1000), message(995));
        assert_eq!(end_of(&mut body(&pool, Keeps::Largest, &[&whole[..]; 100])).await, None);
        assert_eq!(end_of(&mut body(&pool, Keeps::Largest, &[&message(996)])).await, Some(Code::Unavailable));
        assert_eq!(end_of(&mut body(&pool, Keeps::All, &[])).await, Some(Code::DeadlineExceeded));
    }
}
