//! The metrics page for Prometheus.

use axum::extract::State;
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use liftbridge_auth::Action;
use liftbridge_gate::Need;

use super::login::Requester;
use super::refusal::Refusal;
use crate::serve::HttpState;

const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// All metrics, and the values that the broker reads for this page.
pub(super) async fn metrics(State(state): State<HttpState>, head: Parts) -> Response {
    // Labels name streams. A server that has not opened its metadata has no such labels yet.
    if !state.are_metrics_open
        && state.gate.is_attached()
        && let Err(refusal) = admit(&head).await
    {
        return refusal.into_response();
    }
    match state.inspector.metrics(state.backend.get().cloned()).await {
        Some(page) => ([(header::CONTENT_TYPE, CONTENT_TYPE)], page).into_response(),
        None => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}

async fn admit(head: &Parts) -> Result<(), Refusal> {
    Requester::of(head).log_in_to_probe().await?.ask(Need::on_cluster(Action::ViewMetrics))?;
    Ok(())
}
