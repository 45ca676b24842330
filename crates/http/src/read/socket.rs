//! A WebSocket: the server sends the stream's messages, and the page can publish to the stream.
//!
//! A page cannot see why an upgrade has failed. So every refusal comes after the upgrade, as a frame and a close code.

mod connection;
mod publishes;

use std::sync::Arc;
use std::time::Duration;

use axum::extract::FromRequestParts as _;
use axum::extract::ws::{Message, WebSocketUpgrade};
use axum::http::request::Parts;
use axum::response::Response;
use futures_util::FutureExt as _;
use liftbridge_listener::ThrottleHandle;
use serde::Deserialize;
use serde_json::value::RawValue;
use tokio::time::{Instant, MissedTickBehavior, interval_at};

use super::reader::Reader;
use super::request::ReadRequest;
use crate::context::Api;
use crate::metric_names::count_reader;
use crate::outage;
use crate::refusal::{Code, Refusal};
use crate::under_way::ConnectionInUse;
use connection::{Close, SocketConnection};
use publishes::Publishes;

const SUBPROTOCOL: &str = "liftbridge.v1";
/// The library's default would take 128 KiB for each socket at once.
const READ_BUFFER_BYTES: usize = 4096;
/// What a frame may have besides the message, which base64 makes larger.
const FRAME_SLACK_BYTES: usize = 4096;
/// A frame of messages is full at these limits.
const FRAME_MESSAGES_MAX: u64 = 100;
const FRAME_BYTES_TARGET: usize = 64 * 1024;
/// How many frames that have arrived are read before anything else is done.
const FRAMES_IN_A_ROW_MAX: usize = 256;
/// How often the server pings. A page has as long to answer.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(20);

/// A frame from the page.
#[derive(Deserialize)]
#[serde(rename_all = "snake_case")]
enum Frame<'a> {
    Publish(#[serde(borrow)] &'a RawValue),
    Credit(u64),
}

pub(super) async fn upgrade(
    api: Arc<Api>,
    mut head: Parts,
    request: Result<ReadRequest, Refusal>,
) -> Result<Response, Refusal> {
    let upgrade = WebSocketUpgrade::from_request_parts(&mut head, &()).await;
    let upgrade = upgrade.map_err(|rejection| Refusal::bad_parameter(rejection.body_text()))?;
    let frame_bytes_max = api.message_bytes_max / 2 * 3 + FRAME_SLACK_BYTES;
    let in_use = head.extensions.remove::<ConnectionInUse>();
    let throttle = head.extensions.remove::<ThrottleHandle>().unwrap_or_default();
    let upgrade =
        upgrade.protocols([SUBPROTOCOL]).read_buffer_size(READ_BUFFER_BYTES).write_buffer_size(FRAME_BYTES_TARGET);
    Ok(upgrade.max_message_size(frame_bytes_max).max_frame_size(frame_bytes_max).on_upgrade(async move |socket| {
        let _held = (in_use, count_reader("websocket"));
        api.lifetime.cut.run_until_cancelled(serve(&api, SocketConnection::new(socket, throttle), request)).await;
    }))
}

async fn serve(api: &Api, mut connection: SocketConnection, request: Result<ReadRequest, Refusal>) {
    let opening = async {
        let request = request?;
        let reader = Reader::open(api, &request).await?;
        connection.count_frames(request.requester.gate_session()?.claim());
        Ok::<_, Refusal>((reader, request))
    };
    let close = match opening.await {
        Ok((reader, request)) => {
            let publishes = Publishes::new(api, Arc::clone(reader.source()), request.partition);
            Session { api, connection: &mut connection, reader, publishes, credit: request.credit, is_quiet: true }
                .run()
                .await
        }
        Err(refusal) => Close::refused(refusal),
    };
    connection.close(close).await;
}

struct Session<'a> {
    api: &'a Api,
    connection: &'a mut SocketConnection,
    reader: Reader,
    publishes: Publishes<'a>,
    /// How many more messages the page has asked for; `None` = it takes all.
    credit: Option<u64>,
    /// Whether no message was sent since the last heartbeat.
    is_quiet: bool,
}

