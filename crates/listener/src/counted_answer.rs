//! Counts the bytes of an answer against its user's memory until the socket has taken them.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http::HeaderMap;
use hyper::body::{Body, Frame, SizeHint};
use liftbridge_pool::{Claim, Full};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// What a call takes besides its messages and headers: its task, its buffers, and its state in the HTTP library.
pub(crate) const CALL_BYTES: usize = 16 * 1024;
/// A whole answer of this size is a part of [`CALL_BYTES`].
const SMALL_BYTES: usize = 1024;
/// The usual size of a piece of a stream.
const PIECE_BYTES: usize = 64 * 1024;

/// A stream that waits this long for room counts as refused, so that the log and a metric name the limit.
const QUIET_WAIT: Duration = Duration::from_secs(5);

/// The memory of a call with these headers.
pub fn call_bytes<B>(request: &http::Request<B>) -> usize {
    const FIELD_BYTES: usize = 128;
    let fields = request.headers().iter().map(|(name, value)| FIELD_BYTES + name.as_str().len() + value.len());
    CALL_BYTES + fields.sum::<usize>() + request.uri().path_and_query().map_or(0, |path| path.as_str().len())
}

/// Lets one piece of a connection's streams go although its user has no room. So a client that reads gets its
/// messages, however many other clients of that user have stopped reading.
#[derive(Clone, Debug)]
pub struct Turn(Arc<Semaphore>);

impl Default for Turn {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(1)))
    }
}

/// What an answer does when its user has no room.
#[derive(Clone, Debug)]
pub enum WhenFull {
    /// It makes its next piece only when there is room. For streams.
    Wait(Turn),
    /// It ends with the trailers that this function makes.
    End(fn(Full) -> HeaderMap),
    /// It is sent all the same.
    Send,
}

/// The room of one piece.
struct ChunkPermit {
    claim: Claim,
    _turn: Option<OwnedSemaphorePermit>,
}

struct Piece {
    bytes: Bytes,
    _room: ChunkPermit,
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The body of an answer. `held` is dropped with it.
pub struct CountedAnswer<B, H> {
    /// `None` once it has ended for lack of room.
    body: Option<B>,
    /// It holds nothing. The claims of the pieces are made from it.
    claim: Claim,
    when_full: WhenFull,
    waiting: Option<BoxFuture<'static, ChunkPermit>>,
    _held: H,
}

impl<B, H> CountedAnswer<B, H> {
    /// Counts the pieces of `body` for the owner of `claim`.
    pub fn new(body: B, claim: Claim, when_full: WhenFull, held: H) -> Self {
        Self { body: Some(body), claim, when_full, waiting: None, _held: held }
    }

    /// `None` if nothing has to be set aside for the next piece.
    fn poll_room(&mut self, context: &mut Context<'_>) -> Poll<Option<ChunkPermit>> {
        let WhenFull::Wait(Turn(turn)) = &self.when_full else { return Poll::Ready(None) };
        if self.waiting.is_none() && self.claim.pool().is_roomy() {
            return Poll::Ready(None);
        }
        let wait = || wait_for_room(self.claim.another(), Arc::clone(turn)).boxed();
        let room = ready!(self.waiting.get_or_insert_with(wait).poll_unpin(context));
        self.waiting = None;
        Poll::Ready(Some(room))
    }
}

async fn wait_for_room(mut claim: Claim, turn: Arc<Semaphore>) -> ChunkPermit {
    let reporter = claim.another();
    let report = async {
        tokio::time::sleep(QUIET_WAIT).await;
        reporter.refuse();
        std::future::pending().await
    };
    let turn = tokio::select! {
        biased;
        turn = turn.acquire_owned() => turn.ok(),
        () = claim.resize(PIECE_BYTES) => None,
        never = report => never,
    };
    ChunkPermit { claim, _turn: turn }
}

impl<B: Body<Data = Bytes> + Unpin, H: Unpin> Body for CountedAnswer<B, H> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let this = self.get_mut();
        let room = ready!(this.poll_room(context));
        let Some(body) = &mut this.body else { return Poll::Ready(None) };
        let bytes = match ready!(Pin::new(body).poll_frame(context)).transpose()?.map(Frame::into_data) {
            Some(Ok(bytes)) if bytes.len() > SMALL_BYTES || matches!(this.when_full, WhenFull::Wait(_)) => bytes,
            other => return Poll::Ready(other.map(|frame| Ok(frame.map_or_else(|it| it, Frame::data)))),
        };
        let mut room = room.unwrap_or_else(|| ChunkPermit { claim: this.claim.another(), _turn: None });
        if let WhenFull::End(trailers) = this.when_full
            && !room.claim.try_resize(bytes.len())
        {
            this.body = None;
            return Poll::Ready(Some(Ok(Frame::trailers(trailers(room.claim.refuse())))));
        }
        room.claim.force(bytes.len());
        Poll::Ready(Some(Ok(Frame::data(Bytes::from_owner(Piece { bytes, _room: room })))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.body.as_ref().map(Body::size_hint).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::task::Waker;

    use liftbridge_pool::{Pool, Purpose};

    use super::*;

    type Answer = CountedAnswer<axum::body::Body, ()>;

    fn pool(pieces: usize) -> Pool {
        Pool::new(Purpose { label: "test", refusal: "full" }, pieces * PIECE_BYTES, 0)
    }

    fn endless(pool: &Pool, when_full: WhenFull) -> Answer {
        let pieces = futures_util::stream::repeat(Ok::<_, Infallible>(Bytes::from(vec![0; PIECE_BYTES])));
        CountedAnswer::new(axum::body::Body::from_stream(pieces), pool.claim(None), when_full, ())
    }

    fn next(answer: &mut Answer) -> Option<Frame<Bytes>> {
        let Poll::Ready(frame) = Pin::new(answer).poll_frame(&mut Context::from_waker(Waker::noop())) else {
            return None;
        };
        frame.map(Result::unwrap)
    }

    #[tokio::test]
    async fn unread_pieces_stop_their_stream_and_not_that_of_a_client_that_reads() {
        let pool = pool(10);
        let mut stalled = endless(&pool, WhenFull::Wait(Turn::default()));
        let mut unread = Vec::from_iter(std::iter::from_fn(|| next(&mut stalled)));
        assert_eq!((unread.len(), pool.used()), (11, 11 * PIECE_BYTES));
        let mut eager = endless(&pool, WhenFull::Wait(Turn::default()));
        assert!((0..100).all(|_| next(&mut eager).is_some()));
        unread.pop();
        assert!(next(&mut stalled).is_some());
        drop((unread, stalled));
        assert_eq!(pool.used(), 0);
    }

    #[test]
    fn a_whole_answer_without_room_becomes_a_refusal() {
        let mut answer = endless(&pool(0), WhenFull::End(|_| HeaderMap::new()));
        assert!(next(&mut answer).unwrap().is_trailers());
        assert!(answer.is_end_stream());
    }
}
