//! Serves the connections from other servers. Until the greeting is complete, only greetings are answered.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use liftbridge_listener::{CallExecutor, Connection, Lifetime, Serve};
use liftbridge_proto::v1::peer_greeting_server::PeerGreetingServer;
use liftbridge_proto::v1::peer_server::PeerServer;
use tokio_util::task::TaskTracker;
use tonic::Status;
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::service::Routes;
use tower::ServiceExt;
use tracing::debug;

use crate::greeting::GreetingService;
use crate::service::PeerService;
use crate::session::Session;
use crate::strangers::Strangers;
use crate::tls::is_disbelief;
use crate::{BOUNDS, MESSAGE_BYTES_MAX};

/// The largest message of a greeting. It has names and nonces.
const GREETING_BYTES_MAX: usize = 4096;
/// How long a connection may stay open without a successful greeting.
const GREETING_TIME_MAX: Duration = Duration::from_secs(5);

/// Serves other servers.
#[derive(Clone)]
pub(crate) struct PeerListenerServer {
    routes: Routes,
    strangers: Arc<Strangers>,
}

impl PeerListenerServer {
    /// A server with these greetings and calls.
    pub(crate) fn new(greeting: GreetingService, service: PeerService) -> Self {
        let strangers = Arc::clone(&greeting.strangers);
        let greeting = PeerGreetingServer::new(greeting).max_decoding_message_size(GREETING_BYTES_MAX);
        let service = PeerServer::new(service).max_decoding_message_size(MESSAGE_BYTES_MAX);
        Self { routes: Routes::new(greeting).add_service(service).prepare(), strangers }
    }
}

impl Serve for PeerListenerServer {
    async fn serve(&self, connection: Connection, lifetime: Lifetime) {
        let session = Arc::new(Session::new(connection.identity()));
        let service = service_fn(|mut request: Request<Incoming>| {
            let admitted = session.caller().is_some() || is_greeting(request.uri().path());
            let answered = admitted.then(|| {
                request.extensions_mut().insert(Arc::clone(&session));
                self.routes.clone().oneshot(request.map(Body::new))
            });
            async move {
                match answered {
                    Some(answered) => answered.await,
                    None => Ok(stranger()),
                }
            }
        });
        let calls = TaskTracker::new();
        let mut builder = BOUNDS.server(CallExecutor::new(&lifetime.tasks, &calls, None));
        // When a client leaves, its server cancels all reads that it has just begun here. By default 20 of those end
        // the connection, which also carries the heartbeats.
        builder.http2().max_pending_accept_reset_streams(BOUNDS.streams_max as usize);
        let served = builder.serve_connection(TokioIo::new(connection), service);
        let served = lifetime.until_stopped(served, &calls);
        let ended = tokio::select! {
            ended = served => ended,
            () = stays_a_stranger(&session) => return debug!("a connection without a greeting is closed"),
        };
        if let Err(error) = ended {
            debug!(%error, caller = ?session.caller(), "connection broke");
        }
    }

    fn on_failed_handshake(&self, peer: SocketAddr, error: &io::Error) {
        if is_disbelief(error) {
            self.strangers.note(&format_args!("the certificate shown by {peer} is not believed: {error}"));
        }
    }
}

impl fmt::Debug for PeerListenerServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerListenerServer").finish_non_exhaustive()
    }
}

/// Returns when the caller has run out of time without a successful greeting.
async fn stays_a_stranger(session: &Session) {
    tokio::time::sleep(GREETING_TIME_MAX).await;
    if session.caller().is_some() {
        std::future::pending::<()>().await;
    }
}

fn is_greeting(path: &str) -> bool {
    let name = PeerGreetingServer::<GreetingService>::NAME;
    path.strip_prefix('/').and_then(|path| path.strip_prefix(name)).is_some_and(|rest| rest.starts_with('/'))
}

/// The answer to a call before the greeting. The call's message is not read.
fn stranger() -> Response<Body> {
    Status::unauthenticated("a greeting comes first").into_http()
}
