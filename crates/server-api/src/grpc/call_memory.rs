//! The memory of one call, from its headers to the end of its answer.

use std::sync::Arc;

use http::{HeaderMap, Request, Response};
use liftbridge_gate::{Caller, GateSession, Refusal};
use liftbridge_listener::{CountedAnswer, Turn, WhenFull, call_bytes};
use liftbridge_pool::{Claim, Full};
use parking_lot::Mutex;
use tonic::body::Body;

use super::field_count::Fields;
use super::links::COPY_PATH;
use super::publishing_route::{APPEND_PATH, PUBLISH_ASYNC_PATH};
use super::queues::WORK_PATH;
use super::read::READ_PATH;
use super::request_body::{Count, CountedBody, Keeps};
use super::status;

/// How the messages of a call come and go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    /// A request that ends soon, and its answer.
    Short,
    /// Messages arrive for as long as the client wants.
    Publishing,
    /// Messages leave for as long as the client wants. Once it runs, it counts in the limit of subscriptions.
    Subscription,
    /// Both: a member of a queue, or the link of another cluster.
    Working,
}

impl Shape {
    fn of(path: &str) -> Self {
        match path {
            PUBLISH_ASYNC_PATH | APPEND_PATH => Self::Publishing,
            "/proto.API/Subscribe" | READ_PATH => Self::Subscription,
            WORK_PATH | COPY_PATH => Self::Working,
            _ => Self::Short,
        }
    }
}

/// What the calls of one connection share.
#[derive(Debug)]
pub(super) struct ConnectionMemory {
    gate_session: GateSession,
    turn: Turn,
    /// Each publishing call has a clone.
    publishers: Arc<()>,
}

/// The memory of one call.
pub(super) struct CallMemory {
    claim: Arc<Mutex<Claim>>,
    shape: Shape,
    when_full: WhenFull,
    _publisher: Option<Arc<()>>,
}

impl ConnectionMemory {
    pub(super) fn new(gate_session: GateSession) -> Self {
        Self { gate_session, turn: Turn::default(), publishers: Arc::default() }
    }

    /// Takes the memory for a call, and makes its body count too.
    pub(super) fn begin<B>(&self, request: Request<B>) -> Result<(CallMemory, Request<CountedBody<B>>), Refusal> {
        let mut claim = self.gate_session.claim();
        let shape = Shape::of(request.uri().path());
        if !claim.try_resize(call_bytes(&request)) {
            return Err(claim.refuse().into());
        }
        let keeps = match shape {
            Shape::Short | Shape::Subscription => Keeps::All(Fields::of(&request)),
            Shape::Working => Keeps::Unfinished { may_wait: false, fields: Some(Fields::of(&request)) },
            // The Go client has one such call, and does not recover from its end.
            Shape::Publishing => Keeps::Unfinished { may_wait: Arc::strong_count(&self.publishers) == 1, fields: None },
        };
        let when_full = match shape {
            Shape::Short => WhenFull::End(trailers),
            // With a turn of its own, its acks never wait for a subscription that is not read.
            Shape::Publishing | Shape::Working => WhenFull::Wait(Turn::default()),
            Shape::Subscription => WhenFull::Wait(self.turn.clone()),
        };
        let memory = CallMemory {
            claim: Arc::new(Mutex::new(claim)),
            shape,
            when_full,
            _publisher: (shape == Shape::Publishing).then(|| Arc::clone(&self.publishers)),
        };
        let count = Count::new(Arc::clone(&memory.claim), keeps, self.gate_session.request_time());
        Ok((memory, request.map(|body| CountedBody::new(body, count))))
    }
}

impl CallMemory {
    /// Counts the call for its client, now that it has logged in.
    pub(super) fn hand_over(&self, gate_session: &GateSession, caller: &Caller) -> Result<(), Refusal> {
        gate_session.hand_over(&mut self.claim.lock(), caller)
    }

    /// Makes the answer count.
    pub(super) fn answer(self, gate_session: &GateSession, response: Response<Body>) -> Response<Body> {
        let claim = match self.shape {
            Shape::Short | Shape::Publishing => self.claim.lock().another(),
            Shape::Subscription | Shape::Working => gate_session.claim_for_deliveries(),
        };
        let when_full = self.when_full.clone();
        let held = (self.shape != Shape::Subscription).then_some(self);
        response.map(|body| Body::new(CountedAnswer::new(body, claim, when_full, held)))
    }
}

fn trailers(full: Full) -> HeaderMap {
    let mut trailers = HeaderMap::new();
    // The text is a constant that every header can carry.
    let _ = status::refused(full.into()).add_header(&mut trailers);
    trailers
}
