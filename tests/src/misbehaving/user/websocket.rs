//! The well-behaved user at a WebSocket.

use bytes::Bytes;
use futures_util::{SinkExt as _, StreamExt as _};
use serde_json::Value;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest as _;
use tokio_tungstenite::{WebSocketStream, client_async};

use crate::misbehaving::Failure;
use crate::misbehaving::listeners::{HOST, Listeners, Login, Protocol, Socket};
use crate::misbehaving::site::CHAT;

pub(super) struct WebSocketLink(WebSocketStream<Socket>);

impl WebSocketLink {
    /// Returns when the subscription to new messages has begun.
    pub(super) async fn open(listeners: &Listeners, login: Option<Login>) -> Result<Self, Failure> {
        let mut request = format!("ws://{HOST}/v1/streams/{CHAT}/messages").into_client_request()?;
        if let Some(login) = login {
            request.headers_mut().insert("authorization", login.basic().parse()?);
        }
        let mut link = Self(client_async(request, listeners.connect(Protocol::WebSocket).await?).await?.0);
        link.frame().await?;
        Ok(link)
    }

    /// Publishes a value, and returns what the subscription delivers at its offset.
    pub(super) async fn exchange(&mut self, value: &str) -> Result<Bytes, Failure> {
        self.0.send(Message::text(format!(r#"{{"publish":{{"id":1,"value":"{value}"}}}}"#))).await?;
        let (mut offset, mut messages) = (None, Vec::new());
        loop {
            let mut frame = self.frame().await?;
            offset = offset.or(frame["ack"]["offset"].as_u64());
            if let Some(Value::Array(arrived)) = frame.get_mut("messages") {
                messages.append(arrived);
            }
            if let Some(message) = messages.iter().find(|it| offset.is_some() && it["offset"].as_u64() == offset) {
                return Ok(message["value"].as_str().ok_or("a message without a value")?.to_owned().into());
            }
        }
    }

    async fn frame(&mut self) -> Result<Value, Failure> {
        loop {
            match self.0.next().await.ok_or("the socket has ended")?? {
                Message::Text(text) if text.starts_with(r#"{"error""#) => return Err(text.as_str().into()),
                Message::Text(text) => return Ok(serde_json::from_str(&text)?),
                Message::Close(reason) => return Err(format!("the socket was closed: {reason:?}").into()),
                _ => {}
            }
        }
    }
}
