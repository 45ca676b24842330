//! What a reader gets, and its JSON. A message has the form of `liftbridge-admin subscribe --format json`, which loses
//! nothing: bytes that are not UTF-8 are in base64.

use std::collections::BTreeMap;
use std::ops::Range;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use liftbridge_broker::Record;
use liftbridge_ingest_formats::write_json_text;
use liftbridge_schemas::DecodedMessage;
use liftbridge_types::{Offset, PartitionId, REPLY_HEADER, SUBJECT_HEADER, Subject, TimeText};
use serde::de::IgnoredAny;

use crate::parameters::Parameters;
use crate::refusal::Refusal;

/// How values are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Values {
    Text,
    /// A value that is JSON is embedded.
    Json,
    /// A value becomes JSON by its schema.
    Decoded,
}

impl Values {
    pub(crate) fn of(parameters: &mut Parameters) -> Result<Self, Refusal> {
        Ok(Self::given(parameters)?.unwrap_or(Self::Text))
    }

    pub(crate) fn given(parameters: &mut Parameters) -> Result<Option<Self>, Refusal> {
        let all = [("text", Self::Text), ("json", Self::Json), ("decoded", Self::Decoded)];
        let named = |text: &str| all.iter().find(|(name, _)| name.eq_ignore_ascii_case(text)).map(|(_, it)| *it);
        parameters.value("values", "`text`, `json` or `decoded`", named)
    }
}

/// A message, or the news that some are missing.
#[derive(Debug)]
pub(crate) enum Item {
    Message(Record),
    Gap(Gap),
}

/// The offsets from `from` up to `to` cannot be read.
#[derive(Debug)]
pub(crate) struct Gap {
    pub(super) from: Offset,
    pub(super) to: Offset,
    pub(super) reason: GapReason,
}

#[derive(Debug)]
pub(super) enum GapReason {
    Retention,
    Damage,
    /// The position is in an earlier stream of this name.
    NewStream,
}

/// Writes the items of consecutive partitions.
#[derive(Debug)]
pub(super) struct ItemWriter {
    /// The number and the subject of each partition.
    partitions: Vec<(PartitionId, Subject)>,
    pub(super) values: Values,
}

impl ItemWriter {
    pub(super) fn new(subject: &Subject, partitions: Range<u32>, values: Values) -> Self {
        let partitions = partitions.filter_map(PartitionId::new).map(|id| (id, subject.of_partition(id))).collect();
        Self { partitions, values }
    }

