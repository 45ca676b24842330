//! Accepts the connections of a protocol on TCP: limits their number, and does the TLS handshake.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use liftbridge_gate::{ConnectionInfo, Gate, GateSession, Protocol, Transport};
use liftbridge_pool::{ConnectionLimiter, ConnectionPermit};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::server::TlsStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::tls::{CurrentTls, accept_tls, client_certificate};

/// The connection of a client.
#[derive(Debug)]
pub enum ClientSocket {
    /// Without TLS.
    Plain(TcpStream),
    /// After its handshake.
    Tls(Box<TlsStream<TcpStream>>),
}

/// Why a connection is closed before its first byte of the protocol.
#[derive(Debug)]
pub enum NotAccepted {
    /// `limits.connections` is reached.
    TooMany,
    /// The TLS handshake has failed.
    Handshake(io::Error),
}

/// What a protocol does with the connections of one socket.
pub trait Service: Send + Sync + 'static {
    /// The name of the listener in the log.
    const NAME: &str;
    /// The protocol, for the gate.
    const PROTOCOL: Protocol;

    /// Whether a client beyond the limit of connections stays, to log in or to hear why it is refused.
    fn keeps_surplus_client(&self) -> bool;

    /// Counts and logs a connection that is not served.
    fn on_not_accepted(&self, peer: SocketAddr, reason: NotAccepted);

    /// Serves one client. The future can be dropped at any time.
    fn serve(&self, socket: ClientSocket, peer: SocketAddr, session: GateSession) -> impl Future<Output = ()> + Send;
}

/// What the sockets of one protocol share.
pub struct Acceptor {
    /// It knows the clients.
    pub gate: Gate,
    /// It limits their number.
    pub limiter: ConnectionLimiter,
    /// `None` = no TLS.
    pub tls: Option<CurrentTls>,
    /// It gets the task of each connection.
    pub tasks: TaskTracker,
    /// Cancelling this closes all connections at once.
    pub cut: CancellationToken,
}

impl Acceptor {
    /// Accepts connections until the future is dropped. It never waits for a client.
    pub async fn accept_each<S: Service>(self: Arc<Self>, socket: TcpListener, service: S) {
        let service = Arc::new(service);
        self.limiter.accept_each(S::NAME, &socket, |stream, peer| self.admit(&service, stream, peer)).await;
    }

    fn admit<S: Service>(self: &Arc<Self>, service: &Arc<S>, stream: TcpStream, peer: SocketAddr) {
        let may_stay = |place: &ConnectionPermit| !place.is_refused() || service.keeps_surplus_client();
        let Some(place) = self.limiter.arrive(peer.ip()).filter(may_stay) else {
            return service.on_not_accepted(peer, NotAccepted::TooMany);
        };
        let acceptor = Arc::clone(self);
        let service = Arc::clone(service);
        // Waiting for one token would make all connections share its lock.
        let cut = self.cut.child_token();
        self.tasks.spawn(place.turns().clone().take(async move {
            tokio::select! {
                biased;
                () = acceptor.receive(&*service, stream, place.clone(), peer) => {}
                () = place.until_over() => {}
                () = cut.cancelled() => {}
            }
        }));
    }

    async fn receive<S: Service>(&self, service: &S, stream: TcpStream, place: ConnectionPermit, peer: SocketAddr) {
        let _ = stream.set_nodelay(true);
        let socket = match &self.tls {
            None => ClientSocket::Plain(stream),
            Some(tls) => match accept_tls(tls, stream).await {
                Ok(stream) => ClientSocket::Tls(stream),
                Err(error) => return service.on_not_accepted(peer, NotAccepted::Handshake(error)),
            },
        };
        let transport = match &socket {
            ClientSocket::Plain(_) => Transport::Plain(peer),
            ClientSocket::Tls(stream) => Transport::Tls(peer, client_certificate(stream)),
        };
        let session = self.gate.visit_at(Some(place), ConnectionInfo { protocol: S::PROTOCOL, transport });
        service.serve(socket, peer, session).await;
    }
}
