//! The metrics page for Prometheus.

use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};

use super::HttpState;

const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// All metrics, and the values that the broker reads for this page.
pub(super) async fn metrics(State(state): State<HttpState>) -> Response {
    let Ok(permit) = state.rendering.clone().acquire_owned().await else {
        return StatusCode::SERVICE_UNAVAILABLE.into_response();
    };
    // Rendering thousands of partitions takes long enough to delay other requests, so it runs in its own thread.
    let rendered = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        let Some(backend) = state.backend.get() else { return state.page.render() };
        state.page.render_with(|| backend.broker.show_metrics())
    });
    match rendered.await {
        Ok(page) => ([(header::CONTENT_TYPE, CONTENT_TYPE)], page).into_response(),
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}
