//! Reads and writes JSON as nats-server does.

use std::collections::BTreeMap;

use liftbridge_nats::{API_LEVEL, ApiError, NATS_SERVER};
use liftbridge_types::{TimeText, Timestamp, parse_time};
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value};

/// The largest request. A configuration is stored in the metadata, which every server keeps in memory.
pub(crate) const REQUEST_BYTES_MAX: usize = 32 * 1024;
/// What Go writes for a time that is not set.
const NO_TIME: &str = "0001-01-01T00:00:00Z";
/// The keys in a configuration's `metadata` that belong to the server begin with this.
const OWN_METADATA: &str = "_nats.";

/// The fields of a request.
pub(crate) type Fields = Map<String, Value>;

/// A field that we do not carry out.
pub(crate) struct Unsupported {
    pub(crate) field: &'static str,
    pub(crate) alternative: &'static str,
}

/// A time in a request or an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Time(pub(crate) Timestamp);

impl Time {
    pub(crate) fn text(self) -> String {
        let text = String::from_utf8_lossy(TimeText::from(self.0).as_bytes()).into_owned();
        // Go leaves out the zeros at the end of a fraction, and clients compare the texts.
        let Some((seconds, fraction)) = text.trim_end_matches('Z').split_once('.') else { return text };
        let fraction = fraction.trim_end_matches('0');
        format!("{seconds}{}{fraction}Z", if fraction.is_empty() { "" } else { "." })
    }

    /// The text for a field that is never left out.
    pub(crate) fn text_of(time: Option<Self>) -> String {
        time.map_or_else(|| NO_TIME.to_owned(), Self::text)
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text())
    }
}

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        // Our own parser also takes a time such as `-1h`, which has no meaning here.
        let written = parse_time(&text, Timestamp::EPOCH).ok().filter(|_| text.contains('T'));
        let expected = "a time must look like 2026-12-24T10:00:00Z, and lie between the years 1678 and 2261";
        written.map(|written| Self(written.time)).ok_or_else(|| D::Error::custom(expected))
    }
}

/// The fields of a request that are set. An empty request has none.
pub(crate) fn fields_of(request: &[u8]) -> Result<Fields, ApiError> {
    if request.len() > REQUEST_BYTES_MAX {
        return Err(ApiError::bad_request(format!("a request may have at most {REQUEST_BYTES_MAX} bytes")));
    }
    if request.trim_ascii().is_empty() {
        return Ok(Fields::new());
    }
    serde_json::from_slice::<Option<Fields>>(request).map(|it| without_unset(it.unwrap_or_default())).map_err(invalid)
}

/// Leaves out what clients send for a field that is not set.
pub(crate) fn without_unset(mut fields: Fields) -> Fields {
    fields.retain(|_, value| !value.is_null() && value != NO_TIME);
    fields
}

/// Takes the unsupported fields out. If one of them asks for something, returns the text of its refusal.
pub(crate) fn remove_unsupported(fields: &mut Fields, unsupported: &[Unsupported]) -> Result<(), String> {
    for Unsupported { field, alternative } in unsupported {
        if fields.remove(*field).is_some_and(|value| !is_empty(&value)) {
            return Err(format!("`{field}` is not supported: {alternative}"));
        }
    }
    Ok(())
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(is_set) => !is_set,
        Value::Number(number) => number.as_f64() == Some(0.0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.values().all(is_empty),
    }
}

/// Reads a request from its fields.
pub(crate) fn read<T: DeserializeOwned>(fields: Fields) -> Result<T, ApiError> {
    serde_json::from_value(Value::Object(fields)).map_err(invalid)
}

/// Reads a request.
pub(crate) fn parse<T: DeserializeOwned>(request: &[u8]) -> Result<T, ApiError> {
    read(fields_of(request)?)
}

fn invalid(error: serde_json::Error) -> ApiError {
    let text = error.to_string();
    // The list of all known fields would hide the reason.
    let reason = text.split_once(", expected one of").map_or(text.as_str(), |(reason, _)| reason);
    ApiError::new(400, 10025, format!("invalid JSON: {reason}"))
}

/// The text of a value. Writing cannot fail, because all of our maps have texts as their keys.
pub(crate) fn write(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

/// Whether a field has the value that Go leaves out.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Removes what the server has added to a configuration that a client sends back.
pub(crate) fn remove_own_metadata(metadata: &mut BTreeMap<String, String>) {
    metadata.retain(|key, _| !key.starts_with(OWN_METADATA));
}

/// Tells a client which level of the API the server has, and which one this configuration needs.
pub(crate) fn add_own_metadata(metadata: &mut BTreeMap<String, String>, required_level: u32) {
    let own = [("level", API_LEVEL.to_string()), ("req.level", required_level.to_string())];
    metadata.extend(own.map(|(key, value)| (format!("{OWN_METADATA}{key}"), value)));
    metadata.insert(format!("{OWN_METADATA}ver"), NATS_SERVER.to_owned());
}
