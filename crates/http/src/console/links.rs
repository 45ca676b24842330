//! The links to other clusters.

use liftbridge_auth::{Action, Resource};
use liftbridge_gate::Need;
use serde_json::{Value, json};

use super::call::{Call, ROWS_MAX};
use crate::refusal::Refusal;

/// The linked streams that the client may see. Those that need an operator come first.
pub(super) async fn list(call: &Call<'_>) -> Result<Value, Refusal> {
    let mut all = call.broker.links().status(&call.caller.ask(Need::on_cluster(Action::ClusterStatus))?).await;
    all.retain(|it| it.stream.is_empty() || call.caller.sees(Resource::stream(&it.stream)));
    all.sort_by_key(|it| !it.is_degraded);
    let rows = all.iter().take(ROWS_MAX).map(|it| {
        json!({
            "link": it.link,
            "stream": it.stream,
            "kind": it.kind,
            "state": it.state,
            "lag_messages": it.lag_messages,
            "lag_partial": it.is_lag_partial,
            "lag_as_of_ms": it.lag_as_of.map(|time| time.as_nanos() / 1_000_000),
            "missed_offsets": it.missed_offsets,
            "lag_seconds": it.lag.as_secs(),
            "bytes_per_second": it.bytes_per_second,
            "remarks": Vec::from_iter([&it.detail].into_iter().chain(&it.notes).filter(|text| !text.is_empty())),
        })
    });
    Ok(json!({ "rows": Vec::from_iter(rows), "more": all.len().saturating_sub(ROWS_MAX) }))
}