impl Session<'_> {
    async fn run(mut self) -> Close {
        let Err(close) = self.exchange().await;
        // The page learns the outcome of what the server has accepted.
        while close.is_heard() && self.publishes.has_unanswered() {
            let answers = self.api.outages.unless_cut_off(self.publishes.answers());
            let answers = match self.api.lifetime.giving_up.run_until_cancelled(answers).await {
                Some(Some(answers)) => answers,
                Some(None) => self.publishes.give_up(outage::REASON),
                None => self.publishes.give_up("the server has stopped"),
            };
            if self.connection.send(answers).await.is_err() {
                break;
            }
        }
        close
    }

    async fn exchange(&mut self) -> Result<std::convert::Infallible, Close> {
        self.send_position().await?;
        let mut heartbeat = interval_at(Instant::now() + HEARTBEAT_INTERVAL, HEARTBEAT_INTERVAL);
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let is_listening = self.publishes.has_room();
            let must_leave = self.reader.until_it_must_leave();
            tokio::select! {
                () = self.api.lifetime.stopping.cancelled() => return Err(Close::stopping()),
                // A page with credit learns this from its reader, after the messages that are here.
                refusal = must_leave, if self.credit == Some(0) => return Err(Close::refused(refusal)),
                answers = self.publishes.answers() => self.connection.send(answers).await?,
                frame = self.connection.receive(), if is_listening => self.on_frames(frame)?,
                read = self.reader.wait(), if self.credit != Some(0) => {
                    read.map_err(Close::interrupted)?;
                    self.send_items().await?;
                }
                _ = heartbeat.tick() => {
                    // While the server reads nothing, it misses the page's answer.
                    self.connection.ping(is_listening).await?;
                    if std::mem::replace(&mut self.is_quiet, true) {
                        self.send_position().await?;
                    }
                }
            }
        }
    }

    /// Handles a frame, and those that have arrived with it.
    fn on_frames(&mut self, first: Result<Message, Close>) -> Result<(), Close> {
        let source = self.reader.source();
        source.caller.check_exists(&source.stream).map_err(Close::interrupted)?;
        self.publishes.follow_key_hash();
        let mut handled = self.on_frame(first);
        for _ in 1..FRAMES_IN_A_ROW_MAX {
            let next = (handled.is_ok() && self.publishes.has_room()).then(|| self.connection.receive().now_or_never());
            let Some(frame) = next.flatten() else { break };
            handled = self.on_frame(frame);
        }
        self.publishes.hand_over();
        handled
    }

    fn on_frame(&mut self, frame: Result<Message, Close>) -> Result<(), Close> {
        let Message::Text(text) = frame? else { return Ok(()) };
        let invalid = |error: &str| Close::refused(Refusal::new(Code::BadBody, error));
        match serde_json::from_str(&text).map_err(|_| invalid(r#"a frame must be {"publish":{…}} or {"credit":N}"#))?
        {
            Frame::Publish(message) => self.publishes.add(message),
            Frame::Credit(more) => {
                let credit = self.credit.as_mut().ok_or_else(|| invalid("credit needs `credit=` in the URL"))?;
                *credit = credit.saturating_add(more);
            }
        }
        Ok(())
    }

    async fn send_items(&mut self) -> Result<(), Close> {
        if self.reader.is_gap_next() == Some(true) {
            let mut json = br#"{"gap":"#.to_vec();
            self.reader.take(&mut json);
            json.push(b'}');
            return self.connection.send(vec![json]).await;
        }
        let (mut json, mut count) = (br#"{"messages":["#.to_vec(), 0);
        let count_max = self.credit.map_or(FRAME_MESSAGES_MAX, |credit| credit.min(FRAME_MESSAGES_MAX));
        while count < count_max && json.len() < FRAME_BYTES_TARGET && self.reader.is_gap_next() == Some(false) {
            json.extend((count > 0).then_some(b','));
            self.reader.take(&mut json);
            count += 1;
        }
        (self.credit, self.is_quiet) = (self.credit.map(|credit| credit - count), false);
        json.extend_from_slice(b"],");
        self.send_with_position(json).await
    }

    /// A page cannot see pings. This frame shows it that the connection is alive.
    async fn send_position(&mut self) -> Result<(), Close> {
        self.send_with_position(b"{".to_vec()).await
    }

    async fn send_with_position(&mut self, mut json: Vec<u8>) -> Result<(), Close> {
        json.extend_from_slice(br#""next":""#);
        self.reader.position().write(&mut json);
        json.extend_from_slice(br#""}"#);
        self.connection.send(vec![json]).await
    }
}
