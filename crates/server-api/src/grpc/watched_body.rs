//! A request body that is inspected while it arrives.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use tonic::Status;

/// What a body returns when its reader asks for the next frame.
pub(super) type Polled = Poll<Option<Result<Frame<Bytes>, Status>>>;

/// Inspects the frames of a body.
pub(super) trait Watch {
    /// Whether the body may be asked for its next frame.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<()> {
        Poll::Ready(())
    }

    /// Called with what the body returned for the next frame. Returns what the reader gets. If this returns `Pending`
    /// although the body did not, it must make sure that the reader is woken.
    fn on_polled(&mut self, polled: Polled, context: &mut Context<'_>) -> Polled;
}

/// A body with a [`Watch`] that inspects it.
pub(super) struct WatchedBody<B, W> {
    body: B,
    watch: W,
}

impl<B, W> WatchedBody<B, W> {
    /// A body with this [`Watch`].
    pub(super) fn new(body: B, watch: W) -> Self {
        Self { body, watch }
    }
}

impl<B, W> Body for WatchedBody<B, W>
where
    B: Body<Data = Bytes> + Unpin,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>>,
    W: Watch + Unpin,
{
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Polled {
        let this = self.get_mut();
        ready!(this.watch.poll_ready(context));
        let polled = Pin::new(&mut this.body).poll_frame(context);
        let polled = polled.map(|frame| frame.map(|frame| frame.map_err(|error| Status::from_error(error.into()))));
        this.watch.on_polled(polled, context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
