//! JetStream's key-value buckets and object stores, and their keys.

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use liftbridge_auth::{Action, Resource};
use liftbridge_broker::{Bucket, BucketKind, KeySearch};
use liftbridge_gate::Need;
use liftbridge_ingest_formats::time_text;
use serde_json::{Value, json};

use super::call::{Call, ROWS_MAX};
use crate::refusal::{Code, Refusal};

/// The buckets whose streams the client may see.
pub(super) fn list(call: &Call<'_>) -> Result<Value, Refusal> {
    let streams = call.broker.jetstream().streams();
    let seen = streams.iter().filter(|stream| call.caller.sees(Resource::stream(stream.name.as_str())));
    let buckets = seen.filter_map(|stream| Some((stream, Bucket::of(stream)?)));
    let buckets = Vec::from_iter(buckets.filter(|(_, bucket)| bucket.name.contains(call.text("find"))));
    let rows = call.page(&buckets)?.map(|(stream, bucket)| {
        json!({
            "name": bucket.name,
            "stream": stream.name.as_str(),
            "has_objects": bucket.kind == BucketKind::Objects,
            "history": bucket.settings.subject_messages_max.map(|count| count.to_string()),
            "age_max_seconds": bucket.settings.age_max.map(|age| age.as_secs()),
            "bytes_max": bucket.settings.bytes_max,
        })
    });
    Ok(json!({ "count": buckets.len(), "rows": Vec::from_iter(rows) }))
}

/// A page of the keys of one bucket.
pub(super) async fn keys(call: &Call<'_>) -> Result<Value, Refusal> {
    call.caller.ask(Need::on(Action::Subscribe, call.text("stream")))?;
    let _place = call.search_place()?;
    let streams = call.broker.jetstream();
    let bucket = streams.stream(call.text("stream")).and_then(|stream| Bucket::of(&stream));
    let bucket = bucket.ok_or_else(|| Refusal::new(Code::NotFound, "there is no such bucket"))?;
    let prefix = bucket.key_prefix();
    let first = call.number("skip")?.unwrap_or_default() as usize;
    let search = KeySearch { bucket, name_part: call.text("find").to_owned(), positions: first..first + ROWS_MAX };
    let page = streams.list_keys(call.caller.owner(), search).await;
    let page = page.map_err(|error| Refusal::unavailable(error.to_string()))?;
    let rows = page.keys.into_iter().map(|key| {
        json!({
            "name": key.name,
            "revision": key.revision.to_string(),
            "time": time_text(key.time),
            "is_deleted": key.is_deleted,
            "value": { "base64": BASE64.encode(&key.value_start), "size": key.size },
        })
    });
    Ok(json!({ "count": page.count, "prefix": prefix, "rows": Vec::from_iter(rows) }))
}
