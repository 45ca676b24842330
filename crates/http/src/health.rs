//! The routes for health and readiness.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use axum::extract::{RawQuery, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use tokio::time::timeout;

use super::parameters::{Parameters, header_text};
use crate::serve::HttpState;

/// The parameter of `/ready` with the longest wait for the server's replicas, in seconds.
pub(super) const CATCH_UP: &str = "catch_up";
const CATCH_UP_SECONDS_MAX: u64 = 24 * 60 * 60;
/// How long a readiness probe waits while the broker starts, which usually takes milliseconds. Kubernetes gives up
/// after a second.
const STARTING_TIMEOUT: Duration = Duration::from_millis(700);

/// Keeps a server that has started from being ready while its replicas catch up. A rolling upgrade stops the next
/// server as soon as this one is ready.
#[derive(Debug, Default)]
pub(crate) struct CatchUp {
    first_asked: OnceLock<Instant>,
    /// A replica that falls behind later must not take the server away from its clients.
    is_done: AtomicBool,
}

impl CatchUp {
    fn check(&self, now: Instant, time_max: Duration, behind: impl FnOnce() -> usize) -> Result<(), String> {
        let waited = now.saturating_duration_since(*self.first_asked.get_or_init(|| now));
        if self.is_done.load(Ordering::Relaxed) || waited >= time_max {
            return Ok(());
        }
        match behind() {
            0 => self.is_done.store(true, Ordering::Relaxed),
            count => return Err(format!("{count} replicas of this server are catching up")),
        }
        Ok(())
    }
}

/// Whether the client expects the answers of InfluxDB, which has the same two paths. Its libraries and tools name
/// themselves, and only they write `Token` before their credentials.
fn is_influx_client(headers: &HeaderMap) -> bool {
    let agent = header_text(headers, "user-agent").to_ascii_lowercase();
    agent.contains("influx")
        || agent.contains("telegraf")
        || header_text(headers, "authorization").starts_with("Token ")
}

fn alive(headers: &HeaderMap) -> Value {
    if is_influx_client(headers) {
        json!({ "name": "liftbridge", "message": "ready for writes", "status": "pass", "checks": [] })
    } else {
        json!({ "status": "alive" })
    }
}

/// Answers that the process is alive.
pub(super) async fn health(headers: HeaderMap) -> Response {
    let mut body = alive(&headers);
    body["version"] = env!("CARGO_PKG_VERSION").into();
    answer(StatusCode::OK, &body)
}

/// Answers whether the server accepts requests. If not, the answer says what it waits for.
pub(super) async fn ready(State(state): State<HttpState>, RawQuery(query): RawQuery, headers: HeaderMap) -> Response {
    answer_readiness(&state, query, &headers, |reason| json!({ "ready": false, "reason": reason })).await
}

/// The same for clients without a certificate, if other clients need one. It leaves out the version, because an
/// attacker could look up the known faults of that version.
pub(super) async fn health_without_certificate(headers: HeaderMap) -> Response {
    answer(StatusCode::OK, &alive(&headers))
}

/// Like [`ready`], for clients without a certificate. It leaves out the reason, which may name other servers and
/// files.
pub(super) async fn ready_without_certificate(
    State(state): State<HttpState>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Response {
    answer_readiness(&state, query, &headers, |_| json!({ "ready": false })).await
}

async fn answer_readiness(
    state: &HttpState,
    query: Option<String>,
    headers: &HeaderMap,
    not_ready: impl FnOnce(String) -> Value,
) -> Response {
    let parameters = Parameters::parse_ignoring_others(query.unwrap_or_default().as_bytes(), &[&[CATCH_UP]]);
    let catch_up = match parameters.and_then(|mut given| given.number(CATCH_UP, 0..=CATCH_UP_SECONDS_MAX)) {
        Ok(seconds) => seconds.map(Duration::from_secs),
        Err(refusal) => return refusal.into_response(),
    };
    match readiness(state, catch_up).await {
        Ok(()) if is_influx_client(headers) => answer(StatusCode::OK, &json!({ "ready": true, "status": "ready" })),
        Ok(()) => answer(StatusCode::OK, &json!({ "ready": true })),
        Err(reason) => answer(StatusCode::SERVICE_UNAVAILABLE, &not_ready(reason)),
    }
}

async fn readiness(state: &HttpState, catch_up: Option<Duration>) -> Result<(), String> {
    let leaving = &state.lifetime.leaving;
    // Ignore a timeout here: the code below checks whether the broker has started.
    let _ = timeout(STARTING_TIMEOUT, leaving.run_until_cancelled(state.backend.wait())).await;
    if leaving.is_cancelled() {
        return Err("the server is stopping".to_owned());
    }
    let broker = state.backend.get().ok_or("the broker is starting")?;
    broker.ready()?;
    broker.check_fitness()?;
    catch_up.map_or(Ok(()), |time_max| state.catch_up.check(Instant::now(), time_max, || broker.replicas_catching_up()))
}

fn answer(status: StatusCode, body: &Value) -> Response {
    (status, [(header::CONTENT_TYPE, "application/json")], format!("{body}\n")).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_waits_for_its_replicas_once_and_not_for_ever() {
        let (start, minute) = (Instant::now(), Duration::from_mins(1));
        let (stuck, quick) = (CatchUp::default(), CatchUp::default());
        assert_eq!(stuck.check(start, minute, || 2).unwrap_err(), "2 replicas of this server are catching up");
        assert_eq!(stuck.check(start + minute, minute, || 2), Ok(()));
        assert_eq!([1, 0, 1].map(|behind| quick.check(start, minute, || behind).is_ok()), [false, true, true]);
    }

    #[test]
    fn only_clients_of_influxdb_get_its_status() {
        for (name, value, status) in [
            ("user-agent", "influxdb-client-go/2.14.0 (linux; amd64)", "pass"),
            ("user-agent", "Telegraf/1.36", "pass"),
            ("authorization", "Token any", "pass"),
            ("user-agent", "kube-probe/1.34", "alive"),
        ] {
            let headers = HeaderMap::from_iter([(name.parse().unwrap(), value.parse().unwrap())]);
            assert_eq!(alive(&headers)["status"], status, "{value}");
        }
    }
}
