//! Accepts clients: limits their number, greets them and does the TLS handshake.
//!
//! The accept loop never waits for a client.

use std::fmt;
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use liftbridge_gate::{ConnectionInfo, GateSession, Protocol, Transport};
use liftbridge_pool::{ConnectionLimiter, ConnectionPermit, Pool};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_util::task::TaskTracker;
use tracing::{debug, warn};

use crate::LogThrottle;
use crate::MessageSink;
use crate::endpoint::config::{EndpointLimits, EndpointTls, HandshakeFirst};
use crate::endpoint::connection::{ConnectionRules, End, serve};
use crate::endpoint::dispatcher::Dispatch;
use crate::endpoint::metrics::Refused;
use crate::endpoint::outbox::Outbox;
use crate::endpoint::refusal::Refusal;
use crate::endpoint::session::{Session, SessionConfig};
use crate::endpoint::subscription::Client;
use crate::endpoint::terms::{CurrentTerms, KnownTerms};

/// Makes the sink for one client.
pub type SinkFactory = Arc<dyn Fn() -> Box<dyn MessageSink> + Send + Sync>;

/// What the accept loop needs to serve clients.
pub(crate) struct Acceptor {
    pub(crate) terms: Arc<CurrentTerms>,
    pub(crate) limits: EndpointLimits,
    pub(crate) session: Arc<SessionConfig>,
    pub(crate) rules: Arc<ConnectionRules>,
    pub(crate) dispatch: Dispatch,
    pub(crate) budget: Pool,
    pub(crate) sink: SinkFactory,
    pub(crate) limiter: ConnectionLimiter,
    pub(crate) client_count: AtomicU64,
    /// Limits how often slow clients are logged.
    pub(crate) slow_told: LogThrottle,
}

impl fmt::Debug for Acceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Acceptor").field("limits", &self.limits).finish_non_exhaustive()
    }
}

/// A client that has a permit.
struct AcceptedClient {
    id: u64,
    address: SocketAddr,
    place: ConnectionPermit,
}

/// Counts an open connection until it is dropped.
struct Open<'a>(&'a metrics::Gauge);

impl Drop for Open<'_> {
    fn drop(&mut self) {
        self.0.decrement(1.0);
    }
}

impl Acceptor {
    /// Accepts clients until the server stops.
    pub(crate) async fn run(self: Arc<Self>, listener: TcpListener, tasks: TaskTracker) {
        let terms = self.terms.subscribe();
        tokio::select! {
            biased;
            () = terms.until_stopping() => {}
            () = self.limiter.accept_each("nats", &listener, |stream, address| self.receive(stream, address, &tasks)) => {}
        }
    }

    fn receive(self: &Arc<Self>, stream: TcpStream, address: SocketAddr, tasks: &TaskTracker) {
        let id = self.client_count.fetch_add(1, Ordering::Relaxed) + 1;
        let terms = self.terms.subscribe();
        // A client over the limit may stay for its login, which can show that it is another user.
        let may_log_in = || self.session.gate.heeds_credentials() || terms.known().authorization.is_required();
        let Some(place) = self.limiter.arrive(address.ip()).filter(|place| !place.is_refused() || may_log_in()) else {
            self.dispatch.traffic.refused(Refused::Limit);
            // A client expects an INFO before anything else.
            let refusal =
                terms.known().info.line(id, address, &self.session.gate) + Refusal::TooManyConnections.line().as_str();
            // Best effort: a client that does not read now misses the reason. The runtime does not know yet that a new
            // socket is writable, so it is not asked.
            let _ = stream.into_std().and_then(|mut stream| stream.write(refusal.as_bytes()));
            return;
        };
        let acceptor = Arc::clone(self);
        tasks.spawn(place.turns().clone().take(async move {
            tokio::select! {
                biased;
                () = acceptor.open(stream, AcceptedClient { id, address, place: place.clone() }, terms) => {}
                () = place.until_over() => acceptor.dispatch.traffic.refused(Refused::Authorization),
            }
        }));
    }

