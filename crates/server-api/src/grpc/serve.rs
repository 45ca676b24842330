//! HTTP/2 connections that carry the API: their limits, and the routing to the services.

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use http::{HeaderValue, Request, Response};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use liftbridge_auth::TOKEN_ROOM_BYTES;
use liftbridge_broker::{Broker, ConnectionId};
use liftbridge_gate::{Caller, Gate, GateSession, Protocol};
use liftbridge_listener::{CallExecutor, Connection, Hold, Http2Bounds, Lifetime, PING_INTERVAL, PING_TIME_MAX, Serve};
use liftbridge_pool::ConnectionPermit;
use liftbridge_proto::api::api_server::ApiServer;
use liftbridge_proto::v1::access_server::AccessServer;
use liftbridge_proto::v1::admin_server::AdminServer;
use liftbridge_proto::v1::archive_server::ArchiveServer;
use liftbridge_proto::v1::auth_server::AuthServer;
use liftbridge_proto::v1::batches_server::BatchesServer;
use liftbridge_proto::v1::links_server::LinksServer;
use liftbridge_proto::v1::operations_server::OperationsServer;
use liftbridge_proto::v1::producers_server::ProducersServer;
use liftbridge_proto::v1::queues_server::QueuesServer;
use liftbridge_proto::v1::schemas_server::SchemasServer;
use liftbridge_proto::v1::transactions_server::TransactionsServer;
use liftbridge_proto::{CLUSTER, CLUSTER_LOST};
use tokio_util::task::TaskTracker;
use tonic::body::Body;
use tonic::server::NamedService;
use tonic::service::Routes;
use tonic::{Code, Status};
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;
use tower::ServiceExt;
use tracing::debug;

use super::admission::log_in;
use super::arriving_body::ArrivingBody;
use super::auth::SASL_BYTES_MAX;
use super::call_memory::{CallMemory, ConnectionMemory};
use super::lost_cluster::{self, Insistence};
use super::producers::PRODUCERS_REQUEST_BYTES_MAX;
use super::publishing_route::{APPEND_PATH, PUBLISH_ASYNC_PATH, serve_publishing};
use super::queues::QUEUES_REQUEST_BYTES_MAX;
use super::read::{READ_PATH, serve_read};
use super::schemas::SCHEMAS_REQUEST_BYTES_MAX;
use super::socket::Socket;
use super::subscribe::SubscribeRoute;
use super::{ApiService, flatbuffers, status};
use crate::AlternateAddresses;

/// How many calls one connection may have at the same time. A Go client has one connection to a server, and calls
/// above this limit silently wait. So the limit allows all subscriptions that a server accepts by default, and other
/// calls besides. Then a client with one subscription too many gets an error.
const CALLS_MAX: u32 = 65_536 + 8192;
/// The windows limit what a call holds before the server reads it. After that, its user's memory does.
const BOUNDS: Http2Bounds = Http2Bounds {
    streams_max: CALLS_MAX,
    stream_window_bytes: 1024 * 1024,
    connection_window_bytes: 4 * 1024 * 1024,
    send_buffer_bytes_max: 256 * 1024,
    keepalive_interval: PING_INTERVAL,
    keepalive_timeout: PING_TIME_MAX,
};
/// How many bytes a request may have in addition to its message: the stream's name, the lengths of headers, an id. If
/// a message exceeds its own limit by less than this, the broker refuses it. A larger message is not even read.
const MESSAGE_SLACK_BYTES: usize = 4 * 1024 * 1024;

/// Load balancers keep this call open, and have no login.
const HEALTH_WATCH_PATH: &str = "/grpc.health.v1.Health/Watch";

/// Serves the API and its health service.
#[derive(Clone)]
pub(crate) struct GrpcServer {
    broker: Broker,
    gate: Gate,
    routes: Routes,
    /// The routes of calls whose messages are FlatBuffers.
    flatbuffers: Routes,
    health: Health,
    alternate_addresses: AlternateAddresses,
    /// How many connections there have been so far.
    connections: Arc<AtomicU64>,
}

