//! The sessions of MQTT's clients.

use liftbridge_auth::Action;
use serde_json::{Value, json};

use super::call::Call;
use crate::refusal::Refusal;

pub(super) async fn sessions(call: &Call<'_>) -> Result<Value, Refusal> {
    let listed = call.broker.mqtt().list_sessions(&call.ask(Action::Diagnose)?, call.text("find")).await;
    let listed = listed.map_err(|error| Refusal::unavailable(error.to_string()))?;
    let count = listed.sessions.len() as u64;
    let missing =
        (count < listed.count).then(|| format!("These are {count} of {} sessions. Use the search.", listed.count));
    let rows = call.page(listed.sessions)?.map(|session| {
        json!({
            "client_id": session.key.client_id,
            "user": session.key.user,
            "server": session.server,
            "more": session.filter_count.saturating_sub(session.filters.len() as u64),
            "filters": session.filters,
            "lag": session.lag.map(|lag| lag.to_string()),
            "missed": session.missed.to_string(),
            "expires_in_seconds": session.expires_in_seconds,
            "trouble": session.trouble,
        })
    });
    Ok(json!({ "count": count, "rows": Vec::from_iter(rows), "missing": Vec::from_iter(missing) }))
}
