//! The connections of clients.

use serde_json::{Value, json};

use super::call::Call;
use crate::refusal::Refusal;

pub(super) async fn list(call: &Call<'_>) -> Result<Value, Refusal> {
    let found = call.caller.list_clients(&call.broker, call.text("find").to_owned()).await?;
    let count = found.clients.len() as u64;
    let unanswered =
        |server| format!("Server {server} does not answer, or has an older release. Its clients are missing.");
    let mut missing = Vec::from_iter(found.missing_servers.iter().map(unanswered));
    missing.extend(
        (count < found.count).then(|| format!("These are the busiest {count} of {}. Use the search.", found.count)),
    );
    let now = call.broker.kafka().now();
    let rows = call.page(found.clients)?.map(|client| {
        json!({
            "id": client.id,
            "server": client.server,
            "protocol": client.protocol,
            "address": client.address,
            "user": client.user,
            "client_id": client.client_id,
            "library": client.library,
            "connected_seconds": now.since(client.connected_at).as_secs(),
            "bytes_in": client.in_bytes_per_second,
            "bytes_out": client.out_bytes_per_second,
            "refusal": client.last_refusal.map(|it| json!({ "seconds": now.since(it.at).as_secs(), "text": it.text })),
        })
    });
    Ok(json!({ "count": count, "rows": Vec::from_iter(rows), "missing": missing }))
}
