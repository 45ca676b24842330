//! How commands show a message, to people and as JSON. The JSON loses nothing: bytes that are not UTF-8 appear in
//! base64, in a field whose name ends in `_base64`.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use liftbridge_client::{ReceivedMessage, Timestamp};
use liftbridge_commitlog::Record;
use liftbridge_schemas::DecodedMessage;
use serde::Serialize;
use serde_json::value::RawValue;

use crate::message_columns::MessageColumns;
use crate::output::printable;
use crate::values;

/// A message as a JSON object.
#[derive(Debug, Serialize)]
pub(crate) struct MessageView<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) partition: Option<u32>,
    pub(crate) offset: u64,
    /// The time in RFC 3339, in UTC, to the nanosecond.
    pub(crate) timestamp: String,
    #[serde(flatten)]
    pub(crate) key: KeyView<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key_json: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key_schema_id: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) key_message_type: Option<String>,
    #[serde(flatten)]
    pub(crate) value: ValueView<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) schema_id: Option<i32>,
    /// The full name of the value's Protobuf message.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) message_type: Option<String>,
    /// Why the value is not shown as JSON, although that was asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) decode_error: Option<String>,
    pub(crate) headers: BTreeMap<&'a str, &'a str>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) headers_base64: BTreeMap<&'a str, String>,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(crate) subject: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(crate) reply_subject: &'a str,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum KeyView<'a> {
    Key(Option<&'a str>),
    KeyBase64(String),
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ValueView<'a> {
    Value(&'a str),
    ValueBase64(String),
    Json(Box<RawValue>),
}

impl<'a> KeyView<'a> {
    pub(crate) fn new(key: Option<&'a [u8]>) -> Self {
        match key.map(std::str::from_utf8).transpose() {
            Ok(text) => Self::Key(text),
            Err(_) => Self::KeyBase64(STANDARD.encode(key.unwrap_or_default())),
        }
    }

    /// The bytes as text for people.
    pub(crate) fn text(&self) -> String {
        match self {
            Self::Key(None) => "-".to_owned(),
            Self::Key(Some("")) => "\"\"".to_owned(),
            Self::Key(Some(text)) => printable(text),
            Self::KeyBase64(text) => format!("base64:{text}"),
        }
    }
}

impl<'a> MessageView<'a> {
    pub(crate) fn new(offset: u64, time: Timestamp, key: Option<&'a [u8]>, value: &'a [u8]) -> Self {
        Self {
            partition: None,
            offset,
            timestamp: values::time_text(time),
            key: KeyView::new(key),
            value: match std::str::from_utf8(value) {
                Ok(text) => ValueView::Value(text),
                Err(_) => ValueView::ValueBase64(STANDARD.encode(value)),
            },
            key_json: None,
            key_schema_id: None,
            key_message_type: None,
            schema_id: None,
            message_type: None,
            decode_error: None,
            headers: BTreeMap::new(),
            headers_base64: BTreeMap::new(),
            subject: "",
            reply_subject: "",
        }
    }

    pub(crate) fn header(&mut self, name: &'a str, value: &'a [u8]) {
        match std::str::from_utf8(value) {
            Ok(text) => drop(self.headers.insert(name, text)),
            Err(_) => drop(self.headers_base64.insert(name, STANDARD.encode(value))),
        }
    }

    /// The view of a message from a log file.
    pub(crate) fn stored(record: &'a Record) -> Self {
        let mut view = Self::new(record.offset.get(), record.time, record.key.as_deref(), &record.value);
        for header in &record.headers {
            // The API requires header names in UTF-8, so a client cannot have stored any other.
            view.header(std::str::from_utf8(&header.name).unwrap_or("(not UTF-8)"), &header.value);
        }
        view
    }

    /// The view of a message from a server. It leaves out the headers `subject` and `reply`, which servers add: the
    /// view has fields for both.
    pub(crate) fn received(message: &'a ReceivedMessage) -> Self {
        let key = message.key.as_deref();
        let mut view = Self::new(message.offset.get(), message.time, key, &message.value);
        view.partition = Some(message.partition.get());
        view.subject = &message.subject;
        view.reply_subject = &message.reply_subject;
        for (name, value) in &message.headers {
            let repeated = match name.as_str() {
                "subject" => value == message.subject.as_bytes(),
                "reply" => value == message.reply_subject.as_bytes(),
                _ => false,
            };
            if !repeated {
                view.header(name, value);
            }
        }
        view
    }

    /// Shows JSON instead of the value's bytes, or says why there is none.
    pub(crate) fn decode(&mut self, message: DecodedMessage) {
        self.key_schema_id = message.key.as_ref().map(|key| key.schema_id);
        self.key_message_type = message.key.as_ref().and_then(|key| key.message_type.clone());
        self.key_json = message.key.and_then(|key| RawValue::from_string(key.json).ok());
        let Some(decoded) = message.value else { return };
        self.message_type = decoded.as_ref().ok().and_then(|it| it.message_type.clone());
        let schema_id = decoded.as_ref().ok().map(|it| it.schema_id);
        match decoded.and_then(|it| RawValue::from_string(it.json).map_err(|error| error.to_string())) {
            Ok(json) => (self.schema_id, self.value) = (schema_id, ValueView::Json(json)),
            Err(reason) => self.decode_error = Some(reason),
        }
    }

    /// The names of the columns of [`Self::text`].
    pub(crate) fn header_row(&self, columns: &mut MessageColumns) -> String {
        let partition = self.partition.map(|_| columns.partition.fill("PARTITION".to_owned()) + "  ");
        let (offset, key) = (columns.offset.fill("OFFSET".to_owned()), columns.key.fill("KEY".to_owned()));
        let time_width = self.timestamp.len();
        format!("{}{offset}  {:time_width$}  {key}  VALUE", partition.unwrap_or_default(), "TIME")
    }

    /// One line for people, in columns with the previous lines. Only characters that control a terminal are escaped,
    /// so a line feed looks like a backslash with an `n`. `--format json` shows the difference.
    pub(crate) fn text(&self, columns: &mut MessageColumns) -> String {
        let partition = self.partition.map(|partition| columns.partition.fill(partition.to_string()) + "  ");
        let partition = partition.unwrap_or_default();
        let offset = columns.offset.fill(self.offset.to_string());
        let key =
            columns.key.fill(self.key_json.as_ref().map_or_else(|| self.key.text(), |json| printable(json.get())));
        let value = match &self.value {
            ValueView::Value(text) => printable(text),
            ValueView::ValueBase64(text) => format!("base64:{text}"),
            ValueView::Json(json) => match &self.message_type {
                Some(name) => printable(&format!("{name} {}", json.get())),
                None => printable(json.get()),
            },
        };
        let plain = self.headers.iter().map(|(name, value)| format!("  {}={}", printable(name), printable(value)));
        let encoded = self.headers_base64.iter().map(|(name, value)| format!("  {}=base64:{value}", printable(name)));
        let undecoded = self.decode_error.iter().map(|reason| format!("  decode_error: {}", printable(reason)));
        let headers: String = plain.chain(encoded).chain(undecoded).collect();
        format!("{partition}{offset}  {}  {key}  {value}{headers}", self.timestamp)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use liftbridge_client::{Offset, PartitionId};

    use super::*;

    fn message(key: Option<&'static [u8]>, value: &'static [u8], headers: &[(&str, &'static [u8])]) -> ReceivedMessage {
        ReceivedMessage {
            stream: "foo".to_owned(),
            partition: PartitionId::default(),
            offset: Offset::new(3),
            time: Timestamp::EPOCH,
            key: key.map(Into::into),
            value: value.into(),
            headers: headers.iter().map(|&(name, value)| (name.to_owned(), value.into())).collect::<HashMap<_, _>>(),
            subject: "foo".to_owned(),
            reply_subject: String::new(),
        }
    }

    #[track_caller]
    fn check(message: &ReceivedMessage, expected: &str) {
        let json = serde_json::to_string(&MessageView::received(message)).unwrap();
        let expected = expected.replace("TIME", "\"1970-01-01T00:00:00.000000000Z\"");
        assert_eq!(json, expected);
    }

    #[test]
    fn text_stays_text_and_other_bytes_become_base64() {
        check(
            &message(Some(b"k"), b"v\n", &[("h", b"x"), ("subject", b"foo"), ("reply", b"")]),
            r#"{"partition":0,"offset":3,"timestamp":TIME,"key":"k","value":"v\n","headers":{"h":"x"},"subject":"foo"}"#,
        );
        check(
            &message(None, b"\xff", &[("h", b"\xfe")]),
            r#"{"partition":0,"offset":3,"timestamp":TIME,"key":null,"value_base64":"/w==","headers":{},"headers_base64":{"h":"/g=="},"subject":"foo"}"#,
        );
        check(
            &message(Some(b"\xff"), b"", &[("subject", b"other")]),
            r#"{"partition":0,"offset":3,"timestamp":TIME,"key_base64":"/w==","value":"","headers":{"subject":"other"},"subject":"foo"}"#,
        );
    }

    #[test]
    fn lines_for_people_stay_on_one_line() {
        check_text(Some(b"a\nb"), b"c\x1b[2Jd", "a\\nb      c\\u{1b}[2Jd");
    }

    #[test]
    fn lines_for_people_show_text_as_it_is_and_keep_their_columns() {
        check_text(Some(b"k"), br#"{"id": 7, "path": "C:\new"}"#, r#"k         {"id": 7, "path": "C:\new"}"#);
        check_text(None, "it's café".as_bytes(), "-         it's café");
        check_text(Some(b""), b"\xff", "\"\"        base64:/w==");
    }

    #[track_caller]
    fn check_text(key: Option<&'static [u8]>, value: &'static [u8], expected: &str) {
        let text = MessageView::received(&message(key, value, &[])).text(&mut MessageColumns::default());
        assert_eq!(text, format!("0    3         1970-01-01T00:00:00.000000000Z  {expected}"));
    }
}
