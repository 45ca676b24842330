//! A request counts as running, and against its user's memory, until the client has received all of the answer.

use axum::body::{Body, HttpBody as _};
use axum::http::{Method, Request};
use axum::response::{IntoResponse as _, Response};
use liftbridge_gate::GateSession;
use liftbridge_listener::{CountedAnswer, Turn, WhenFull, call_bytes};
use liftbridge_pool::Claim;
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::refusal::Refusal;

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

/// A request that has its memory.
#[derive(Debug)]
pub(super) struct UnderWay {
    gate_session: GateSession,
    claim: Claim,
    turn: Turn,
    /// Whether the request changes nothing, so that its answer can be replaced by a refusal.
    is_read: bool,
    request: TaskTrackerToken,
}

impl UnderWay {
    pub(super) fn begin<B>(
        head: &Request<B>,
        gate_session: &GateSession,
        turn: &Turn,
        request: TaskTrackerToken,
    ) -> Result<Self, Refusal> {
        let mut claim = gate_session.claim();
        if !claim.try_resize(call_bytes(head)) {
            return Err(claim.refuse().into());
        }
        Ok(Self {
            gate_session: gate_session.clone(),
            claim,
            turn: turn.clone(),
            is_read: head.method() == Method::GET,
            request,
        })
    }

    /// Makes the answer count. The client has logged in by now, so the answer is its user's.
    pub(super) fn answer(self, answer: Response) -> Response {
        let Self { gate_session, claim, turn, is_read, request } = self;
        let size = answer.size_hint().exact();
        let mut pieces = if size.is_some() { gate_session.claim() } else { gate_session.claim_for_deliveries() };
        // A stream counts in the limit of subscriptions.
        let (when_full, claim) =
            if size.is_some() { (WhenFull::Send, Some(claim)) } else { (WhenFull::Wait(turn), None) };
        if is_read && size.is_some_and(|size| !pieces.try_resize(size.try_into().unwrap_or(usize::MAX))) {
            return Refusal::from(pieces.refuse()).into_response();
        }
        answer.map(|body| Body::new(CountedAnswer::new(body, pieces.another(), when_full, (claim, request))))
    }
}
