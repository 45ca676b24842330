//! What every call passes before its handler: the login, the quota of requests, and its deadline.

use std::pin::Pin;
use std::time::Duration;

use http::header::AUTHORIZATION;
use http::{HeaderMap, HeaderName};
use liftbridge_auth::{Authorized, Limit};
use liftbridge_gate::{Caller, Credentials, GateSession, Need, NeedsRights, Refusal};
use liftbridge_proto::CLIENT_ID;
use tokio::time::Instant;
use tonic::{Code, Extensions, Request, Status};

use super::status;
use crate::metrics;

/// How long the quota of requests may delay a call before it refuses it.
const DELAY_MAX: Duration = Duration::from_secs(1);

/// A name as text would be parsed again for each call.
static CLIENT_ID_HEADER: HeaderName = HeaderName::from_static(CLIENT_ID);

/// The client of a call with these headers. `None` for the calls that need none: health, and the logins themselves.
pub(super) async fn log_in(
    gate_session: &GateSession,
    path: &str,
    headers: &HeaderMap,
) -> Result<Option<Caller>, Refusal> {
    let is_login = matches!(path, "/liftbridge.v1.Auth/Authenticate" | "/liftbridge.v1.Auth/ChangePassword");
    if is_login || path.starts_with("/grpc.health.v1.Health/") {
        return Ok(None);
    }
    let credentials = headers.get(AUTHORIZATION).and_then(|value| Credentials::of_header(value.as_bytes()));
    let client_id = headers.get(&CLIENT_ID_HEADER).and_then(|value| std::str::from_utf8(value.as_bytes()).ok());
    gate_session.caller(credentials.as_ref(), client_id).await.map(Some)
}

/// A call and its client.
pub(super) struct Call<T> {
    pub(super) caller: Caller,
    pub(super) request: Request<T>,
}

impl<T> Call<T> {
    /// The call of a request that [`log_in`] has given a client.
    pub(super) fn of(mut request: Request<T>) -> Result<Self, Status> {
        Ok(Self { caller: take_caller(request.extensions_mut())?, request })
    }

    /// The client and its message.
    pub(super) fn into_parts(self) -> (Caller, T) {
        (self.caller, self.request.into_inner())
    }
}

fn take_caller(extensions: &mut Extensions) -> Result<Caller, Status> {
    extensions.remove().ok_or_else(|| Status::internal("the call has had no login"))
}

/// The client that [`log_in`] has given a request, once the quota of requests lets the request pass.
pub(super) async fn caller_in_turn(
    rpc: &str,
    deadline: Option<Instant>,
    extensions: &mut Extensions,
) -> Result<Caller, Status> {
    let caller = take_caller(extensions)?;
    let timeout = match rpc {
        // A consumer that is over its quota must stay in its group. `SetCursor` counts its requests itself.
        "FetchConsumerGroupAssignments" | "SetCursor" | "WhoAmI" => return Ok(caller),
        // Other users' readers wait for it.
        "EndTransaction" => return Ok(caller),
        // The locks of its messages would end meanwhile.
        "Settle" => return Ok(caller),
        "Publish" | "PublishToSubject" | "PublishBatch" => timeout_of_publish(deadline),
        _ => Some(timeout_of_call(deadline)),
    };
    caller.wait_for_turn(Limit::Requests, 1, timeout).await.map_err(status::refused)?;
    Ok(caller)
}

/// How long a quota may delay a call.
pub(super) fn timeout_of_call(deadline: Option<Instant>) -> Duration {
    deadline.map_or(DELAY_MAX, |end| DELAY_MAX.min(end.saturating_duration_since(Instant::now()) / 2))
}

/// How long a quota may delay a publish. The rest of its time is for storing it, so that its client learns the outcome.
pub(super) fn timeout_of_publish(deadline: Option<Instant>) -> Option<Duration> {
    deadline.map(|end| end.saturating_duration_since(Instant::now()) / 4 * 3)
}

/// Lets a request pass the gate.
pub(super) fn admit<T: NeedsRights>(caller: &Caller, request: T) -> Result<Authorized<T>, Status> {
    caller.admit(request).map_err(status::refused)
}

/// Lets a question pass the gate.
pub(super) fn ask(caller: &Caller, need: Need<'_>) -> Result<Authorized<()>, Status> {
    caller.ask(need).map_err(status::refused)
}

/// Runs a call within its deadline, and records its duration and result.
///
/// At the deadline the call's future is not polled again. This is the same as a client that disconnects, and every call
/// must handle it. Everything that was stored or committed to the metadata log by then stays so, but the client gets no
/// answer.
///
/// The call keeps its answer itself. So this function has no type parameter, and is not compiled again for each RPC.
pub(super) async fn timed(
    rpc: &'static str,
    deadline: Option<Instant>,
    call: Pin<&mut (dyn Future<Output = Result<(), Status>> + Send)>,
) -> Result<(), Status> {
    let started = Instant::now();
    let result = match deadline {
        None => call.await,
        Some(deadline) => tokio::time::timeout_at(deadline, call)
            .await
            .unwrap_or_else(|_| Err(status::because("late", Status::deadline_exceeded("context deadline exceeded")))),
    };
    let code = result.as_ref().map_or_else(Status::code, |_| Code::Ok);
    metrics::request_finished(rpc, code, started.elapsed());
    result
}
