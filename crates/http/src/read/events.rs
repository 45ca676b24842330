//! Server-Sent Events. The id of each event is the position after it, so a browser resumes exactly.
//!
//! A browser stops for good at any status but 200. So a read that can succeed later gets a 200 and waits.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::body::Body;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt as _, stream};
use liftbridge_broker::StartPosition;
use liftbridge_listener::Counted;
use tokio::time::{sleep, timeout};

use super::reader::Reader;
use super::request::{ReadRequest, Start};
use crate::context::Api;
use crate::metric_names::count_reader;
use crate::refusal::{Code, Refusal};

/// How many milliseconds a browser waits before it connects again.
const RETRY: &[u8] = b"retry: 2000\n";
/// After this time without a message the position is sent again. That keeps proxies from closing the connection.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);
/// How long after a failed start it is tried again.
const OPENING_PAUSE: Duration = Duration::from_secs(1);
/// Events are sent in pieces of about this size.
const PIECE_BYTES_TARGET: usize = 64 * 1024;

pub(super) async fn events(api: Arc<Api>, mut request: ReadRequest) -> Result<Response, Refusal> {
    let asked_at = StartPosition::Timestamp(SystemTime::now().into());
    let reader = match Reader::open(&api, &request).await {
        Ok(reader) => Some(reader),
        // A browser never reopens an event stream that was refused.
        Err(_) if request.requester.gate_session()?.is_refused() => return Ok(come_again()),
        Err(refusal) if refusal.code == Code::Unavailable => {
            // The page must not miss what is published until the read begins.
            if matches!(request.start, Start::At(StartPosition::NewOnly | StartPosition::Latest)) {
                request.start = Start::At(asked_at);
            }
            None
        }
        // The stream was deleted. This status stops a browser without an error.
        Err(refusal) if refusal.code == Code::NotFound && matches!(request.start, Start::After(_)) => {
            return Ok(StatusCode::NO_CONTENT.into_response());
        }
        Err(refusal) => return Err(refusal),
    };
    let first = [RETRY, &reader.as_ref().map_or_else(|| b"\n".to_vec(), position)].concat();
    let stopping = api.lifetime.stopping.clone().cancelled_owned();
    let events = Box::new(Events { api, request, reader, is_over: false, _counted: count_reader("events") });
    let rest = stream::unfold(events, async |mut events| Some((events.next_piece().await?, events)));
    let pieces = stream::iter([first]).chain(rest.take_until(stopping));
    Ok(answer(Body::from_stream(pieces.map(Ok::<_, Infallible>))))
}

/// An event stream that ends at once, so that the browser connects again.
fn come_again() -> Response {
    answer([RETRY, b"\n"].concat().into())
}

fn answer(body: Body) -> Response {
    // Without the second header, nginx holds events back.
    ([("content-type", "text/event-stream"), ("x-accel-buffering", "no")], body).into_response()
}

struct Events {
    api: Arc<Api>,
    request: ReadRequest,
    /// `None` while the server is starting, or a partition has no leader.
    reader: Option<Reader>,
    is_over: bool,
    _counted: Counted,
}

impl Events {
    /// The next lines. `None` ends the answer: the browser connects again, and gets the reason as a status.
    async fn next_piece(&mut self) -> Option<Vec<u8>> {
        if self.is_over {
            return None;
        }
        let Some(reader) = &mut self.reader else { return Box::pin(self.open()).await };
        match timeout(HEARTBEAT_INTERVAL, reader.wait()).await {
            Ok(Ok(())) => Some(events_at_hand(reader)),
            Err(_) => Some(position(reader)),
            Ok(Err(refusal)) => {
                self.is_over = true;
                (refusal.code == Code::NotFound).then(|| b"event: end\ndata: {\"reason\":\"deleted\"}\n\n".to_vec())
            }
        }
    }

    async fn open(&mut self) -> Option<Vec<u8>> {
        sleep(OPENING_PAUSE).await;
        match Reader::open(&self.api, &self.request).await {
            Ok(reader) => Some(position(self.reader.insert(reader))),
            // The browser's next connection may reach a server that can read.
            Err(_) if self.api.outages.is_ongoing() => None,
            Err(refusal) => (refusal.code == Code::Unavailable).then(|| b":\n\n".to_vec()),
        }
    }
}

/// Sets the browser's position without an event.
fn position(reader: &Reader) -> Vec<u8> {
    let mut lines = Vec::new();
    end_event(reader, &mut lines);
    lines
}

fn events_at_hand(reader: &mut Reader) -> Vec<u8> {
    let mut lines = Vec::new();
    while let Some(is_gap) = reader.is_gap_next().filter(|_| lines.len() < PIECE_BYTES_TARGET) {
        lines.extend_from_slice(if is_gap { b"event: gap\ndata: " } else { b"data: " });
        reader.take(&mut lines);
        lines.push(b'\n');
        end_event(reader, &mut lines);
    }
    lines
}

/// The id comes last, so that a client which takes it at once has the data, too.
fn end_event(reader: &Reader, lines: &mut Vec<u8>) {
    lines.extend_from_slice(b"id: ");
    reader.position().write(lines);
    lines.extend_from_slice(b"\n\n");
}
