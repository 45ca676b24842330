//! The transactions that hold readers back.

use std::time::SystemTime;

use futures_util::future::try_join_all;
use liftbridge_auth::{Owner, Resource};
use liftbridge_transactions::{ListNames, Name, Outcome};
use liftbridge_types::Timestamp;
use serde_json::{Value, json};

use super::call::{Call, ROWS_MAX};
use crate::refusal::Refusal;

/// How many partitions of one transaction are named.
const PARTITIONS_MAX: usize = 8;

/// The oldest open transactions that the client may see. With `stream`, those of them that have written there.
pub(super) async fn open(call: &Call<'_>) -> Result<Value, Refusal> {
    let mut names = under_way(call, None).await?;
    names.sort_by_key(|name| name.began_at);
    // Only the answer about one name has its partitions.
    let described = try_join_all(names.into_iter().take(ROWS_MAX).map(|it| under_way(call, Some(it.name)))).await?;
    Ok(json!({ "rows": Vec::from_iter(described.iter().flatten().filter_map(|name| row(call, name))) }))
}

async fn under_way(call: &Call<'_>, name: Option<String>) -> Result<Vec<Name>, Refusal> {
    let request = call.caller.admit_list_names(ListNames { name, older_than: Some(0), ..ListNames::default() })?;
    call.broker.admin().list_transactions(&request).await.map_err(|error| Refusal::unavailable(error.to_string()))
}

fn row(call: &Call<'_>, name: &Name) -> Option<Value> {
    let (wanted, mut partitions) = (call.text("stream"), call.broker.admin().partitions_in(name));
    let is_shown = |stream: &str| (wanted.is_empty() || stream == wanted) && call.caller.sees(Resource::stream(stream));
    partitions.retain(|(stream, _)| is_shown(stream.as_str()));
    if partitions.is_empty() && !wanted.is_empty() {
        return None;
    }
    let named = partitions.iter().take(PARTITIONS_MAX).map(|(stream, id)| format!("{stream}/{id}"));
    let began_at = Timestamp::from_nanos(name.began_at.saturating_mul(1_000_000));
    let state = match name.phase.outcome() {
        None => "open",
        Some(Outcome::Commit) => "committing",
        Some(Outcome::Abort) => "aborting",
    };
    Some(json!({
        "name": name.name,
        "owner": name.owner.as_ref().map(Owner::as_str),
        "state": state,
        "seconds": Timestamp::from(SystemTime::now()).since(began_at).as_secs(),
        "timeout_seconds": name.timeout.unsigned_abs().div_ceil(1000),
        "partitions": Vec::from_iter(named),
        "more": partitions.len().saturating_sub(PARTITIONS_MAX),
    }))
}
