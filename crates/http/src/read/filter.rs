//! Which messages a search wants, and what is known about each of them.

use std::borrow::Cow;
use std::sync::Arc;

use liftbridge_broker::{Decoding, Record, empty_means_null, kafka_producer_time, record_copy, record_memory_bytes};
use liftbridge_ingest_formats::{json_string, msgpack_as_json};
use liftbridge_pool::Claim;
use liftbridge_schemas::{Decoded, DecodedMessage};
use liftbridge_types::Timestamp;
use memchr::memmem;

use super::condition::{Condition, lower_case};
use super::decoder::Output;
use crate::context::Caller;
use crate::refusal::Refusal;

const RENDERED_INLINE_BYTES_MAX: usize = 4096;

/// The conditions of a search. An empty one is always met.
#[derive(Debug, Default)]
pub(crate) struct Filter {
    key: String,
    /// In lower case.
    text: Vec<u8>,
    /// A name, or `name=value`.
    header: String,
    fields: Option<Condition>,
}

/// A message that has passed a filter. It has memory of its own.
#[derive(Debug)]
pub(crate) struct Match {
    pub(crate) record: Record,
    pub(crate) decoded: DecodedValue,
    pub(crate) decoded_key: Option<Decoded>,
    /// The matches of one step share their claim.
    pub(super) _memory: Option<Arc<Claim>>,
}

/// What a value is besides its bytes.
#[derive(Debug)]
pub(crate) enum DecodedValue {
    Nothing,
    Schema(Decoded),
    /// As JSON.
    MessagePack(String),
    /// It should have a schema, and cannot be decoded for this reason.
    Failed(String),
}

impl Filter {
    /// `text_of` gives each parameter, or an empty text.
    pub(crate) fn new<'a>(text_of: impl Fn(&str) -> &'a str) -> Result<Self, Refusal> {
        let [key, text, header, fields] = ["key", "text", "header", "where"].map(text_of);
        let text = lower_case(text.as_bytes());
        let fields = Condition::parse(fields)?;
        Ok(Self { key: key.to_owned(), text, header: header.to_owned(), fields })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.key.is_empty() && self.header.is_empty() && !self.looks_at_values()
    }

    pub(crate) fn looks_at_values(&self) -> bool {
        !self.text.is_empty() || self.fields.is_some()
    }

    /// Whether the key and the headers pass.
    pub(crate) fn passes_head(&self, record: &Record) -> bool {
        let (name, value) =
            self.header.split_once('=').map_or((&*self.header, None), |(name, value)| (name, Some(value)));
        let mut headers = record.headers.iter();
        (self.key.is_empty() || record.key.as_deref() == Some(self.key.as_bytes()))
            && (name.is_empty() || headers.any(|it| it.name == name && value.is_none_or(|value| it.value == value)))
    }

    /// Texts and fields are searched in the decoded value, if there is one.
    pub(crate) fn apply(&self, record: &Record, decoding: Option<&Decoding>) -> Option<Match> {
        let message =
            self.passes_head(record).then(|| decoding.map(|it| it.decode_if_encoded(record)).unwrap_or_default())?;
        let decoded = DecodedValue::of(record, message.value);
        let value = decoded.json().map_or(&record.value[..], str::as_bytes);
        let has_fields =
            self.fields.as_ref().is_none_or(|fields| std::str::from_utf8(value).is_ok_and(|json| fields.holds(json)));
        (has_fields && self.has_text(value)).then(|| Match {
            record: record_copy(record),
            decoded,
            decoded_key: message.key,
            _memory: None,
        })
    }

    fn has_text(&self, value: &[u8]) -> bool {
        let is_in = |value: &[u8]| memmem::find(&lower_case(value), &self.text).is_some();
        self.text.is_empty() || is_in(value) || (value.contains(&b'\\') && is_in(unescaped(value).as_bytes()))
    }
}

