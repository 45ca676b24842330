//! Makes a connection to another server: TCP, TLS, HTTP/2, and the caller's side of the greeting.
//!
//! This module checks that the called server is the expected one and belongs to the cluster. It tries only once; the
//! link retries.

use std::error::Error as _;
use std::fmt;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use http::header::{CONTENT_TYPE, TE};
use http::{Request, Response, Uri};
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http2::SendRequest;
use hyper_util::rt::TokioIo;
use liftbridge_auth::Identity;
use liftbridge_listener::Lifetime;
use liftbridge_pool::{Pool, Purpose};
use liftbridge_proto::v1;
use liftbridge_proto::v1::peer_client::PeerClient;
use liftbridge_proto::v1::peer_greeting_client::PeerGreetingClient;
use liftbridge_tls::explain_handshake;
use liftbridge_types::BrokerId;
use rustls::pki_types::ServerName;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::Semaphore;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::body::Body;
use tonic::{Code, Status};
use tower::ServiceExt;

use crate::link_body::LinkBody;
use crate::local::LocalPeer;
use crate::outbox::Outgoing;
use crate::secret::{ClusterSecret, Greeting, Nonce, Side};
use crate::session::names;
use crate::strangers::Strangers;
use crate::tls::{PeerTls, is_disbelief};
use crate::wire_calls::Queue;
use crate::{BOUNDS, CALLS_MAX, CLIENTS_READS_MAX};

/// How long it may take to connect, the greeting included. A live server answers in a fraction of this time.
const DIAL_TIME_MAX: Duration = Duration::from_secs(3);
/// How many calls of one [`Queue`] may run at the same time: a quarter of the calls, apart from reads.
const CLIENTS_CALLS_MAX: usize = CALLS_MAX as usize / 4;
/// How many of the reads on behalf of clients are kept for users with few of them.
const RESERVED_READS: usize = 2048;
const READS: Purpose =
    Purpose { label: "remote_reads", refusal: "too many clients of this server read from its leader" };
/// The path of the link's call, at [`origin`].
const LINK_URI: &str = "http://peer/liftbridge.v1.Peer/Link";

/// The connection failed.
#[derive(Debug, Error)]
pub(crate) enum DialError {
    #[error("cannot connect: {0}")]
    Connect(io::Error),
    #[error("it is no address, write it as `host:port`")]
    Address,
    #[error("TLS failed: {}; see `clustering.tls` on both servers", explain_handshake(.0))]
    Tls(io::Error),
    #[error("HTTP/2 failed: {0}")]
    Http(#[from] hyper::Error),
    /// The greeting got no answer. A server that requires TLS closes the connection like this.
    #[error("the connection broke at once: {0}; where one server has `clustering.tls`, all need it")]
    Broken(String),
    #[error("there was no answer within {DIAL_TIME_MAX:?}")]
    Timeout,
    /// The text from the other server.
    #[error("refused: {0}")]
    Refused(String),
    #[error("that port does not serve the peer protocol: name the port of its `clustering.listen`, not the clients'")]
    NotForServers,
    #[error("this server does not know its identity yet")]
    NotReady,
    #[error("the answer makes no sense")]
    Malformed,
    #[error("`{found}` is there instead of `{expected}`")]
    OtherServer { expected: BrokerId, found: BrokerId },
    #[error("the server there calls itself `{id}`, as this one does")]
    Itself { id: BrokerId },
    #[error("the certificate was issued to `{certificate}`, not to `{claimed}`")]
    WrongCertificate { certificate: Identity, claimed: BrokerId },
    #[error("that server is of another cluster")]
    OtherCluster,
    #[error("it does not know this server's `clustering.secret`")]
    NotProven,
    #[error("it asks for a secret: set `clustering.secret` or `clustering.secret.file`")]
    SecretRequired,
}

impl DialError {
    /// Whether the other server failed to prove that it belongs to the cluster.
    fn is_disbelief(&self) -> bool {
        match self {
            Self::Tls(error) => is_disbelief(error),
            Self::WrongCertificate { .. } | Self::NotProven => true,
            Self::Connect(_)
            | Self::Address
            | Self::Http(_)
            | Self::Broken(_)
            | Self::Timeout
            | Self::Refused(_)
            | Self::NotForServers
            | Self::NotReady
            | Self::Malformed
            | Self::OtherServer { .. }
            | Self::Itself { .. }
            | Self::OtherCluster
            | Self::SecretRequired => false,
        }
    }
}

/// The parts that are needed to make connections. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct Dialer {
    pub(crate) local: Arc<LocalPeer>,
    pub(crate) secret: Option<ClusterSecret>,
    pub(crate) tls: Option<Arc<PeerTls>>,
    pub(crate) lifetime: Lifetime,
    /// Reports servers that failed to authenticate.
    pub(crate) strangers: Arc<Strangers>,
}

