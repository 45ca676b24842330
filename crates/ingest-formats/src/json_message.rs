//! A message with its key and headers as a JSON object. Readers get messages in this form, so they can publish them
//! again.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use liftbridge_types::{HEADER_COUNT_MAX, Header, Message, time_to_live};
use serde::de::IgnoredAny;
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::bad_row::shown;

/// How many headers are left for those that the server adds.
const ADDED_HEADERS: usize = 4;

/// A message as a sender has written it. It has its value in one of `value`, `value_base64` and `json`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a message: an object with `value`, `value_base64` or `json`")]
pub struct JsonMessage<'a> {
    key: Option<String>,
    key_base64: Option<String>,
    value: Option<String>,
    value_base64: Option<String>,
    #[serde(borrow, default, deserialize_with = "even_if_null")]
    json: Option<&'a RawValue>,
    #[serde(default)]
    headers: BTreeMap<String, String>,
    #[serde(default)]
    headers_base64: BTreeMap<String, String>,
    /// The partition that it is for.
    pub partition: Option<u32>,
    /// For a sender that gets an answer to each message: the id that the answer repeats.
    #[serde(borrow)]
    pub id: Option<&'a RawValue>,
    /// For the same sender: the ack policy of this message.
    pub ack: Option<String>,
    // A message that was read has these, and the new message gets its own.
    #[serde(rename = "offset")]
    _offset: Option<IgnoredAny>,
    #[serde(rename = "timestamp")]
    _timestamp: Option<IgnoredAny>,
    #[serde(rename = "schema_id")]
    _schema_id: Option<IgnoredAny>,
    key_json: Option<IgnoredAny>,
    #[serde(rename = "key_schema_id")]
    _key_schema_id: Option<IgnoredAny>,
    #[serde(rename = "message_type")]
    _message_type: Option<IgnoredAny>,
    #[serde(rename = "key_message_type")]
    _key_message_type: Option<IgnoredAny>,
    #[serde(rename = "decode_error")]
    _decode_error: Option<IgnoredAny>,
    #[serde(rename = "subject")]
    _subject: Option<IgnoredAny>,
    #[serde(rename = "reply_subject")]
    _reply_subject: Option<IgnoredAny>,
}

fn even_if_null<'a, D: Deserializer<'a>>(value: D) -> Result<Option<&'a RawValue>, D::Error> {
    Deserialize::deserialize(value).map(Some)
}

impl<'a> JsonMessage<'a> {
    /// Reads one JSON object.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(json: &'a str) -> Result<Self, String> {
        if !json.trim_start().starts_with('{') {
            return Err("a message must be an object".to_owned());
        }
        serde_json::from_str(json).map_err(|error| without_place(&error))
    }

    /// Whether its value is given as `json`.
    pub fn has_json(&self) -> bool {
        self.json.is_some()
    }

    /// The message. An empty key is no key, as in the gRPC API.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn into_message(self) -> Result<Message, String> {
        let key = match (self.key, self.key_base64) {
            (Some(_), Some(_)) => return Err("a message has only one of `key` and `key_base64`".to_owned()),
            (None, Some(encoded)) => Some(decode("key_base64", &encoded)?),
            (None, None) if self.key_json.is_some() => {
                return Err("`key_json` is not encoded: send the key as `key` or `key_base64`".to_owned());
            }
            (text, None) => text.map(Bytes::from),
        };
        let value = match (self.value, self.value_base64, self.json) {
            (Some(text), None, None) => text.into(),
            (None, Some(encoded), None) => decode("value_base64", &encoded)?,
            (None, None, Some(json)) => Bytes::copy_from_slice(json.get().as_bytes()),
            _ => return Err("a message needs exactly one of `value`, `value_base64` and `json`".to_owned()),
        };
        let mut by_name: BTreeMap<_, _> =
            self.headers.into_iter().map(|(name, text)| (name, Bytes::from(text))).collect();
        for (name, encoded) in self.headers_base64 {
            if by_name.contains_key(&name) {
                return Err(format!("the header `{}` occurs twice", shown(name.as_bytes())));
            }
            by_name.insert(name, decode("headers_base64", &encoded)?);
        }
        let (count, limit) = (by_name.len(), HEADER_COUNT_MAX - ADDED_HEADERS);
        if count > limit {
            return Err(format!("the message has {count} headers, the limit is {limit}"));
        }
        time_to_live(by_name.iter().map(|(name, value)| (name.as_bytes(), &value[..])))
            .map_err(|error| error.to_string())?;
        let headers = by_name.into_iter().map(|(name, value)| Header { name: name.into(), value }).collect();
        Ok(Message { key: key.filter(|key| !key.is_empty()), value, headers })
    }
}

fn decode(member: &str, encoded: &str) -> Result<Bytes, String> {
    STANDARD.decode(encoded).map(Bytes::from).map_err(|_| format!("`{member}` is not base64"))
}

/// The text of an error, short, and without its line and column. Those count from the start of one value.
pub(crate) fn without_place(error: &serde_json::Error) -> String {
    const CHARACTERS_MAX: usize = 300;
    let text = error.to_string();
    text.rsplit_once(" at line ").map_or(&*text, |(reason, _)| reason).chars().take(CHARACTERS_MAX).collect()
}
