//! A message as the pages get it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use liftbridge_ingest_formats::{JsonMember, json_members, json_string, time_text};
use serde_json::{Value, json};

use crate::read::{DecodedValue, Match};

/// How much of a message is shown.
const VALUE_BYTES_MAX: usize = 64 * 1024;
const NAME_BYTES_MAX: usize = 1024;
const HEADERS_MAX: usize = 64;
const FIELDS_MAX: usize = 40;
const FIELD_BYTES_MAX: usize = 200;
/// The fields of deeper objects get no columns of their own.
const FIELD_DEPTH_MAX: usize = 3;

pub(super) fn view(partition: u32, found: &Match) -> Value {
    let record = &found.record;
    let headers =
        record.headers.iter().take(HEADERS_MAX).map(|it| [&it.name, &it.value].map(|part| bytes(part, NAME_BYTES_MAX)));
    let mut fields = Vec::new();
    add_fields("", found.text().and_then(json_members).unwrap_or_default(), 1, &mut fields);
    let mut view = json!({
        "partition": partition,
        "offset": record.offset.to_string(),
        "time": time_text(record.time),
        "producer_time": found.producer_time().map(time_text),
        "key": record.key.as_ref().map(|key| bytes(key, NAME_BYTES_MAX)),
        "decoded_key": found.decoded_key.as_ref().map(|key| bytes(key.json.as_bytes(), NAME_BYTES_MAX)),
        "value": bytes(&record.value, VALUE_BYTES_MAX),
        "is_null": found.is_null(),
        "decoded": found.decoded.json().map(|json| bytes(json.as_bytes(), VALUE_BYTES_MAX)),
        "fields": fields,
        "headers": Vec::from_iter(headers),
        "header_count": record.headers.len(),
    });
    match &found.decoded {
        DecodedValue::Schema(decoded) => view["schema_id"] = decoded.schema_id.into(),
        DecodedValue::Failed(reason) => view["decode_error"] = reason.as_str().into(),
        DecodedValue::MessagePack(_) | DecodedValue::Nothing => {}
    }
    view
}

/// About the size of its view.
pub(super) fn shown_bytes(found: &Match) -> usize {
    let decoded = found.decoded.json().map_or(0, str::len).min(VALUE_BYTES_MAX);
    liftbridge_broker::record_bytes(&found.record).min(VALUE_BYTES_MAX * 3) + decoded
}

/// Adds a pair of path and text for each field. The text of a null is null. A field with too long a path is left out.
fn add_fields(prefix: &str, members: Vec<JsonMember<'_>>, depth: usize, fields: &mut Vec<Value>) {
    for JsonMember { name, json } in members {
        if fields.len() == FIELDS_MAX {
            return;
        }
        let path = format!("{prefix}{name}");
        if path.len() > FIELD_BYTES_MAX {
            continue;
        }

        let inner = if depth < FIELD_DEPTH_MAX { json_members(json).unwrap_or_default() } else { Vec::new() };
        if inner.is_empty() {
            let text = (json != "null").then(|| shortened(json_string(json).as_deref().unwrap_or(json)));
            fields.push(json!([path, text]));
        } else {
            add_fields(&format!("{path}."), inner, depth + 1, fields);
        }
    }
}

fn shortened(text: &str) -> String {
    let end = text.floor_char_boundary(FIELD_BYTES_MAX);
    if end < text.len() { format!("{}…", &text[..end]) } else { text.to_owned() }
}

fn bytes(bytes: &[u8], most: usize) -> Value {
    json!({ "base64": STANDARD.encode(&bytes[..bytes.len().min(most)]), "size": bytes.len() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fields_after_a_long_name_get_columns() {
        let long = "n".repeat(FIELD_BYTES_MAX + 1);
        let value = format!(r#"{{"a":1,"{long}":2,"b":{{"{long}":3,"c":"x"}},"d":null}}"#);
        let mut fields = Vec::new();
        add_fields("", json_members(&value).unwrap(), 1, &mut fields);
        assert_eq!(Value::Array(fields), json!([["a", "1"], ["b.c", "x"], ["d", null]]));
    }
}
