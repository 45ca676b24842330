//! Sends clients away while this server has lost its cluster, or its disk hangs. Their next connection may reach a
//! healthy server, if a load balancer or the client can choose. A client that comes back is still answered.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderValue, StatusCode, Version, header};
use axum::response::Response;
use liftbridge_broker::Broker;
use tokio::sync::SetOnce;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// How long a new message waits for a leader while the cluster is lost. Its client then hears that it is not stored.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a change waits for anything else. It is longer, because the outcome is unknown after that.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// What clients are told.
pub(crate) const REASON: &str = "this server is cut off from its cluster, so try another one";

/// The outages of the broker, which has none while it starts.
#[derive(Clone, Debug)]
pub(crate) struct Outages(Arc<SetOnce<Broker>>);

impl Outages {
    pub(crate) fn of(backend: &Arc<SetOnce<Broker>>) -> Self {
        Self(Arc::clone(backend))
    }

    /// Whether clients are better off at another server.
    pub(crate) fn is_ongoing(&self) -> bool {
        self.0.get().is_some_and(|broker| broker.has_lost_cluster() || broker.is_out_of_service())
    }

    /// Returns when the next outage begins.
    pub(crate) async fn until_next(&self) {
        self.0.wait().await.until_clients_must_leave().await;
    }

    /// How long a new message may wait for a leader, if its client would wait for this long.
    pub(crate) fn leader_timeout(&self, wanted: Duration) -> Duration {
        if self.is_ongoing() { wanted.min(LEADER_TIMEOUT) } else { wanted }
    }

    /// Waits for the outcome of a change. `None` if an outage begins, or if it takes long while the cluster is lost.
    pub(crate) async fn unless_cut_off<T>(&self, change: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            outcome = change => Some(outcome),
            // The box is made only if the change has to wait.
            () = async { Box::pin(self.until_waiting_is_useless()).await } => None,
        }
    }

    async fn until_waiting_is_useless(&self) {
        let broker = self.0.wait().await;
        let lost_for_long = async {
            broker.until_cluster_is_lost().await;
            if timeout(WAIT_MAX, broker.until_cluster_is_found()).await.is_ok() {
                std::future::pending::<()>().await;
            }
        };
        tokio::select! {
            () = broker.until_clients_must_leave() => {}
            () = lost_for_long => {}
        }
    }

    /// During an outage, makes this answer the last one of its connection. `closing` ends a connection of HTTP/2.
    pub(crate) fn close_after(&self, answer: &mut Response, version: Version, closing: &CancellationToken) {
        // A WebSocket needs the header for its upgrade, and ends with a code of its own.
        if !self.is_ongoing() || answer.status() == StatusCode::SWITCHING_PROTOCOLS {
            return;
        }
        if version == Version::HTTP_2 {
            closing.cancel();
        } else {
            answer.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
    }
}