    /// Writes an item of the partition with this index. The JSON has no line break.
    pub(super) fn write(&self, index: usize, item: &Item, decoded: DecodedMessage, json: &mut Vec<u8>) {
        let (partition, subject) = &self.partitions[index];
        write_number(br#"{"partition":"#, partition.get().into(), json);
        match item {
            Item::Message(record) => {
                write_message(record, subject, self.values, decoded, json);
            }
            Item::Gap(Gap { from, to, reason }) => {
                write_number(br#","from":"#, from.get(), json);
                write_number(br#","to":"#, to.get(), json);
                let reason = match reason {
                    GapReason::Retention => "retention",
                    GapReason::Damage => "damage",
                    GapReason::NewStream => "new stream",
                };
                write_bytes("reason", reason.as_bytes(), json);
            }
        }
        json.push(b'}');
    }
}

/// Writes the members of a message that follow its partition.
pub(crate) fn write_message(
    record: &Record,
    own_subject: &Subject,
    values: Values,
    decoded: DecodedMessage,
    json: &mut Vec<u8>,
) {
    write_number(br#","offset":"#, record.offset.get(), json);
    write_bytes("timestamp", TimeText::from(record.time).as_bytes(), json);
    match &record.key {
        Some(key) => write_bytes("key", key, json),
        None => json.extend_from_slice(br#","key":null"#),
    }
    if let Some(key) = decoded.key {
        json.extend(format!(r#","key_json":{},"key_schema_id":{}"#, key.json, key.schema_id).bytes());
        if let Some(name) = key.message_type {
            write_bytes("key_message_type", name.as_bytes(), json);
        }
    }
    match decoded.value {
        Some(Ok(decoded)) => {
            write_json(decoded.json.as_bytes(), json);
            json.extend_from_slice(br#","schema_id":"#);
            json.extend_from_slice(itoa::Buffer::new().format(decoded.schema_id).as_bytes());
            if let Some(name) = decoded.message_type {
                write_bytes("message_type", name.as_bytes(), json);
            }
        }
        Some(Err(reason)) => {
            write_bytes("value", &record.value, json);
            write_bytes("decode_error", reason.as_bytes(), json);
        }
        None if values == Values::Json && is_json(&record.value) => write_json(&record.value, json),
        None => write_bytes("value", &record.value, json),
    }
    // Of several headers with one name, the last one counts.
    let mut headers: BTreeMap<&[u8], &[u8]> = record.headers.iter().map(|it| (&it.name[..], &it.value[..])).collect();
    let (subject, reply) = (headers.remove(SUBJECT_HEADER), headers.remove(REPLY_HEADER));
    write_headers("headers", headers.iter().filter(|(_, value)| is_utf8(value)), json);
    if !headers.values().all(|value| is_utf8(value)) {
        write_headers("headers_base64", headers.iter().filter(|(_, value)| !is_utf8(value)), json);
    }
    write_bytes("subject", subject.unwrap_or(own_subject.as_str().as_bytes()), json);
    reply.filter(|reply| !reply.is_empty()).inspect(|reply| write_bytes("reply_subject", reply, json));
}

fn write_json(value: &[u8], json: &mut Vec<u8>) {
    json.extend_from_slice(br#","json":"#);
    // In valid JSON, a line break can only be a blank between tokens.
    json.extend(value.iter().map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte }));
}

fn write_number(before: &[u8], number: u64, json: &mut Vec<u8>) {
    json.extend_from_slice(before);
    json.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

/// Writes a further member. If its bytes are not UTF-8, its name ends with `_base64`.
fn write_bytes(name: &str, bytes: &[u8], json: &mut Vec<u8>) {
    let is_text = is_utf8(bytes);
    [",\"", name, if is_text { "\":" } else { "_base64\":" }]
        .iter()
        .for_each(|part| json.extend_from_slice(part.as_bytes()));
    write_value(bytes, is_text, json);
}

fn write_value(bytes: &[u8], is_text: bool, json: &mut Vec<u8>) {
    if is_text { write_json_text(bytes, json) } else { write_json_text(STANDARD.encode(bytes).as_bytes(), json) }
}

fn write_headers<'a>(member: &str, headers: impl Iterator<Item = (&'a &'a [u8], &'a &'a [u8])>, json: &mut Vec<u8>) {
    [",\"", member, "\":{"].iter().for_each(|part| json.extend_from_slice(part.as_bytes()));
    for (number, (name, value)) in headers.enumerate() {
        json.extend((number > 0).then_some(b','));
        write_json_text(String::from_utf8_lossy(name).as_bytes(), json);
        json.push(b':');
        write_value(value, is_utf8(value), json);
    }
    json.push(b'}');
}

fn is_utf8(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes).is_ok()
}

fn is_json(bytes: &[u8]) -> bool {
    std::str::from_utf8(bytes).is_ok_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok())
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use liftbridge_types::{Header, Timestamp};

    use super::*;

    fn json_of(
        embeds_json: bool,
        key: Option<&'static [u8]>,
        value: &'static [u8],
        headers: &[(&'static str, &'static [u8])],
    ) -> String {
        let headers =
            headers.iter().map(|(name, value)| Header { name: (*name).into(), value: (*value).into() }).collect();
        let record = Record {
            offset: Offset::new(17),
            time: Timestamp::EPOCH,
            key: key.map(Bytes::from),
            value: value.into(),
            headers,
        };
        let mut json = Vec::new();
        let values = if embeds_json { Values::Json } else { Values::Text };
        ItemWriter::new(&Subject::new("s").unwrap(), 1..3, values).write(
            1,
            &Item::Message(record),
            DecodedMessage::default(),
            &mut json,
        );
        let start = r#"{"partition":2,"offset":17,"timestamp":"1970-01-01T00:00:00.000000000Z","#;
        String::from_utf8(json).unwrap().strip_prefix(start).unwrap().to_owned()
    }

    #[test]
    fn a_message_is_one_line_and_loses_nothing() {
        assert_eq!(json_of(false, None, b"{}\n", &[]), r#""key":null,"value":"{}\n","headers":{},"subject":"s.2"}"#);
        assert_eq!(
            json_of(true, Some(b"k"), b"[\n1.10]", &[]),
            r#""key":"k","json":[ 1.10],"headers":{},"subject":"s.2"}"#
        );
        let headers = [("a", &b"1"[..]), ("b", b"\xff"), ("c", b""), ("subject", b"x"), ("reply", b"y")];
        let rest = r#""headers":{"a":"1","c":""},"headers_base64":{"b":"/w=="},"subject":"x","reply_subject":"y"}"#;
        assert_eq!(
            json_of(true, Some(b"\xff"), b"\"\xff\"", &headers),
            format!(r#""key_base64":"/w==","value_base64":"Iv8i",{rest}"#)
        );
    }
}