impl GrpcServer {
    /// The services of the API. `message_bytes_max` is the largest message that it stores. The health service reports
    /// that the server is not ready yet.
    pub(crate) async fn new(
        service: ApiService,
        message_bytes_max: usize,
        alternate_addresses: AlternateAddresses,
    ) -> Self {
        let request_bytes_max = message_bytes_max.saturating_add(MESSAGE_SLACK_BYTES);
        let broker = service.broker.clone();
        let publishing = service.clone();
        let publish = tower::service_fn(move |request: Request<_>| {
            std::future::ready(Ok(serve_publishing(&publishing, request.map(Body::new), request_bytes_max)))
        });
        let subscribe = SubscribeRoute::new(service.clone());
        let reading = service.clone();
        let read = tower::service_fn(move |request: Request<_>| serve_read(reading.clone(), request.map(Body::new)));
        let flatbuffers = flatbuffers::routes(service.clone(), request_bytes_max);
        let (admin, operations) = (AdminServer::new(service.clone()), OperationsServer::new(service.clone()));
        let (access, gate) = (AccessServer::new(service.clone()), service.gate.clone());
        let auth = AuthServer::new(service.clone()).max_decoding_message_size(SASL_BYTES_MAX);
        let batches = BatchesServer::new(service.clone());
        let producers = ProducersServer::new(service.clone()).max_decoding_message_size(PRODUCERS_REQUEST_BYTES_MAX);
        let transactions = TransactionsServer::new(service.clone());
        let queues = QueuesServer::new(service.clone()).max_decoding_message_size(QUEUES_REQUEST_BYTES_MAX);
        let schemas = SchemasServer::new(service.clone()).max_decoding_message_size(SCHEMAS_REQUEST_BYTES_MAX);
        let archive = ArchiveServer::new(service.clone()).max_decoding_message_size(request_bytes_max);
        let links = LinksServer::new(service.clone()).max_decoding_message_size(request_bytes_max);
        let api = ApiServer::new(service).max_decoding_message_size(request_bytes_max);
        let (health, health_service) = tonic_health::server::health_reporter();
        let health = Health { reporter: health, broker: broker.clone(), is_ready: Arc::default() };
        health.update(Some(false)).await;
        let services = Routes::new(api).add_service(admin).add_service(batches).add_service(health_service);
        let services = services.add_service(access).add_service(auth).add_service(producers).add_service(transactions);
        let services = services.add_service(operations).add_service(archive).add_service(queues);
        let router = services.add_service(schemas).add_service(links).into_axum_router();
        let router = router.route_service(PUBLISH_ASYNC_PATH, publish.clone()).route_service(APPEND_PATH, publish);
        let router = router.route_service(&SubscribeRoute::path(), subscribe);
        let routes = Routes::from(router.route_service(READ_PATH, read)).prepare();
        Self { broker, gate, routes, flatbuffers, health, alternate_addresses, connections: Arc::default() }
    }

    /// Sets whether the health service reports the server as ready.
    pub(crate) async fn set_serving(&self, is_serving: bool) {
        self.health.update(Some(is_serving)).await;
    }

    /// Tells the health service whenever the cluster is lost or found. Works until it is dropped.
    pub(crate) async fn follow_cluster(self) {
        loop {
            self.broker.until_cluster_is_lost().await;
            self.health.update(None).await;
            self.broker.until_cluster_is_found().await;
            self.health.update(None).await;
        }
    }
}

/// The status that the health service reports.
#[derive(Clone)]
struct Health {
    reporter: HealthReporter,
    broker: Broker,
    /// Locked during an update, so that the last one wins.
    is_ready: Arc<tokio::sync::Mutex<bool>>,
}

impl Health {
    /// `is_ready_now` is `None` if only the cluster has come or gone.
    async fn update(&self, is_ready_now: Option<bool>) {
        let status = |is_serving| if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing };
        let mut is_ready = self.is_ready.lock().await;
        *is_ready = is_ready_now.unwrap_or(*is_ready);
        // Liveness probes ask for the empty name, and a restart does not bring the cluster back.
        self.reporter.set_service_status("", status(*is_ready)).await;
        let serves_api = *is_ready && !self.broker.has_lost_cluster();
        self.reporter.set_service_status(ApiServer::<ApiService>::NAME, status(serves_api)).await;
    }
}