/// A connection after its greeting. It ends when its last clone and the last call on it are gone.
#[derive(Clone, Debug)]
pub(crate) struct PeerConnection {
    /// The id of the other server.
    pub(crate) id: BrokerId,
    /// The client for calls to it.
    pub(crate) client: PeerClient<Requests>,
    requests: Requests,
    /// Cancelled when the connection has ended.
    pub(crate) ended: CancellationToken,
    /// Limits the calls on behalf of clients. The rest of the connection's calls is reserved for the cluster itself,
    /// for example for heartbeats.
    pub(crate) clients_calls: Arc<[Semaphore; Queue::COUNT]>,
    /// The same for reads on behalf of clients.
    pub(crate) clients_reads: Pool,
}

impl PeerConnection {
    /// Starts to send messages. The other server answers only at the end.
    pub(crate) async fn open_link(&self, messages: Outgoing<v1::LinkMessage>) -> Result<LinkAnswers, Status> {
        let request = Request::post(LINK_URI)
            .header(CONTENT_TYPE, "application/grpc")
            .header(TE, "trailers")
            .body(Body::new(LinkBody::new(messages)))
            .map_err(|error| Status::internal(error.to_string()))?;
        let answered = self.requests.clone().oneshot(request).await;
        let response = answered.map_err(|error| Status::unavailable(error.to_string()))?;
        match Status::from_header_map(response.headers()) {
            Some(status) if status.code() != Code::Ok => Err(status),
            Some(_) | None => Ok(LinkAnswers(response.into_body())),
        }
    }
}

/// The answer to a link's call.
#[derive(Debug)]
pub(crate) struct LinkAnswers(Incoming);

impl LinkAnswers {
    /// Returns when the other server stops reading or the connection breaks.
    pub(crate) async fn end(&mut self) {
        // Both cases have the same consequence, so the result does not matter.
        let _ = poll_fn(|context| Pin::new(&mut self.0).poll_frame(context)).await;
    }
}

impl Dialer {
    /// Connects to the server at `address`. `expected` is the id that it must have.
    pub(crate) async fn dial(&self, address: &str, expected: Option<&BrokerId>) -> Result<PeerConnection, DialError> {
        // At the deadline the future is dropped, which closes a connection that is not complete.
        let dialed = tokio::time::timeout(DIAL_TIME_MAX, self.connect(address, expected)).await;
        let connected = dialed.unwrap_or(Err(DialError::Timeout));
        if let Err(error) = &connected
            && error.is_disbelief()
        {
            self.strangers.note(&format_args!("the server at {address} is not believed: {error}"));
        }
        connected
    }

    async fn connect(&self, address: &str, expected: Option<&BrokerId>) -> Result<PeerConnection, DialError> {
        let stream = TcpStream::connect(address).await.map_err(DialError::Connect)?;
        stream.set_nodelay(true).map_err(DialError::Connect)?;
        let (requests, ended, shown) = match &self.tls {
            None => {
                let (requests, ended) = self.speak_http2(stream).await?;
                (requests, ended, Identity::anonymous())
            }
            Some(tls) => {
                let (host, _port) = address.rsplit_once(':').ok_or(DialError::Address)?;
                let host = host.trim_matches(|c| matches!(c, '[' | ']')).to_owned();
                let name = ServerName::try_from(host).map_err(|_| DialError::Address)?;
                let stream = tls.connector().connect(name, stream).await.map_err(DialError::Tls)?;
                let leaf = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
                let shown = leaf.map_or_else(Identity::anonymous, |leaf| Identity::of_server_certificate(leaf));
                let (requests, ended) = self.speak_http2(stream).await?;
                (requests, ended, shown)
            }
        };
        let id = self.greet(&requests, &shown, expected).await?;
        let client = PeerClient::with_origin(requests.clone(), origin());
        let clients_calls = Arc::new(std::array::from_fn(|_| Semaphore::new(CLIENTS_CALLS_MAX)));
        let clients_reads = Pool::new(READS, CLIENTS_READS_MAX as usize - RESERVED_READS, RESERVED_READS);
        Ok(PeerConnection { id, client, requests, ended, clients_calls, clients_reads })
    }