    async fn open(
        &self,
        mut stream: TcpStream,
        AcceptedClient { id, address, place }: AcceptedClient,
        terms: KnownTerms,
    ) {
        let tls = terms.known().tls.clone();
        let info = terms.known().info.line(id, address, &self.session.gate);
        let begins = match &tls {
            Some(tls) => begins_handshake(&stream, tls.handshake_first).await,
            None => false,
        };
        if stream.set_nodelay(true).is_err() || !begins && !self.greet(&mut stream, &info).await {
            return;
        }
        let outbox = Outbox::new(self.limits.pending_bytes_max, &self.budget);
        let client = Arc::new(Client::new(id, address, outbox));
        match &tls {
            None => self.serve(stream, self.visit(place, Transport::Plain(address)), client, terms).await,
            Some(tls) => match handshake(stream, tls).await {
                Ok(mut stream) => {
                    if begins && !self.greet(&mut stream, &info).await {
                        return;
                    }
                    let leaf = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
                    let gate_session = self.visit(place, Transport::Tls(address, leaf.map(AsRef::as_ref)));
                    self.serve(stream, gate_session, client, terms).await;
                }
                Err(error) => {
                    self.dispatch.traffic.refused(Refused::Tls);
                    debug!(%address, %error, "TLS handshake with a NATS client failed");
                }
            },
        }
    }

    pub(crate) async fn serve_local(&self, mut stream: impl AsyncRead + AsyncWrite + Unpin, address: SocketAddr) {
        let id = self.client_count.fetch_add(1, Ordering::Relaxed) + 1;
        let terms = self.terms.subscribe();
        let gate = &self.session.gate;
        let info = terms.known().info.line(id, address, gate);
        if self.greet(&mut stream, &info).await {
            let client = Arc::new(Client::new(id, address, Outbox::new(self.limits.pending_bytes_max, &self.budget)));
            let connection = ConnectionInfo { protocol: Protocol::Nats, transport: Transport::Local };
            self.serve(stream, gate.visit(connection), client, terms).await;
        }
    }

    fn visit(&self, place: ConnectionPermit, transport: Transport<'_>) -> GateSession {
        self.session.gate.visit_at(Some(place), ConnectionInfo { protocol: Protocol::Nats, transport })
    }

    /// Sends the INFO to a client. Returns `false` if the client does not read it.
    async fn greet(&self, stream: &mut (impl AsyncWrite + Unpin), info: &str) -> bool {
        let greeting = async {
            stream.write_all(info.as_bytes()).await?;
            stream.flush().await
        };
        timeout(self.rules.write_time_max, greeting).await.is_ok_and(|greeted| greeted.is_ok())
    }

    async fn serve(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin,
        gate_session: GateSession,
        client: Arc<Client>,
        terms: KnownTerms,
    ) {
        let stream = liftbridge_listener_core::WatchedSocket::new(stream, &gate_session);
        let session = Session::new(
            Arc::clone(&self.session),
            Arc::clone(terms.known()),
            Arc::clone(&client),
            self.dispatch.clone(),
            (self.sink)(),
            gate_session,
        );
        let traffic = &self.dispatch.traffic;
        traffic.connections.increment(1.0);
        let _open = Open(&traffic.connections);
        let serving = serve(stream, &client, session, &self.rules, terms);
        let served = self.rules.cut.run_until_cancelled(serving).await;
        if served == Some(End::Slow) {
            traffic.slow_consumers.increment(1);
            if let Some(count) = self.slow_told.count(Instant::now()) {
                warn!(
                    client = client.id, address = %client.address, count,
                    "NATS clients that do not read fast enough are cut off: have several share the work in a queue group, or \
                     read from a stream, which waits for them"
                );
            }
        }
    }
}

/// Whether the TLS handshake comes before the INFO.
async fn begins_handshake(stream: &TcpStream, first: HandshakeFirst) -> bool {
    match first {
        HandshakeFirst::No => false,
        HandshakeFirst::Yes => true,
        // A client that waits for the INFO sends nothing.
        HandshakeFirst::Within(time) => timeout(time, stream.peek(&mut [0])).await.is_ok(),
    }
}

async fn handshake(stream: TcpStream, tls: &EndpointTls) -> io::Result<TlsStream<TcpStream>> {
    let accepting = TlsAcceptor::from((tls.current)()).accept(stream);
    timeout(tls.handshake_time_max, accepting).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}
