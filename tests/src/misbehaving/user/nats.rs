//! The well-behaved user at the NATS endpoint. The official client would hide a closed connection: it connects again.

use bytes::Bytes;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};

use crate::misbehaving::Failure;
use crate::misbehaving::listeners::{Listeners, Login, Protocol, Socket, greet_nats, send};
use crate::misbehaving::site::NEWS;

const INBOX: &str = "_INBOX.ada";
const HEADERS: &str = "NATS/1.0\r\nLiftbridge-Ack: all\r\n\r\n";

pub(super) struct NatsLink(BufReader<Socket>);

impl NatsLink {
    pub(super) async fn open(listeners: &Listeners, login: Option<Login>) -> Result<Self, Failure> {
        let mut socket = listeners.connect(Protocol::Nats).await?;
        greet_nats(&mut socket, login, &format!("SUB {NEWS} 1\r\nSUB {INBOX} 2\r\n")).await?;
        Ok(Self(BufReader::new(socket)))
    }

    /// Publishes a value, waits until the stream has stored it, and returns what the subscription has heard.
    pub(super) async fn exchange(&mut self, value: &str) -> Result<Bytes, Failure> {
        let (header_bytes, bytes) = (HEADERS.len(), HEADERS.len() + value.len());
        let publish = format!("HPUB {NEWS} {INBOX} {header_bytes} {bytes}\r\n{HEADERS}{value}\r\n");
        send(self.0.get_mut(), publish.as_bytes()).await?;
        let (mut heard, mut is_stored) = (None, false);
        while heard.is_none() || !is_stored {
            let mut line = String::new();
            self.0.read_line(&mut line).await?;
            match line.split_whitespace().collect::<Vec<_>>()[..] {
                ["HMSG", NEWS, .., header_bytes, bytes] => {
                    heard = Some(self.content(bytes).await?.slice(header_bytes.parse::<usize>()?..));
                }
                ["MSG" | "HMSG", INBOX, .., bytes] => {
                    let ack = self.content(bytes).await?;
                    is_stored = String::from_utf8_lossy(&ack).contains(r#""offset""#);
                    if !is_stored {
                        return Err(format!("the message is not stored: {ack:?}").into());
                    }
                }
                ["PING"] => send(self.0.get_mut(), b"PONG\r\n").await?,
                ["INFO", ..] => {}
                [] => return Err("the connection was closed".into()),
                _ => return Err(line.as_str().into()),
            }
        }
        Ok(heard.unwrap_or_default())
    }

    /// Reads the headers and the payload of a message, and the line end after them.
    async fn content(&mut self, bytes: &str) -> Result<Bytes, Failure> {
        let bytes: usize = bytes.parse()?;
        let mut content = vec![0; bytes + 2];
        self.0.read_exact(&mut content).await?;
        Ok(Bytes::from(content).slice(..bytes))
    }
}
