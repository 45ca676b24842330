//! Clients that stay connected: of an event stream, and of a WebSocket.

use axum::body::BodyDataStream;
use futures_util::{SinkExt, StreamExt};
use hyper::HeaderMap;
use liftbridge_tests::server::{Server, within};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{self, Message};

use super::client::Request;
use super::description::check_named;
use super::{list, text};

/// The lines of an event stream up to an empty line.
#[derive(Debug, Default)]
pub(super) struct Event {
    pub(super) name: Option<String>,
    pub(super) data: Option<Value>,
}

pub(super) struct Events {
    pub(super) headers: HeaderMap,
    body: BodyDataStream,
    unread: Vec<u8>,
    /// What a browser would send as `Last-Event-ID`.
    pub(super) last_id: String,
}

impl Events {
    /// Opens an event stream, and waits until it has told its position.
    pub(super) async fn open(request: Request) -> Self {
        let (head, body) = request.header("accept", "text/event-stream").open().await.into_parts();
        assert_eq!(head.status, 200);
        let (headers, body) = (head.headers, body.into_data_stream());
        let mut events = Self { headers, body, unread: Vec::new(), last_id: String::new() };
        while events.last_id.is_empty() {
            let start = events.block().await.expect("an event stream begins with its position");
            assert!(start.data.is_none(), "{start:?} comes before the position");
        }
        events
    }

    /// The next lines, also if they only set the position. `None` = the server has ended the stream.
    pub(super) async fn block(&mut self) -> Option<Event> {
        let end = loop {
            match self.unread.windows(2).position(|pair| pair == b"\n\n") {
                Some(end) => break end,
                None => self.unread.extend(within("an event", self.body.next()).await?.expect("a clean end")),
            }
        };
        let block = String::from_utf8(self.unread.drain(..end + 2).collect()).unwrap();
        let mut event = Event::default();
        for (field, value) in block.lines().filter_map(|line| line.split_once(": ")) {
            match field {
                "id" => value.clone_into(&mut self.last_id),
                "event" => event.name = Some(value.to_owned()),
                "data" => event.data = Some(serde_json::from_str(value).unwrap()),
                _ => {}
            }
        }
        Some(event)
    }

    /// The next event that a page would get: its name and its data.
    pub(super) async fn next(&mut self) -> Option<(String, Value)> {
        loop {
            if let Event { name, data: Some(data) } = self.block().await? {
                return Some((name.unwrap_or_else(|| "message".to_owned()), data));
            }
        }
    }

    /// The next events, which must be messages.
    pub(super) async fn messages(&mut self, count: usize) -> Vec<Value> {
        let mut messages = Vec::new();
        while messages.len() < count {
            let (name, data) = self.next().await.expect("more events");
            assert_eq!(name, "message", "{data}");
            check_named("Message", &data);
            messages.push(data);
        }
        messages
    }
}

pub(super) struct Socket {
    socket: WebSocketStream<TcpStream>,
    /// The position in the newest frame that had one.
    pub(super) next: String,
}

impl Socket {
    /// Makes the upgrade. An error is the status of the refusal.
    pub(super) async fn upgrade(server: &Server, path: &str, headers: &[(&'static str, &str)]) -> Result<Self, u16> {
        let mut request = format!("ws://{}{path}", server.http).into_client_request().unwrap();
        for (name, value) in headers {
            request.headers_mut().insert(*name, value.parse().unwrap());
        }
        let connection = TcpStream::connect(server.http).await.unwrap();
        match within("an upgrade", tokio_tungstenite::client_async(request, connection)).await {
            Ok((socket, _)) => Ok(Self { socket, next: String::new() }),
            Err(tungstenite::Error::Http(answer)) => Err(answer.status().as_u16()),
            Err(error) => panic!("{error}"),
        }
    }

    /// Opens a socket as a page does, and waits until its subscription is active.
    pub(super) async fn open(server: &Server, path: &str) -> Self {
        let mut socket = Self::upgrade(server, path, &[("sec-websocket-protocol", "liftbridge.v1")]).await.unwrap();
        let first = socket.any_frame().await.unwrap();
        assert!(first.get("messages").is_none() && !socket.next.is_empty(), "{first}");
        socket
    }

    pub(super) async fn send(&mut self, frame: Value) {
        self.send_raw(Message::text(frame.to_string())).await;
    }

    pub(super) async fn send_raw(&mut self, message: Message) {
        self.socket.send(message).await.unwrap();
    }

    /// The next frame. An error is the close code.
    pub(super) async fn any_frame(&mut self) -> Result<Value, u16> {
        loop {
            match within("a frame", self.socket.next()).await.expect("a close frame").expect("a clean end") {
                Message::Text(frame) => {
                    let frame: Value = serde_json::from_str(&frame).unwrap();
                    check_named("ServerFrame", &frame);
                    if let Some(next) = frame.get("next") {
                        text(next).clone_into(&mut self.next);
                    }
                    return Ok(frame);
                }
                Message::Close(close) => return Err(close.expect("a close code").code.into()),
                _ => {}
            }
        }
    }

    /// The next frame that has more than a position.
    pub(super) async fn frame(&mut self) -> Result<Value, u16> {
        loop {
            let frame = self.any_frame().await?;
            if frame.as_object().unwrap().keys().any(|name| name != "next") {
                return Ok(frame);
            }
        }
    }

    /// The messages of the next frames, which must have exactly so many.
    pub(super) async fn messages(&mut self, count: usize) -> Vec<Value> {
        let mut messages = Vec::new();
        while messages.len() < count {
            let frame = self.frame().await.unwrap();
            messages.extend_from_slice(list(frame.get("messages").unwrap_or(&frame)));
        }
        assert_eq!(messages.len(), count);
        messages
    }

    /// The frames up to the end, and the close code.
    pub(super) async fn rest(mut self) -> (Vec<Value>, u16) {
        let mut frames = Vec::new();
        loop {
            match self.frame().await {
                Ok(frame) => frames.push(frame),
                Err(code) => return (frames, code),
            }
        }
    }
}
