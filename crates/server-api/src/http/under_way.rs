//! The body of an answer. Its request counts as running until the client has received all of the answer.

use std::pin::Pin;
use std::task::{Context, Poll};

use axum::body::Body;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use tokio_util::task::task_tracker::TaskTrackerToken;

/// Keeps the connection of a request counted. A WebSocket holds it, because it outlives its request.
#[derive(Clone, Debug)]
pub(super) struct ConnectionInUse {
    _request: TaskTrackerToken,
}

impl ConnectionInUse {
    pub(super) fn new(request: TaskTrackerToken) -> Self {
        Self { _request: request }
    }
}

/// The body of an answer whose request is still counted.
#[derive(Debug)]
pub(super) struct UnderWay {
    body: Body,
    _request: TaskTrackerToken,
}

impl UnderWay {
    /// The body of the answer to `request`.
    pub(super) fn new(body: Body, request: TaskTrackerToken) -> Self {
        Self { body, _request: request }
    }
}

impl hyper::body::Body for UnderWay {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.get_mut().body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
