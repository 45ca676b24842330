//! Counts the bytes of a request body against its user's memory as they arrive, and gives an unfinished request a
//! deadline.
//!
//! A call without room is refused. If many waited, their bytes would fill the window that all calls of a connection
//! share. So only one call of a connection may wait.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use liftbridge_pool::{Claim, ReadDeadline, TooSlow};
use parking_lot::Mutex;
use tokio::time::{Sleep, sleep_until};
use tonic::Status;

use super::field_count::{FIELD_BYTES, Fields};
use super::request_messages::PREFIX_BYTES;
use super::status;
use super::watched_body::{Polled, Watch, WatchedBody};

/// A body that ends with an error when its user has no room for it, or when it is too slow.
pub(super) type CountedBody<B> = WatchedBody<B, Count>;

/// Which of its bytes a call counts for.
#[derive(Clone, Copy, Debug)]
pub(super) enum Keeps {
    /// All of them, and its decoded fields: the request is in memory until it is answered.
    All(Fields),
    /// Those of the message that is arriving. A complete message counts in the admission.
    /// `fields` is `None` if the call has a decoder that bounds them itself.
    Unfinished { may_wait: bool, fields: Option<Fields> },
}

/// The count of the bytes of one body.
pub(super) struct Count {
    claim: Arc<Mutex<Claim>>,
    /// What the call takes without its body.
    call_bytes: usize,
    keeps: Keeps,
    unfinished: Unfinished,
    /// The message that is arriving has at most so many fields so far.
    unfinished_fields: usize,
    timeout: Duration,
    /// Set once the server has had to wait for the rest of the request, or of the present message.
    read_deadline: Option<ReadDeadline>,
    timer: Option<Pin<Box<Sleep>>>,
    /// Has the claim while the call waits for room for its latest frame.
    waiting: Option<BoxFuture<'static, Claim>>,
}

impl Count {
    pub(super) fn new(claim: Arc<Mutex<Claim>>, keeps: Keeps, timeout: Duration) -> Self {
        let call_bytes = claim.lock().size();
        let unfinished = Unfinished::default();
        Self {
            claim,
            call_bytes,
            keeps,
            unfinished,
            unfinished_fields: 0,
            timeout,
            read_deadline: None,
            timer: None,
            waiting: None,
        }
    }

    fn take(&mut self, data: &[u8]) -> Result<(), Status> {
        let (mut claim, at_hand) = (self.claim.lock(), self.unfinished.bytes() + data.len());
        let new_fields = match &mut self.keeps {
            Keeps::All(fields) | Keeps::Unfinished { fields: Some(fields), .. } => fields.count(data),
            Keeps::Unfinished { fields: None, .. } => 0,
        };
        self.unfinished_fields += new_fields;
        let size = match self.keeps {
            Keeps::All(_) => claim.size() + data.len() + new_fields * FIELD_BYTES,
            Keeps::Unfinished { .. } => self.call_bytes + at_hand + self.unfinished_fields * FIELD_BYTES,
        };
        if !claim.try_resize(size) {
            let Keeps::Unfinished { may_wait: true, .. } = self.keeps else {
                return Err(status::refused(claim.refuse().into()));
            };
            let mut taken = claim.another();
            std::mem::swap(&mut *claim, &mut taken);
            self.waiting = Some(Box::pin(async move {
                taken.grow_until_complete(size).await;
                taken
            }));
        }
        self.unfinished.advance(data);
        if self.unfinished.bytes() < at_hand {
            // A message has ended in this frame, so the next one has none of the earlier fields.
            self.unfinished_fields = new_fields.min(self.unfinished.bytes());
        }
        self.read_deadline
            .take_if(|_| matches!(self.keeps, Keeps::Unfinished { .. }) && self.unfinished.bytes() < at_hand);
        self.read_deadline.iter_mut().for_each(|read_deadline| read_deadline.on_bytes(data.len()));
        Ok(())
    }

    fn poll_deadline(&mut self, context: &mut Context<'_>) -> Poll<Status> {
        if let Keeps::Unfinished { .. } = self.keeps {
            // The reader asks for more only when it has no complete message left.
            self.claim.lock().force(self.call_bytes + self.unfinished.bytes());
            if self.unfinished.bytes() == 0 {
                return Poll::Pending;
            }
        }
        let deadline = self.read_deadline.get_or_insert_with(|| ReadDeadline::new(self.timeout)).deadline();
        // The deadline only moves on. So the timer is set again when it rings, and not for each frame.
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        loop {
            ready!(timer.as_mut().poll(context));
            if timer.deadline() >= deadline {
                return Poll::Ready(status::because(
                    "too-slow",
                    Status::deadline_exceeded(TooSlow::of(self.claim.lock().owner()).to_string()),
                ));
            }
            timer.as_mut().reset(deadline);
        }
    }
}

impl Watch for Count {
    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<()> {
        if let Some(waiting) = &mut self.waiting {
            let claim = ready!(waiting.poll_unpin(context));
            *self.claim.lock() = claim;
            // The wait was not the client's fault.
            (self.waiting, self.read_deadline) = (None, None);
        }
        Poll::Ready(())
    }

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

    const REFUSED: Keeps = Keeps::Unfinished { may_wait: false, fields: None };
    const WAITS: Keeps = Keeps::Unfinished { may_wait: true, fields: None };

    fn request(content_type: &str) -> Keeps {
        Keeps::All(Fields::of(&http::Request::post("/").header("content-type", content_type).body(()).unwrap()))
    }

    /// A request whose fields do not count.
    fn all() -> Keeps {
        request(liftbridge_proto::flatbuffers::CONTENT_TYPE)
    }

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
        for (keeps, held) in [(all(), 610), (REFUSED, 10), (WAITS, 10)] {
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
        assert_eq!(end_of(&mut body(&pool, REFUSED, &[&whole[..]; 100])).await, None);
        assert_eq!(end_of(&mut body(&pool, REFUSED, &[&message(996)])).await, Some(Code::Unavailable));
        assert_eq!(end_of(&mut body(&pool, all(), &[])).await, Some(Code::DeadlineExceeded));
    }

    #[tokio::test(start_paused = true)]
    async fn a_small_request_with_more_fields_than_there_is_room_for_is_refused() {
        let fields = [&[0, 0, 0, 0, 20][..], &b"\x0a\0".repeat(10)].concat();
        let end = end_of(&mut body(&pool(1000), request("application/grpc"), &[&fields])).await;
        assert_eq!(end, Some(Code::Unavailable));
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_publishing_call_of_a_connection_waits_for_room() {
        let (pool, whole) = (pool(1000), message(1995));
        let mut overdrawn = pool.claim(None);
        overdrawn.grow_until_complete(5000).await;
        let mut body = body(&pool, WAITS, &[&whole[..1500], &whole[1500..1600]]);
        assert_eq!(end_of(&mut body).await, None, "no deadline runs while it waits");
        drop(overdrawn);
        assert_eq!(end_of(&mut body).await, Some(Code::DeadlineExceeded), "it has read on");
    }
}
