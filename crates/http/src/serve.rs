//! Serves the connections of the HTTP listener: their limits, and the routes of each.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use liftbridge_broker::Broker;
use liftbridge_diagnostics::Inspector;
use liftbridge_gate::{Gate, Protocol};
use liftbridge_listener::{CallExecutor, Connection, Http2Bounds, Lifetime, PING_INTERVAL, PING_TIME_MAX, Serve, Turn};
use tokio::sync::SetOnce;
use tokio_util::task::TaskTracker;
use tower::ServiceExt;
use tracing::debug;

use crate::console::{self, Console};
use crate::context::Api;
use crate::mqtt_socket::{self, ServeMqtt};
use crate::outage::Outages;
use crate::refusal::RefusalText;
use crate::under_way::{ConnectionInUse, UnderWay};
use crate::{api, health, metrics};

/// The answer to a client above the limit of connections.
pub(crate) const REFUSAL: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\ncontent-length: 21\r\n\r\ntoo many connections\n";
/// How long a client may take to send the head of a request, and how long it may stay connected between two requests.
const HEAD_TIME_MAX: Duration = Duration::from_secs(30);
/// How long an answer about health or metrics may take.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// The largest head of a request, in bytes. It may have a token in a header, in cookies or in the URL.
const HEAD_BYTES_MAX: usize = liftbridge_auth::TOKEN_ROOM_BYTES;
const BOUNDS: Http2Bounds = Http2Bounds {
    streams_max: 128,
    stream_window_bytes: 256 * 1024,
    connection_window_bytes: 2 * 1024 * 1024,
    send_buffer_bytes_max: 128 * 1024,
    keepalive_interval: PING_INTERVAL,
    keepalive_timeout: PING_TIME_MAX,
};

/// How the HTTP listener uses the server's certificates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpTls {
    /// It does not use them. Connections are plain HTTP.
    None,
    /// Connections are encrypted. Clients need no certificate.
    Server,
    /// Connections are encrypted. Clients without a certificate can only ask for health and readiness. The programs
    /// that ask for that, such as Kubernetes, have no certificate to show.
    Mutual,
}

/// The state that the routes use.
#[derive(Clone, Debug)]
pub(crate) struct HttpState {
    /// Empty while the broker is starting.
    pub(crate) backend: Arc<SetOnce<Broker>>,
    pub(crate) lifetime: Lifetime,
    pub(crate) gate: Gate,
    pub(crate) inspector: Arc<Inspector>,
    /// Whether the page needs no right.
    pub(crate) are_metrics_open: bool,
    pub(crate) catch_up: Arc<health::CatchUp>,
}

/// Serves the routes.
#[derive(Clone, Debug)]
pub(crate) struct HttpServer {
    gate: Gate,
    outages: Outages,
    routes: Router,
    /// The routes for clients without a certificate, if other clients need one.
    routes_without_certificate: Option<Router>,
}

impl HttpServer {
    /// Routes that use `state`. `api` is `None` if publishing and reading are off.
    pub(crate) fn new(
        state: HttpState,
        api: Option<Api>,
        console: Option<Console>,
        mqtt: Option<ServeMqtt>,
        tls: HttpTls,
    ) -> Self {
        let probes = Router::new()
            .route("/health", get(health::health))
            .route("/ready", get(health::ready))
            .route("/metrics", get(metrics::metrics));
        let without_certificate = Router::new()
            .route("/health", get(health::health_without_certificate))
            .route("/ready", get(health::ready_without_certificate))
            .fallback(certificate_required);
        let finished =
            |routes: Router<HttpState>| routes.layer(middleware::from_fn(within_time)).with_state(state.clone());
        let (probes, api) = (finished(probes), api.map(Arc::new));
        Self {
            gate: state.gate.clone(),
            outages: Outages::of(&state.backend),
            routes: probes
                .merge(console::routes(console))
                .merge(mqtt_socket::routes(api.clone(), mqtt))
                .merge(api::routes(api)),
            routes_without_certificate: (tls == HttpTls::Mutual).then(|| finished(without_certificate)),
        }
    }