impl Serve for GrpcServer {
    async fn serve(&self, mut connection: Connection, lifetime: Lifetime) {
        let gate_session = connection.visit(&self.gate, Protocol::Grpc);
        let throttle = connection.throttle();
        let memory = ConnectionMemory::new(gate_session.clone());
        let connection_number = self.connections.fetch_add(1, Ordering::Relaxed);
        // Dropped when the connection ends.
        let open = Arc::new(());
        // Each connection has its own token, so that its calls do not compete with other connections for the token's
        // lock.
        let stopping = lifetime.stopping.child_token();
        let insistence = Insistence::default();
        let service = service_fn(|mut request: Request<Incoming>| {
            let has_lost_cluster = self.broker.has_lost_cluster();
            if has_lost_cluster {
                request.extensions_mut().insert(insistence.clone());
            }
            request.extensions_mut().insert(ConnectionId::new(connection_number, &open));
            if request.uri().authority().is_some_and(|dialed| self.alternate_addresses.contains(dialed)) {
                request.extensions_mut().insert(self.alternate_addresses.clone());
            }
            liftbridge_listener::note_user_agent(&gate_session, request.headers());
            let hold = throttle.on_call();
            let call = memory.begin(request).map(|(memory, request)| {
                // The messages of `PublishAsync` never arrive completely. That call handles the server's stop itself.
                let arrives = request.uri().path() != PUBLISH_ASYNC_PATH;
                let request = request.map(|body| match arrives {
                    true => Body::new(ArrivingBody::until(stopping.clone(), body)),
                    false => Body::new(body),
                });
                let is_flat = flatbuffers::is_asked_for(request.headers());
                let routes = if is_flat { &self.flatbuffers } else { &self.routes };
                (Call { gate_session: gate_session.clone(), routes: routes.clone(), memory }, request)
            });
            // The future is large, and is moved several times on its way into a task.
            Box::pin(async move {
                let mut response = match call {
                    Ok((_, request)) if has_lost_cluster && lost_cluster::requires_cluster(request.headers()) => {
                        lost_cluster::refusal().into_http()
                    }
                    Ok((call, request)) => call.answer(request, hold).await?,
                    Err(refusal) => status::refused(refusal).into_http(),
                };
                if has_lost_cluster {
                    response.headers_mut().insert(CLUSTER, HeaderValue::from_static(CLUSTER_LOST));
                }
                Ok::<_, Infallible>(response)
            })
        });
        let calls = TaskTracker::new();
        let (socket, flusher) = Socket::new(connection, throttle.clone());
        let mut builder = BOUNDS.server(CallExecutor::new(&lifetime.tasks, &calls, gate_session.place()));
        builder.http2().max_header_list_size(TOKEN_ROOM_BYTES.try_into().unwrap_or(u32::MAX));
        let served = builder.serve_connection(TokioIo::new(socket), service);
        let end = tokio::select! {
            biased;
            end = flusher.run(lifetime.until_dismissed(&gate_session, &throttle, served, &calls)) => end,
            // Calls that wait for a hung disk would never end. Later connections stay, so that operators can ask.
            () = self.broker.until_clients_must_leave() => return,
        };
        if let Err(error) = end {
            // Clients disconnect all the time, so this is not worth a warning.
            debug!(%error, "connection broke");
        }
    }
}

/// A call that has its memory.
struct Call {
    gate_session: GateSession,
    routes: Routes,
    memory: CallMemory,
}

impl Call {
    async fn answer(self, request: Request<Body>, hold: Hold) -> Result<Response<Body>, Infallible> {
        let Self { gate_session, routes, memory } = self;
        let (mut head, body) = request.into_parts();
        // A stranger's messages would pile up while its password is checked. A user's other calls must go on meanwhile.
        let hold = gate_session.place().is_some_and(ConnectionPermit::is_stranger).then_some(hold);
        let caller = log_in(&gate_session, head.uri.path(), &head.headers).await;
        drop(hold);
        if head.uri.path() == HEALTH_WATCH_PATH {
            gate_session.place().inspect(|place| place.lift_deadline());
        }
        let handed_over = |caller: Caller| memory.hand_over(&gate_session, &caller).map(|()| caller);
        match caller.and_then(|caller| caller.map(handed_over).transpose()) {
            Ok(Some(caller)) => drop(head.extensions.insert(caller)),
            Ok(None) => drop(head.extensions.insert(gate_session.clone())),
            Err(refusal) => return Ok(status::refused(refusal).into_http()),
        }
        let response = routes.oneshot(Request::from_parts(head, body)).await?;
        // A call that fails at once has its status in the headers.
        if let Some(refusal) = Status::from_header_map(response.headers()).filter(|status| status.code() != Code::Ok) {
            gate_session.activity().note_refusal(&refusal.message());
        }
        Ok(memory.answer(&gate_session, blame_the_client_for_oversize(response)))
    }
}

impl fmt::Debug for GrpcServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GrpcServer").finish_non_exhaustive()
    }
}

/// The connection on which a request arrived.
pub(super) fn connection_id<T>(request: &tonic::Request<T>) -> Option<ConnectionId> {
    request.extensions().get().cloned()
}

/// Changes the status of requests that are too large. The transport refuses them with `OUT_OF_RANGE`, but the API
/// uses `INVALID_ARGUMENT`. No other answer here uses `OUT_OF_RANGE`.
fn blame_the_client_for_oversize(mut response: Response<Body>) -> Response<Body> {
    let is_oversize = response
        .headers()
        .get(Status::GRPC_STATUS)
        .is_some_and(|code| Code::from_bytes(code.as_bytes()) == Code::OutOfRange);
    if is_oversize {
        response.headers_mut().insert(Status::GRPC_STATUS, HeaderValue::from(Code::InvalidArgument as i32));
    }
    response
}
