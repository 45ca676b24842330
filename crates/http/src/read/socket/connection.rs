//! Sends and receives the frames of a WebSocket, each within a time, and closes it with a code.
//!
//! A page connects again after every code except 1000 and 44xx.

use std::error::Error as _;
use std::io;
use std::pin::pin;
use std::time::Duration;

use axum::extract::ws::{CloseFrame, Message, Utf8Bytes, WebSocket};
use bytes::Bytes;
use futures_util::{FutureExt as _, SinkExt as _};
use liftbridge_listener::{Backlog, FAREWELL_TIME_MAX, ThrottleHandle};
use liftbridge_pool::{Claim, Full};
use serde::Serialize;
use serde_json::value::RawValue;
use tokio::time::{Instant, timeout};

use crate::refusal::{Code, Refusal, Stored};

/// How long a page may take nothing.
const SEND_TIME_MAX: Duration = Duration::from_secs(60);
/// How long a page may take for its answer once a ping has arrived.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// The most bytes of the reason in a close frame.
const REASON_BYTES_MAX: usize = 123;

const NORMAL: u16 = 1000;
const GOING_AWAY: u16 = 1001;
const UNSUPPORTED_DATA: u16 = 1003;
const TRY_AGAIN_LATER: u16 = 1013;
const INVALID: u16 = 4400;
const FORBIDDEN: u16 = 4403;
const NOT_FOUND: u16 = 4404;
const DELETED: u16 = 4410;
const TOO_SLOW: u16 = 4508;

/// Why a WebSocket ends.
#[derive(Debug)]
pub(super) struct Close {
    code: u16,
    /// What the page is told before. `None` if it would not hear that.
    refusal: Option<Refusal>,
}

impl Close {
    pub(super) fn stopping() -> Self {
        Self { code: GOING_AWAY, refusal: Some(Refusal::stopping()) }
    }

    pub(super) fn refused(refusal: Refusal) -> Self {
        let code = match refusal.code {
            Code::Unavailable => TRY_AGAIN_LATER,
            Code::Unauthorized | Code::Forbidden => FORBIDDEN,
            Code::NotFound => NOT_FOUND,
            _ => INVALID,
        };
        Self { code, refusal: Some(refusal) }
    }

    /// The end of a read that had begun.
    pub(super) fn interrupted(refusal: Refusal) -> Self {
        if refusal.code == Code::NotFound {
            Self { code: DELETED, refusal: Some(refusal) }
        } else {
            Self::refused(refusal)
        }
    }

    /// Whether the page still takes frames.
    pub(super) fn is_heard(&self) -> bool {
        self.refusal.is_some()
    }

    const fn unheard(code: u16) -> Self {
        Self { code, refusal: None }
    }
}

/// The frame for a refusal. With an id it is about that publish, otherwise about the subscription.
pub(super) fn error_frame(id: Option<&RawValue>, refusal: &Refusal) -> Vec<u8> {
    #[derive(Serialize)]
    #[serde(rename_all = "snake_case")]
    enum Frame<'a> {
        Error {
            #[serde(skip_serializing_if = "Option::is_none")]
            id: Option<&'a RawValue>,
            code: Code,
            message: &'a str,
            #[serde(skip_serializing_if = "Option::is_none")]
            stored: Option<Stored>,
        },
    }
    let stored = id.map(|_| refusal.details.stored.unwrap_or(Stored::No));
    serde_json::to_vec(&Frame::Error { id, code: refusal.code, message: &refusal.error, stored }).unwrap_or_default()
}

/// The refusal with which the throttle has ended the reading, if that is the cause of an error.
fn lack_of_room(error: &axum::Error) -> Option<Full> {
    let mut causes = std::iter::successors(error.source(), |cause| (*cause).source());
    causes.find_map(|cause| cause.downcast_ref::<io::Error>()?.get_ref()?.downcast_ref().copied())
}

