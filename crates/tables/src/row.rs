//! A message, as a table takes it.

use std::borrow::Cow;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use liftbridge_ingest_formats::{FORMAT_HEADER, Format, JsonMember, json_members, json_string};
use liftbridge_schemas::{DataField, DataType, Decoded};
use liftbridge_types::{Offset, Timestamp};
use serde::Serialize;
use serde_json::json;

use crate::cell::Cell;

/// The headers of most messages fit in here as JSON, so their buffer need not grow.
const USUAL_OBJECT_BYTES: usize = 128;

/// The columns before the fields, and those after them. Their names get a prefix, because fields are often called
/// `time` or `key`, and because `offset` and `partition` are reserved in SQL.
pub(crate) const HEAD: [(&str, DataType); 7] = [
    ("partition", DataType::Int),
    ("offset", DataType::Long),
    ("time", DataType::Instant),
    ("producer_time", DataType::Instant),
    ("key", DataType::Text),
    ("key_bytes", DataType::Bytes),
    ("headers", DataType::Json),
];
pub(crate) const TAIL: [(&str, DataType); 6] = [
    ("value", DataType::Text),
    ("value_bytes", DataType::Bytes),
    ("tombstone", DataType::Boolean),
    ("schema_id", DataType::Int),
    ("error", DataType::Text),
    ("rest", DataType::Json),
];

/// All columns of a file.
pub(crate) fn with_head_and_tail(fields: &[DataField], prefix: &str) -> Vec<DataField> {
    let prefixed = |(name, data_type)| DataField::new(format!("{prefix}{name}"), data_type);
    [&HEAD.map(prefixed)[..], fields, &TAIL.map(prefixed)].concat()
}

/// The column that a table has once a key has a schema.
pub(crate) const DECODED_KEY: &str = "key_decoded";

/// The column that a table has once a value is a Protobuf message. One schema can have many of those.
pub(crate) const MESSAGE_TYPE: &str = "message_type";

/// One message.
#[derive(Clone, Debug)]
pub struct Row<'a> {
    /// Its partition.
    pub partition: u32,
    /// Its offset.
    pub offset: Offset,
    /// When it was stored.
    pub time: Timestamp,
    /// The time that a Kafka producer has given it.
    pub producer_time: Option<Timestamp>,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its key as JSON, and the type of that, if the key has a schema.
    pub decoded_key: Option<(&'a Decoded, &'a DataType)>,
    /// The names and values of its headers.
    pub headers: Vec<(&'a [u8], &'a [u8])>,
    /// Its value.
    pub content: Content<'a>,
}

/// The value of a message.
#[derive(Clone, Copy, Debug)]
pub enum Content<'a> {
    /// It has none, not even an empty one.
    Tombstone,
    /// It has no schema. A JSON object gets columns all the same.
    Plain(&'a [u8]),
    /// It has a schema of this type.
    Decoded(&'a Decoded, &'a DataType),
    /// It names a schema, and cannot be decoded for this reason.
    Undecoded(&'a [u8], &'a str),
}

impl<'a> Content<'a> {
    /// `None` if the value is no object.
    pub(crate) fn members(self) -> Option<Vec<JsonMember<'a>>> {
        match self {
            Self::Plain(bytes) => json_members(std::str::from_utf8(bytes).ok()?),
            Self::Decoded(decoded, _) => json_members(&decoded.json),
            Self::Tombstone | Self::Undecoded(..) => None,
        }
    }

    /// The cells of [`TAIL`]. An object is in the columns of its members.
    pub(crate) fn tail(self, is_object: bool, rest: &[JsonMember<'_>]) -> [Option<Cell>; TAIL.len()] {
        let [text, bytes] = match self {
            _ if is_object => [None, None],
            Self::Tombstone => [None, None],
            Self::Plain(bytes) => text_or_bytes(bytes),
            Self::Decoded(Decoded { json, .. }, _) => {
                text_or_bytes(json_string(json).unwrap_or(Cow::Borrowed(json)).as_bytes())
            }
            Self::Undecoded(bytes, _) => [None, Some(Cell::bytes(bytes))],
        };
        let members = rest.iter().map(|it| (it.name.clone(), it.json));
        [
            text,
            bytes,
            Some(Cell::Boolean(matches!(self, Self::Tombstone))),
            if let Self::Decoded(decoded, _) = self { Some(Cell::Int(decoded.schema_id)) } else { None },
            if let Self::Undecoded(_, reason) = self { Some(Cell::bytes(reason)) } else { None },
            object(members, |object, json| object.extend_from_slice(json.as_bytes())),
        ]
    }
}

impl Row<'_> {
    /// Whether the server has made it of a line of InfluxDB's protocol.
    pub(crate) fn is_line_protocol(&self) -> bool {
        self.headers.contains(&(FORMAT_HEADER.as_bytes(), Format::LineProtocol.name().as_bytes()))
    }

    /// The cells of [`HEAD`].
    pub(crate) fn head(&self) -> [Option<Cell>; HEAD.len()] {
        let micros = |time: Timestamp| Cell::Long(time.as_nanos().div_euclid(1000));
        let [key, key_bytes] = self.key.map_or([None, None], text_or_bytes);
        let headers = self.headers.iter().map(|(name, value)| (String::from_utf8_lossy(name), *value));
        [
            Some(Cell::Int(self.partition.cast_signed())),
            Some(Cell::Long(self.offset.get().cast_signed())),
            Some(micros(self.time)),
            self.producer_time.map(micros),
            key,
            key_bytes,
            object(headers, write_header_value),
        ]
    }
}

fn text_or_bytes(bytes: &[u8]) -> [Option<Cell>; 2] {
    let cell = Some(Cell::bytes(bytes));
    if std::str::from_utf8(bytes).is_ok() { [cell, None] } else { [None, cell] }
}

/// `None` without members. A name may come twice.
fn object<'a, V>(
    members: impl ExactSizeIterator<Item = (Cow<'a, str>, V)>,
    write_value: impl Fn(&mut Vec<u8>, V),
) -> Option<Cell> {
    (members.len() > 0).then_some(())?;
    let mut object = Vec::with_capacity(USUAL_OBJECT_BYTES);
    for (name, value) in members {
        object.push(if object.is_empty() { b'{' } else { b',' });
        write_json(&mut object, &name);
        object.push(b':');
        write_value(&mut object, value);
    }
    object.push(b'}');
    // A row group counts only the bytes that its cells use.
    object.shrink_to_fit();
    Some(Cell::Bytes(object))
}

fn write_header_value(out: &mut Vec<u8>, value: &[u8]) {
    match std::str::from_utf8(value) {
        Ok(text) => write_json(out, &text),
        Err(_) => write_json(out, &json!({ "base64": STANDARD.encode(value) })),
    }
}

fn write_json(out: &mut Vec<u8>, value: &impl Serialize) {
    serde_json::to_writer(out, value).expect("memory takes any text");
}
