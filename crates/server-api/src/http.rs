//! The HTTP listener, with the routes for health, readiness and metrics.
//!
//! It answers while the broker is still starting. So a slow start can be distinguished from a dead process.

mod health;
mod metrics;
mod under_way;

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use liftbridge_broker::Broker;
use tokio::sync::{Semaphore, SetOnce};
use tokio_util::task::TaskTracker;
use tower::ServiceExt;
use tracing::debug;

use crate::connection::Connection;
use crate::lifetime::Lifetime;
use crate::listener::Serve;
use crate::metrics_page::MetricsPage;
use under_way::UnderWay;

/// The answer to a client above the limit of connections.
pub(crate) const REFUSAL: &[u8] =
    b"HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\ncontent-length: 21\r\n\r\ntoo many connections\n";
/// The answer to a client that uses plain HTTP where the server uses TLS.
pub(crate) const TLS_WANTED: &[u8] =
    b"HTTP/1.1 400 Bad Request\r\nconnection: close\r\ncontent-length: 38\r\n\r\nTLS is spoken here: ask with https://\n";
/// How long a client may take to send the head of a request, and how long it may stay connected between two requests.
const HEAD_TIME_MAX: Duration = Duration::from_secs(30);
/// How long an answer may take.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
/// The largest head of a request, in bytes.
const HEAD_BYTES_MAX: usize = 16 * 1024;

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
    pub(crate) broker: Arc<SetOnce<Broker>>,
    pub(crate) lifetime: Lifetime,
    pub(crate) page: MetricsPage,
    /// Only one metrics page is rendered at a time.
    pub(crate) rendering: Arc<Semaphore>,
}

/// Serves the routes.
#[derive(Clone, Debug)]
pub(crate) struct HttpServer {
    routes: Router,
    /// The routes for clients without a certificate, if other clients need one.
    routes_without_certificate: Option<Router>,
}

impl HttpServer {
    /// Routes that use `state`.
    pub(crate) fn new(state: HttpState, tls: HttpTls) -> Self {
        let routes = Router::new()
            .route("/health", get(health::health))
            .route("/ready", get(health::ready))
            .route("/metrics", get(metrics::metrics));
        let without_certificate = Router::new()
            .route("/health", get(health::health_without_certificate))
            .route("/ready", get(health::ready_without_certificate))
            .fallback(certificate_required);
        let finished =
            |routes: Router<HttpState>| routes.layer(middleware::from_fn(within_time)).with_state(state.clone());
        let routes_without_certificate = (tls == HttpTls::Mutual).then(|| finished(without_certificate));
        Self { routes: finished(routes), routes_without_certificate }
    }

    /// The routes that the client of this connection may use.
    fn routes_for(&self, connection: &Connection) -> &Router {
        let open = self.routes_without_certificate.as_ref().filter(|_| !connection.has_certificate());
        open.unwrap_or(&self.routes)
    }
}

impl Serve for HttpServer {
    async fn serve(&self, connection: Connection, lifetime: Lifetime) {
        let mut builder = http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(HEAD_TIME_MAX).max_buf_size(HEAD_BYTES_MAX);
        let requests = TaskTracker::new();
        let routes = self.routes_for(&connection);
        let service = service_fn(|request: http::Request<Incoming>| {
            let (under_way, answered) = (requests.token(), routes.clone().oneshot(request));
            async move { answered.await.map(|answer| answer.map(|body| UnderWay::new(body, under_way))) }
        });
        let served = builder.serve_connection(TokioIo::new(connection), service);
        if let Err(error) = lifetime.until_stopped(served, &requests).await {
            debug!(%error, "connection broke");
        }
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

#[cfg(test)]
mod tests;