/// One open WebSocket.
pub(super) struct SocketConnection {
    socket: WebSocket,
    throttle: ThrottleHandle,
    /// Whether the page has shown since the last ping that it is there.
    is_alive: bool,
    backlog: Backlog,
    /// When the first unanswered ping arrives at the latest. It travels behind all earlier frames.
    ping_arrival: Instant,
}

impl SocketConnection {
    pub(super) fn new(socket: WebSocket, throttle: ThrottleHandle) -> Self {
        Self { socket, throttle, is_alive: true, backlog: Backlog::default(), ping_arrival: Instant::now() }
    }

    /// Counts the frames of the page in this claim while they arrive.
    pub(super) fn count_frames(&mut self, claim: Claim) {
        self.throttle.count_messages(claim);
    }

    /// The next frame. Cancel safe.
    pub(super) async fn receive(&mut self) -> Result<Message, Close> {
        let received = self.socket.recv().await;
        self.is_alive = true;
        match received {
            None | Some(Ok(Message::Close(_))) => Err(Close::unheard(NORMAL)),
            Some(Ok(Message::Binary(_))) => {
                let refusal =
                    Refusal::new(Code::UnsupportedFormat, "send JSON as text; for other formats there is POST");
                Err(Close { code: UNSUPPORTED_DATA, refusal: Some(refusal) })
            }
            Some(Ok(frame @ Message::Text(_))) => {
                self.throttle.on_message();
                Ok(frame)
            }
            Some(Ok(frame)) => Ok(frame),
            Some(Err(error)) if let Some(full) = lack_of_room(&error) => Err(Close::refused(full.into())),
            Some(Err(error)) => {
                Err(Close::refused(Refusal::new(Code::BadBody, format!("a frame is invalid or too large: {error}"))))
            }
        }
    }

    /// Sends each JSON as a frame. Waits while the page takes nothing.
    pub(super) async fn send(&mut self, frames: Vec<Vec<u8>>) -> Result<(), Close> {
        self.backlog.add(frames.iter().map(Vec::len).sum());
        self.send_frames(frames.into_iter().filter_map(|json| Utf8Bytes::try_from(json).ok()).map(Message::Text)).await
    }

    /// Pings the page. If `expects_answer` and the page has not answered an earlier ping in time, the socket ends.
    pub(super) async fn ping(&mut self, expects_answer: bool) -> Result<(), Close> {
        if std::mem::take(&mut self.is_alive) {
            self.ping_arrival = self.backlog.delivered();
        } else if expects_answer && self.ping_arrival.elapsed() >= ANSWER_TIME_MAX {
            return Err(Close::unheard(TOO_SLOW));
        }
        self.send_frames([Message::Ping(Bytes::new())].into_iter()).await
    }

    pub(super) async fn close(mut self, Close { code, refusal }: Close) {
        let reason =
            refusal.as_ref().map_or("", |it| &it.error[..it.error.floor_char_boundary(REASON_BYTES_MAX)]).into();
        let closing = async {
            self.send(refusal.iter().map(|refusal| error_frame(None, refusal)).collect()).await.ok();
            self.socket.send(Message::Close(Some(CloseFrame { code, reason }))).await.ok();
            // The page answers with its own close frame. Closing the connection before that could lose ours.
            while let Some(Ok(_)) = self.socket.recv().await {}
        };
        timeout(2 * FAREWELL_TIME_MAX, closing).await.ok();
    }

    async fn send_frames(&mut self, frames: impl Iterator<Item = Message>) -> Result<(), Close> {
        let mut sending = pin!(async {
            for frame in frames {
                self.socket.feed(frame).await?;
            }
            self.socket.flush().await
        });
        let sent = match sending.as_mut().now_or_never() {
            Some(sent) => sent,
            None => {
                let sent = timeout(SEND_TIME_MAX, sending).await.map_err(|_| Close::unheard(TOO_SLOW))?;
                // The page has made room. A ping may still wait behind all that it has to read.
                self.is_alive = true;
                sent
            }
        };
        sent.map_err(|_| Close::unheard(NORMAL))
    }
}