    async fn speak_http2<S>(&self, stream: S) -> Result<(Requests, CancellationToken), DialError>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let (sender, connection) = BOUNDS.client(&self.lifetime.tasks).handshake(TokioIo::new(stream)).await?;
        let ended = CancellationToken::new();
        let guard: DropGuard = ended.clone().drop_guard();
        let cut = self.lifetime.cut.clone();
        self.lifetime.tasks.spawn(async move {
            let _guard = guard;
            tokio::select! {
                // The calls on this connection report the error.
                _ = connection => {}
                () = cut.cancelled() => {}
            }
        });
        Ok((Requests(sender), ended))
    }

    async fn greet(
        &self,
        requests: &Requests,
        shown: &Identity,
        expected: Option<&BrokerId>,
    ) -> Result<BrokerId, DialError> {
        let mut client = PeerGreetingClient::with_origin(requests.clone(), origin());
        let (Some(caller), Some(nonce)) = (self.local.id(), Nonce::fresh()) else { return Err(DialError::NotReady) };
        let hello = v1::PeerHello {
            broker_id: caller.as_str().to_owned(),
            namespace: self.local.namespace().to_owned(),
            cluster_id: self.local.cluster_id().to_owned(),
            nonce: nonce.as_bytes().to_vec().into(),
        };
        let answer = client.hello(hello).await.map_err(refused)?.into_inner();
        let called = BrokerId::new(&answer.broker_id).map_err(|_| DialError::Malformed)?;
        self.check_called(&called, shown, expected, &answer)?;
        let Some(secret) = &self.secret else {
            return if answer.nonce.is_empty() { Ok(called) } else { Err(DialError::SecretRequired) };
        };
        let greeting = Greeting {
            namespace: self.local.namespace(),
            caller,
            called: &called,
            caller_nonce: &nonce,
            called_nonce: &Nonce::from_wire(&answer.nonce).ok_or(DialError::NotProven)?,
        };
        // The caller sends its proof first. It has chosen the address that it calls, but any program can connect to a
        // listening server.
        let proof = secret.prove(Side::Caller, &greeting).into();
        let proven = client.prove(v1::PeerProof { proof }).await.map_err(refused)?.into_inner();
        match secret.verifies(Side::Called, &greeting, &proven.proof) {
            true => Ok(called),
            false => Err(DialError::NotProven),
        }
    }

    fn check_called(
        &self,
        called: &BrokerId,
        shown: &Identity,
        expected: Option<&BrokerId>,
        answer: &v1::PeerHelloAnswer,
    ) -> Result<(), DialError> {
        if self.tls.is_some() && !names(shown, called) {
            return Err(DialError::WrongCertificate { certificate: shown.clone(), claimed: called.clone() });
        }
        if self.local.id() == Some(called) {
            return Err(DialError::Itself { id: called.clone() });
        }
        if let Some(expected) = expected.filter(|expected| *expected != called) {
            return Err(DialError::OtherServer { expected: expected.clone(), found: called.clone() });
        }
        match self.local.may_know(&answer.cluster_id) {
            true => Ok(()),
            false => Err(DialError::OtherCluster),
        }
    }
}

fn refused(status: Status) -> DialError {
    match status.code() {
        Code::Unimplemented => DialError::NotForServers,
        // No server sends this code. It stands for a call without an answer.
        Code::Unknown => DialError::Broken(status.message().to_owned()),
        _ if status.source().is_some() => DialError::Broken(status.message().to_owned()),
        _ => DialError::Refused(status.message().to_owned()),
    }
}

/// HTTP requires a host in each request. The connection exists already, so this name is never resolved.
fn origin() -> Uri {
    Uri::from_static("http://peer")
}

/// Sends calls on one connection. Unlike a tonic channel it never reconnects on its own, because a new connection
/// would need a new greeting.
#[derive(Clone)]
pub(crate) struct Requests(SendRequest<Body>);

impl tower::Service<Request<Body>> for Requests {
    type Response = Response<Incoming>;
    type Error = hyper::Error;
    type Future = BoxFuture<'static, Result<Response<Incoming>, hyper::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), hyper::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        Box::pin(self.0.send_request(request))
    }
}

impl fmt::Debug for Requests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Requests").field("closed", &self.0.is_closed()).finish()
    }
}
