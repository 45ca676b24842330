//! Tells gRPC clients that the server has too many connections.
//!
//! When a gRPC client receives HTTP/2 settings, it assumes that the server has accepted it, and resets its reconnect
//! delay. If the connection then ends, the client connects again at once, hundreds of times a second. But the server
//! must send settings before any answer. So a refused client stays connected for [`REFUSED_TIME`], and the server
//! answers all its calls with an error. If there are too many refused clients as well, further clients get no
//! settings and no answer.

use std::convert::Infallible;
use std::future::{pending, ready};
use std::time::Duration;

use http::Request;
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::time::sleep;
use tokio_util::task::TaskTracker;
use tonic::Status;
use tonic::body::Body;
use tracing::debug;

use super::serve::BOUNDS;
use crate::connection::Connection;
use crate::http2::Http2Bounds;
use crate::lifetime::Lifetime;

/// How long a refused client stays connected. So it connects at most this often.
pub(crate) const REFUSED_TIME: Duration = Duration::from_secs(5);
/// The text of the refusal. Its status code is `UNAVAILABLE`: existing clients then ask another server, or the same
/// one later. After `RESOURCE_EXHAUSTED` they would not.
pub(super) const REFUSAL: &str = "too many connections: close some, or raise `limits.connections` of the server";
/// The server reads only the headers of refused calls.
const REFUSED_BOUNDS: Http2Bounds =
    Http2Bounds { streams_max: 128, stream_window_bytes: 64 * 1024, connection_window_bytes: 64 * 1024, ..BOUNDS };

/// Answers every call on a connection with this text, and ends the connection after [`REFUSED_TIME`].
pub(super) async fn refuse(connection: Connection, lifetime: Lifetime, text: &str) {
    let service =
        service_fn(|_: Request<Incoming>| ready(Ok::<_, Infallible>(Status::unavailable(text).into_http::<Body>())));
    let calls = TaskTracker::new();
    let builder = REFUSED_BOUNDS.server(&lifetime.tasks, &calls);
    let served = builder.serve_connection(TokioIo::new(connection), service);
    // To this connection, the end of its time looks like a stop of the server.
    let refused = Lifetime { stopping: lifetime.stopping.child_token(), ..lifetime };
    let time_is_over = async {
        sleep(REFUSED_TIME).await;
        refused.stopping.cancel();
        pending::<()>().await;
    };
    tokio::select! {
        ended = refused.until_stopped(served, &calls) => {
            if let Err(error) = ended {
                debug!(%error, "connection of a refused client broke");
            }
        }
        () = time_is_over => {}
    }
}