    /// Only the routes of the registry of schemas.
    pub(crate) fn of_registry(gate: Gate, api: Api, tls: HttpTls) -> Self {
        let routes_without_certificate = (tls == HttpTls::Mutual).then(|| Router::new().fallback(certificate_required));
        Self {
            gate,
            outages: api.outages.clone(),
            routes: api::registry_routes(Arc::new(api)),
            routes_without_certificate,
        }
    }
}

impl Serve for HttpServer {
    /// Returns when the connection ends, and the WebSocket that it may become.
    async fn serve(&self, mut connection: Connection, lifetime: Lifetime) {
        // An outage closes this connection as a stop does: after the answers that are under way.
        let lifetime = Lifetime { stopping: lifetime.stopping.child_token(), ..lifetime };
        let closing = &lifetime.stopping;
        let gate_session = connection.visit(&self.gate, Protocol::Http);
        let throttle = connection.throttle();
        let routes = self.routes_without_certificate.as_ref().filter(|_| connection.certificate().is_none());
        let (routes, requests, turn) = (routes.unwrap_or(&self.routes), TaskTracker::new(), Turn::default());
        let mut builder =
            BOUNDS.server_of_any_version(CallExecutor::new(&lifetime.tasks, &requests, gate_session.place()));
        builder.http2().max_header_list_size(HEAD_BYTES_MAX.try_into().unwrap_or(u32::MAX));
        let mut http1 = builder.http1();
        http1
            .timer(TokioTimer::new())
            .header_read_timeout(HEAD_TIME_MAX)
            .max_buf_size(HEAD_BYTES_MAX)
            // A connection above a limit gets a single answer, so that the next probe of health finds a place.
            .keep_alive(!gate_session.is_refused());
        let service = service_fn(|mut request: http::Request<Incoming>| {
            drop(throttle.on_call());
            liftbridge_listener::note_user_agent(&gate_session, request.headers());
            let activity = gate_session.activity().clone();
            let under_way = UnderWay::begin(&request, &gate_session, &turn, requests.token());
            request.extensions_mut().insert(gate_session.clone());
            request.extensions_mut().insert(throttle.clone());
            request.extensions_mut().insert(ConnectionInUse::new(requests.token()));
            let version = request.version();
            let outages = self.outages.clone();
            let closing = closing.clone();
            let answered = routes.clone().oneshot(request);
            async move {
                let mut answer = match under_way {
                    Ok(under_way) => under_way.answer(answered.await?),
                    Err(refusal) => refusal.into_response(),
                };
                if let Some(RefusalText(text)) = answer.extensions().get() {
                    activity.note_refusal(text);
                }
                outages.close_after(&mut answer, version, &closing);
                Ok::<_, Infallible>(answer)
            }
        });
        let served = builder.serve_connection_with_upgrades(TokioIo::new(connection), service);
        let close_at_outage = async {
            self.outages.until_next().await;
            closing.cancel();
            std::future::pending().await
        };
        let ended = tokio::select! {
            biased;
            ended = lifetime.until_dismissed(&gate_session, &throttle, served, &requests) => ended,
            never = close_at_outage => never,
        };
        if let Err(error) = ended {
            debug!(%error, "connection broke");
        }
        requests.close();
        lifetime.cut.run_until_cancelled(requests.wait()).await;
    }
}

async fn certificate_required() -> (StatusCode, &'static str) {
    (
        StatusCode::FORBIDDEN,
        "this takes a client certificate, as `http.tls` of the server says; `/health` and `/ready` do not\n",
    )
}

async fn within_time(request: Request, next: Next) -> Response {
    match tokio::time::timeout(ANSWER_TIME_MAX, next.run(request)).await {
        Ok(response) => response,
        Err(_) => (StatusCode::SERVICE_UNAVAILABLE, "the answer took too long\n").into_response(),
    }
}