/// The strings of JSON without their escapes. Python writes `Zoë` as `Zo\u00eb`.
fn unescaped(value: &[u8]) -> String {
    let (text, mut plain) = (String::from_utf8_lossy(value), String::new());
    let (mut start, mut is_in_string, mut is_escaped) = (0, false, false);
    for (at, byte) in text.bytes().enumerate() {
        if byte == b'"' && !is_escaped {
            if is_in_string {
                let string = &text[start - 1..=at];
                plain.extend([json_string(string).unwrap_or(Cow::Borrowed(&text[start..at])), Cow::Borrowed("\"")]);
            } else {
                plain.push_str(&text[start..=at]);
            }
            (start, is_in_string) = (at + 1, !is_in_string);
        }
        is_escaped = is_in_string && !is_escaped && byte == b'\\';
    }
    plain + &text[start..]
}

impl DecodedValue {
    fn of(record: &Record, by_schema: Option<Result<Decoded, String>>) -> Self {
        match by_schema {
            Some(decoded) => decoded.map_or_else(Self::Failed, Self::Schema),
            None => msgpack_as_json(&record.value).map_or(Self::Nothing, Self::MessagePack),
        }
    }

    pub(crate) fn json(&self) -> Option<&str> {
        match self {
            Self::Schema(Decoded { json, .. }) | Self::MessagePack(json) => Some(json),
            Self::Nothing | Self::Failed(_) => None,
        }
    }
}

impl Match {
    /// A message whose memory the caller has claimed.
    pub(crate) fn new(record: Record, message: DecodedMessage) -> Self {
        let decoded = match message.value {
            Some(Ok(decoded)) => DecodedValue::Schema(decoded),
            Some(Err(reason)) => DecodedValue::Failed(reason),
            None => DecodedValue::Nothing,
        };
        Self { record, decoded, decoded_key: message.key, _memory: None }
    }

    /// Makes a row or a view of it. That parses its JSON again and again, so a large one goes to the compute pool.
    pub(crate) async fn render<T: Send + 'static>(
        self,
        caller: &Caller,
        render: impl FnOnce(Self) -> T + Send + 'static,
    ) -> T {
        if self.memory_bytes() <= RENDERED_INLINE_BYTES_MAX {
            tokio::task::consume_budget().await;
            return render(self);
        }
        caller.broker.compute().run(Some(caller.gate.owner()), move || render(self)).await
    }

    /// The decoded value, or else the value if it is UTF-8.
    pub(crate) fn text(&self) -> Option<&str> {
        self.decoded.json().or_else(|| std::str::from_utf8(&self.record.value).ok())
    }

    /// Whether it has no value, not even an empty one.
    pub(crate) fn is_null(&self) -> bool {
        self.record.value.is_empty() && empty_means_null(self.record.key.is_some(), self.headers())
    }

    /// The time that a Kafka producer has given it.
    pub(crate) fn producer_time(&self) -> Option<Timestamp> {
        kafka_producer_time(self.headers())
    }

    fn headers(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.record.headers.iter().map(|it| (&it.name[..], &it.value[..]))
    }

    pub(super) fn memory_bytes(&self) -> usize {
        record_memory_bytes(&self.record)
            + self.decoded.json().map_or(0, str::len)
            + self.decoded_key.as_ref().map_or(0, |key| key.json.len())
    }
}

impl Output for Option<Match> {
    fn memory_bytes(&self) -> usize {
        self.as_ref().map_or(0, Match::memory_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_found_in_any_case_and_behind_escapes() {
        let has = |text: &'static str, value: &[u8]| {
            Filter::new(|name| if name == "text" { text } else { "" }).unwrap().has_text(value)
        };
        assert!(has("ZOË", br#"{"name": "Zo\u00eb"}"#) && has(r#"e": "zoë""#, br#"{"name": "Zo\u00eb"}"#));
        assert!(has("u00eb", br#"{"name": "Zo\u00eb"}"#) && has("a/b", br#"["\\", "a\/b"]"#));
        assert!(has("rain", b"\xff \\ \" RAIN") && !has("zoe", br#""Zo\u00eb"#));
    }
}
