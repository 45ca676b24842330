//! The routes for health and readiness.

use std::time::Duration;

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::HttpState;

/// How long a readiness probe waits while the broker starts, which usually takes milliseconds. Kubernetes gives up
/// after a second.
const STARTING_PATIENCE: Duration = Duration::from_millis(700);

/// Answers that the process is alive.
pub(super) async fn health() -> Response {
    answer(StatusCode::OK, &json!({ "status": "alive", "version": env!("CARGO_PKG_VERSION") }))
}

/// Answers whether the server accepts requests. If not, the answer says what it waits for.
pub(super) async fn ready(State(state): State<HttpState>) -> Response {
    match readiness(&state).await {
        Ok(()) => answer(StatusCode::OK, &json!({ "ready": true })),
        Err(reason) => answer(StatusCode::SERVICE_UNAVAILABLE, &json!({ "ready": false, "reason": reason })),
    }
}

/// The same for clients without a certificate, if other clients need one. It leaves out the version, because an
/// attacker could look up the known faults of that version.
pub(super) async fn health_without_certificate() -> Response {
    answer(StatusCode::OK, &json!({ "status": "alive" }))
}

/// Like [`ready`], for clients without a certificate. It leaves out the reason, which may name other servers and
/// files.
pub(super) async fn ready_without_certificate(State(state): State<HttpState>) -> Response {
    match readiness(&state).await {
        Ok(()) => answer(StatusCode::OK, &json!({ "ready": true })),
        Err(_) => answer(StatusCode::SERVICE_UNAVAILABLE, &json!({ "ready": false })),
    }
}

async fn readiness(state: &HttpState) -> Result<(), String> {
    let leaving = &state.lifetime.leaving;
    // Ignore a timeout here: the code below checks whether the broker has started.
    let _ = timeout(STARTING_PATIENCE, leaving.run_until_cancelled(state.backend.wait())).await;
    if leaving.is_cancelled() {
        return Err("the server is stopping".to_owned());
    }
    state.backend.get().ok_or("the broker is starting")?.ready()
}

fn answer(status: StatusCode, body: &Value) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json")], format!("{body}\n")).into_response()
}
