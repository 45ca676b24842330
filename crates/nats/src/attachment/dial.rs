//! Connects to one NATS server: TCP, greeting, TLS and login, in this order. With `handshake_first` TLS comes
//! before the greeting.

use std::io;

use async_nats::ServerAddr;
use bytes::{Buf as _, Bytes};
use liftbridge_tls::{explain_connection, explain_handshake};
use rustls::pki_types::{InvalidDnsNameError, ServerName};
use serde::Deserialize;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::AttachError;
use super::login::Login;
use super::server_line::{Malformed, ServerLine, first_line};
use super::tls::NatsTls;
use crate::input::Input;

/// Why there is no connection, as a text for operators.
#[derive(Debug, Error)]
pub(super) enum DialError {
    #[error("cannot reach `{address}`: {}", explain_connection(.error))]
    Unreachable { address: String, error: io::Error },
    #[error("`{address}` hung up")]
    HungUp { address: String },
    #[error(transparent)]
    Malformed(#[from] Malformed),
    #[error("the NATS server refuses: {reason}")]
    Refused { reason: String },
    #[error("no TLS with the NATS server at `{address}`: {reason}")]
    Tls { address: String, reason: String },
    #[error("no TLS with the NATS servers: {reason}")]
    TlsFiles { reason: String },
    #[error("no certificate can be for `{name}`: {error}")]
    Name { name: String, error: InvalidDnsNameError },
    #[error(transparent)]
    Login(#[from] AttachError),
}

/// A byte stream, with or without TLS.
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A connection after a successful login.
pub(super) struct Connection {
    pub(super) stream: Box<dyn Stream>,
    /// What was read from the stream already.
    pub(super) input: Input,
    /// The addresses of the other servers in the NATS cluster.
    pub(super) others: Vec<String>,
    /// The id of the Liftbridge cluster, if the server is an endpoint of one.
    pub(super) cluster_id: Option<String>,
}

/// The fields of a server's INFO that are used here.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Greeting {
    nonce: String,
    tls_required: bool,
    pub(super) connect_urls: Vec<String>,
    liftbridge_cluster: Option<String>,
}

impl Greeting {
    /// Parses the JSON of an INFO line.
    pub(super) fn read(json: &str) -> Result<Self, Malformed> {
        serde_json::from_str(json).map_err(|_| Malformed)
    }
}

/// Connects to one server.
pub(super) async fn dial(server: &ServerAddr, login: &Login, tls: &NatsTls) -> Result<Connection, DialError> {
    let (host, port) = (server.host(), server.port());
    let shown = || format!("{host}:{port}");
    let unreachable = |error| DialError::Unreachable { address: shown(), error };
    let tcp = TcpStream::connect((host, port)).await.map_err(unreachable)?;
    tcp.set_nodelay(true).map_err(unreachable)?;
    let mut stream: Box<dyn Stream> = Box::new(tcp);
    let mut input = Input::new();
    if tls.is_first {
        stream = encrypted(stream, server, tls).await?;
    }
    let greeting = match next_line(&mut stream, &mut input, &shown).await? {
        HandshakeLine::Info(greeting) => greeting,
        HandshakeLine::Refusal(reason) => return Err(DialError::Refused { reason }),
        HandshakeLine::Pong => return Err(Malformed.into()),
    };
    let is_encrypted = tls.is_required || server.tls_required() || greeting.tls_required;
    if is_encrypted && !tls.is_first {
        stream = encrypted(stream, server, tls).await?;
        // Drop what came before TLS, because it is not authenticated.
        input = Input::new();
    }
    let words = login.line(&greeting.nonce, is_encrypted)? + "PING\r\n";
    stream.write_all(words.as_bytes()).await.map_err(unreachable)?;
    stream.flush().await.map_err(unreachable)?;
    let Greeting { connect_urls: mut others, liftbridge_cluster: cluster_id, .. } = greeting;
    loop {
        match next_line(&mut stream, &mut input, &shown).await? {
            HandshakeLine::Pong => return Ok(Connection { stream, input, others, cluster_id }),
            HandshakeLine::Info(greeting) => others = greeting.connect_urls,
            HandshakeLine::Refusal(reason) => return Err(DialError::Refused { reason }),
        }
    }
}

/// A line from a server before there are subscriptions.
enum HandshakeLine {
    Info(Greeting),
    Pong,
    Refusal(String),
}

/// Reads until the server has sent a line that needs a reaction.
async fn next_line(
    stream: &mut Box<dyn Stream>,
    input: &mut Input,
    shown: &impl Fn() -> String,
) -> Result<HandshakeLine, DialError> {
    loop {
        let mut read: Bytes = input.take();
        while let Some((line, length)) = first_line(&read)? {
            let said = match ServerLine::read(&line)? {
                ServerLine::Info(json) => Some(HandshakeLine::Info(Greeting::read(json)?)),
                ServerLine::Pong => Some(HandshakeLine::Pong),
                ServerLine::Refusal(reason) => Some(HandshakeLine::Refusal(reason.to_owned())),
                ServerLine::Ping | ServerLine::Other => None,
                ServerLine::Message(_) => return Err(Malformed.into()),
            };
            drop(line);
            read.advance(length);
            if let Some(said) = said {
                input.put_back(read);
                return Ok(said);
            }
        }
        input.put_back(read);
        let has_more = input.read(stream).await;
        if !has_more.map_err(|error| DialError::Unreachable { address: shown(), error })? {
            return Err(DialError::HungUp { address: shown() });
        }
    }
}

async fn encrypted(stream: Box<dyn Stream>, server: &ServerAddr, tls: &NatsTls) -> Result<Box<dyn Stream>, DialError> {
    let name = server.host().to_owned();
    let server_name = ServerName::try_from(name.clone()).map_err(|error| DialError::Name { name, error })?;
    // The handshake reads the files too, but cannot say why a file is unusable.
    tls.check().map_err(|reason| DialError::TlsFiles { reason })?;
    let address = || format!("{}:{}", server.host(), server.port());
    let failed = |error| DialError::Tls { address: address(), reason: explain_handshake(&error) };
    let connecting = TlsConnector::from(tls.client_config()).connect(server_name, stream);
    Ok(Box::new(connecting.await.map_err(failed)?))
}
