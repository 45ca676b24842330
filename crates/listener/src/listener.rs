//! Accepts connections: it limits their number, encrypts them, and refuses those above the limit.
//!
//! The accept loop never waits for a client.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_pool::ConnectionLimiter;
use metrics::{counter, gauge};
use thiserror::Error;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::server::TlsStream;
use tracing::debug;

use crate::connection::Connection;
use crate::lifetime::Lifetime;
use crate::metrics::{CONNECTIONS, CONNECTIONS_REFUSED, Counted};
use crate::tls::{HttpFlavor, Tls};

/// How long a TLS handshake may take.
const HANDSHAKE_TIME_MAX: Duration = Duration::from_secs(5);
/// The answer to a client that uses plain HTTP where the server uses TLS.
const TLS_WANTED: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-length: 38\r\n\r\nTLS is spoken here: ask with https://\n";
/// How many bytes are read of a request that came without TLS where the server uses TLS.
const PLAIN_REQUEST_BYTES: usize = 4096;

/// The server cannot listen on an address.
#[derive(Debug, Error)]
#[error("cannot listen on `{address}` for {purpose}: {error}")]
pub struct BindError {
    /// The address.
    pub address: String,
    /// What the server wanted to offer there.
    pub purpose: &'static str,
    /// The reason.
    #[source]
    pub error: io::Error,
}

/// A server for the connections of a listener.
pub trait Serve: Clone + Send + Sync + 'static {
    /// Serves one connection until it ends or `lifetime` ends it.
    fn serve(&self, connection: Connection, lifetime: Lifetime) -> impl Future<Output = ()> + Send;

    /// Called when the TLS handshake with `peer` has failed.
    fn on_failed_handshake(&self, _peer: SocketAddr, _error: &io::Error) {}
}

/// The purpose of a listener and its limits.
#[derive(Clone, Debug)]
pub struct ListenerConfig {
    /// Its name in metrics, in the log and in errors.
    pub name: &'static str,
    /// What its clients speak.
    pub flavor: HttpFlavor,
    /// The permits of its connections.
    pub limiter: ConnectionLimiter,
    /// Whether its connections take turns on the processors. Those of other servers do not.
    pub takes_turns: bool,
    /// The text for a client that gets no permit, before its connection is closed. Only without encryption.
    pub refusal: &'static [u8],
    /// Its certificates; `None` = no encryption.
    pub tls: Option<Arc<Tls>>,
}

/// A listener on a bound address.
#[derive(Debug)]
pub struct Listener {
    tcp: TcpListener,
    address: SocketAddr,
    config: ListenerConfig,
}

impl Listener {
    /// Binds `address`. From then on clients wait in the queue of the system until [`Listener::run`] accepts them.
    pub async fn bind(address: &str, config: ListenerConfig) -> Result<Self, BindError> {
        let failed = |error| BindError { address: address.to_owned(), purpose: config.name, error };
        let tcp = TcpListener::bind(address).await.map_err(failed)?;
        let address = tcp.local_addr().map_err(failed)?;
        Ok(Self { tcp, address, config })
    }

    /// The address that was bound, with its real port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Accepts connections until the server stops.
    pub async fn run(self, lifetime: Lifetime, server: impl Serve) {
        let admit = |stream, peer| self.admit(stream, peer, &lifetime, &server);
        lifetime
            .stopping
            .run_until_cancelled(self.config.limiter.accept_each(self.config.name, &self.tcp, admit))
            .await;
    }

    fn admit(&self, stream: TcpStream, peer: SocketAddr, lifetime: &Lifetime, server: &impl Serve) {
        let name = self.config.name;
        let Some(place) = self.config.limiter.arrive(peer.ip()) else {
            count_refused(name);
            if self.config.tls.is_none() {
                // Best effort: a client whose socket is full does not get this.
                let _ = stream.try_write(self.config.refusal);
            }
            return;
        };
        if let Err(error) = stream.set_nodelay(true) {
            debug!(listener = name, %peer, %error, "cannot turn off Nagle's algorithm");
        }
        let (server, config, serving) = (server.clone(), self.config.clone(), lifetime.clone());
        let turns = place.turns().clone();
        let task = async move {
            // A refused client counts at once, and not as an open connection.
            let counted = if place.is_refused() {
                count_refused(name);
                None
            } else {
                Some(Counted::new(gauge!(CONNECTIONS, "listener" => name)))
            };
            let served = async {
                if let Some(connection) = open(stream, peer, &config, &serving, &server).await {
                    server.serve(connection.at(place.clone()), serving).await;
                }
            };
            let is_turned_away = tokio::select! {
                biased;
                () = served => place.is_refused(),
                () = place.until_pushed_out() => true,
            };
            if is_turned_away && counted.is_some() {
                count_refused(name);
            }
        };
        match self.config.takes_turns {
            true => lifetime.tasks.spawn(turns.take(task)),
            false => lifetime.tasks.spawn(task),
        };
    }
}

/// `None` if the TLS handshake fails, or the server stops first.
async fn open(
    stream: TcpStream,
    peer: SocketAddr,
    config: &ListenerConfig,
    lifetime: &Lifetime,
    server: &impl Serve,
) -> Option<Connection> {
    let stopping = lifetime.stopping.clone();
    let Some(tls) = &config.tls else { return Some(Connection::plain(stream, peer, stopping)) };
    match stopping.run_until_cancelled(handshake(stream, tls, config.flavor)).await? {
        Ok(stream) => Some(Connection::encrypted(stream, peer, stopping)),
        Err(error) => {
            count_failed_handshake(config.name, peer, &error);
            server.on_failed_handshake(peer, &error);
            None
        }
    }
}

fn count_refused(listener: &'static str) {
    counter!(CONNECTIONS_REFUSED, "listener" => listener, "reason" => "limit").increment(1);
}

async fn handshake(stream: TcpStream, tls: &Tls, flavor: HttpFlavor) -> io::Result<TlsStream<TcpStream>> {
    let accepting = async {
        // A client without TLS could not understand the TLS alert, so it gets an HTTP answer.
        if let HttpFlavor::Http { .. } = flavor
            && is_plain(&stream).await?
        {
            answer_plain(stream).await?;
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the client does not speak TLS"));
        }
        tls.acceptor(flavor).accept(stream).await
    };
    let shaken = tokio::time::timeout(HANDSHAKE_TIME_MAX, accepting).await;
    shaken.unwrap_or_else(|elapsed| Err(io::Error::new(io::ErrorKind::TimedOut, elapsed)))
}

/// Whether the client's first byte is a letter, as in an HTTP request and unlike in a TLS handshake.
async fn is_plain(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    Ok(stream.peek(&mut first).await? == 1 && first[0].is_ascii_alphabetic())
}

async fn answer_plain(mut stream: TcpStream) -> io::Result<()> {
    // Read the request first. Otherwise the system would reset the connection, and the client would not get the
    // answer.
    let _ = stream.read(&mut [0; PLAIN_REQUEST_BYTES]).await?;
    stream.write_all(TLS_WANTED).await?;
    stream.shutdown().await
}

fn count_failed_handshake(listener: &'static str, peer: SocketAddr, error: &io::Error) {
    debug!(listener, %peer, %error, "TLS handshake failed");
    let reason = if error.kind() == io::ErrorKind::TimedOut { "handshake_timeout" } else { "handshake_failed" };
    counter!(CONNECTIONS_REFUSED, "listener" => listener, "reason" => reason).increment(1);
}

#[cfg(test)]
mod tests;
