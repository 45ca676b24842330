//! Writes Protobuf's bytes as JSON. It follows the JSON mapping, with the fields' own names, and with those that have
//! their default.
//!
//! The mapping has no JSON for some valid messages, such as an `Any` of an unknown type or a timestamp beyond the year
//! 9999. Such a message is shown as its bytes, so that it does not cost the fields around it.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_reflect::prost_types::Any;
use prost_reflect::{DynamicMessage, Kind, MapKey, MessageDescriptor, ReflectMessage, Value};

use super::data_type::WITH_OWN_JSON;
use super::named_types::decimal_text;
use super::similar_names::declared;
use super::{Protobuf, decode_cost};
use crate::budget::Budget;
use crate::data_type::NamedTypes;
use crate::input::Input;
use crate::language::RecordType;
use crate::limits::{DECODING_STEPS_MAX, DEPTH_MAX, JSON_BYTES_MAX};
use crate::mismatch::Mismatch;
use crate::row::{separate, write_float, write_json, write_name};

/// The member with the type of an `Any`.
pub(super) const TYPE_MEMBER: &str = "@type";
/// The member with a message that has no JSON, in base64.
pub(super) const BYTES_MEMBER: &str = "@bytes";
pub(super) const ANY: &str = "google.protobuf.Any";

/// The check sees the content of an `Any` only as bytes. So that is bounded when it is decoded.
#[derive(Clone, Copy)]
struct Bounds<'a> {
    depth: usize,
    budget: &'a Budget,
}

impl Protobuf {
    pub(crate) fn decode(&self, record: RecordType, value: &[u8]) -> Result<Vec<u8>, Mismatch> {
        // The JSON would leave out unknown fields.
        self.check(record, value)?;
        let descriptor = &self.layouts[record.0].descriptor;
        let bounds = Bounds { depth: 0, budget: &Budget::new(DECODING_STEPS_MAX) };
        decode_cost::spend(Some(descriptor), &mut Input(value), 0, bounds.budget)?;
        let message = DynamicMessage::decode(descriptor.clone(), value).map_err(Mismatch::new)?;
        let mut json = Vec::with_capacity(2 * value.len());
        self.write_message(&message, bounds, &mut json)?;
        check_size(&json)?;
        Ok(json)
    }

    fn write_message(&self, message: &DynamicMessage, bounds: Bounds<'_>, json: &mut Vec<u8>) -> Result<(), Mismatch> {
        if bounds.depth > DEPTH_MAX {
            return Err(Mismatch::too_deep());
        }
        let bounds = Bounds { depth: bounds.depth + 1, ..bounds };
        let descriptor = message.descriptor();
        if descriptor.full_name() == ANY {
            return self.write_any(&message.transcode_to().map_err(Mismatch::new)?, bounds, json);
        }
        if has_own_json(&descriptor) {
            write_well_known(message, json);
            return Ok(());
        }
        json.push(b'{');
        self.write_fields(message, bounds, json)?;
        json.push(b'}');
        Ok(())
    }

    fn write_fields(&self, message: &DynamicMessage, bounds: Bounds<'_>, json: &mut Vec<u8>) -> Result<(), Mismatch> {
        for field in message.descriptor().fields() {
            if !field.supports_presence() || message.has_field(&field) {
                write_name(declared(field.name()), json);
                self.write_value(&field.kind(), &message.get_field(&field), bounds, json)?;
            }
        }
        for (extension, value) in message.extensions() {
            write_name(extension.json_name(), json);
            self.write_value(&extension.kind(), value, bounds, json)?;
        }
        Ok(())
    }

    fn write_any(&self, any: &Any, bounds: Bounds<'_>, json: &mut Vec<u8>) -> Result<(), Mismatch> {
        json.push(b'{');
        if *any != Any::default() {
            write_name(TYPE_MEMBER, json);
            write_json(&any.type_url, json);
            match self.content_of(any, bounds)? {
                Some(content) if has_own_json(&content.descriptor()) => {
                    write_name("value", json);
                    self.write_message(&content, bounds, json)?;
                }
                Some(content) => self.write_fields(&content, bounds, json)?,
                None => write_bytes_member(&any.value, json),
            }
        }
        json.push(b'}');
        Ok(())
    }

    /// `None` if the file and its imports lack the type, or if the bytes do not fit it.
    fn content_of(&self, any: &Any, bounds: Bounds<'_>) -> Result<Option<DynamicMessage>, Mismatch> {
        bounds.budget.spend(3 * any.value.len())?;
        let Some((_, name)) = any.type_url.rsplit_once('/') else { return Ok(None) };
        let Ok(position) = self.by_name.binary_search_by_key(&name, |record| self.message_name(*record)) else {
            return Ok(None);
        };
        let record = self.by_name[position];
        if self.check(record, &any.value).is_err() {
            return Ok(None);
        }
        let descriptor = &self.layouts[record.0].descriptor;
        decode_cost::spend(Some(descriptor), &mut Input(&any.value), bounds.depth, bounds.budget)?;
        Ok(DynamicMessage::decode(descriptor.clone(), &any.value[..]).ok())
    }

    fn write_value(&self, kind: &Kind, value: &Value, bounds: Bounds<'_>, json: &mut Vec<u8>) -> Result<(), Mismatch> {
        match value {
            Value::Bool(flag) => write_json(flag, json),
            Value::I32(number) => write_json(number, json),
            Value::U32(number) => write_json(number, json),
            Value::I64(number) => write_json(&format_args!("{number}"), json),
            Value::U64(number) => write_json(&format_args!("{number}"), json),
            Value::F32(number) => write_float(*number, json),
            Value::F64(number) => write_float(*number, json),
            Value::String(text) => write_json(text, json),
            Value::Bytes(bytes) => write_json(&STANDARD.encode(bytes), json),
            Value::EnumNumber(number) => write_symbol(kind, *number, json),
            Value::Message(message)
                if self.named_types == NamedTypes::Decoded
                    && let Some(digits) = decimal_text(message) =>
            {
                json.extend_from_slice(digits.as_bytes());
            }
            Value::Message(message) => self.write_message(message, bounds, json)?,
            Value::List(items) => {
                json.push(b'[');
                for item in items {
                    separate(json);
                    self.write_value(kind, item, bounds, json)?;
                }
                json.push(b']');
            }
            Value::Map(entries) => {
                let entry = kind.as_message().ok_or_else(|| Mismatch::new("it is no map"))?;
                let kind = entry.map_entry_value_field().kind();
                json.push(b'{');
                for (key, value) in entries {
                    write_key(key, json);
                    self.write_value(&kind, value, bounds, json)?;
                }
                json.push(b'}');
            }
        }
        check_size(json)
    }
}

fn check_size(json: &[u8]) -> Result<(), Mismatch> {
    if json.len() > JSON_BYTES_MAX { Err(Mismatch::too_much_json()) } else { Ok(()) }
}

/// Whether the mapping has a rule of its own for this type.
fn has_own_json(message: &MessageDescriptor) -> bool {
    message.full_name().strip_prefix("google.protobuf.").is_some_and(|name| {
        WITH_OWN_JSON.contains(&name)
            || matches!(name, "Timestamp" | "Empty")
            || message.parent_file().name() == "google/protobuf/wrappers.proto"
    })
}

fn write_well_known(message: &DynamicMessage, json: &mut Vec<u8>) {
    let start = json.len();
    if serde_json::to_writer(&mut *json, message).is_err() {
        json.truncate(start);
        json.push(b'{');
        write_bytes_member(&message.encode_to_vec(), json);
        json.push(b'}');
    }
}

fn write_bytes_member(bytes: &[u8], json: &mut Vec<u8>) {
    write_name(BYTES_MEMBER, json);
    write_json(&STANDARD.encode(bytes), json);
}

fn write_symbol(kind: &Kind, number: i32, json: &mut Vec<u8>) {
    match kind.as_enum() {
        Some(symbols) if symbols.full_name() == "google.protobuf.NullValue" => json.extend_from_slice(b"null"),
        Some(symbols) if let Some(symbol) = symbols.get_value(number) => write_json(symbol.name(), json),
        _ => write_json(&number, json),
    }
}

fn write_key(key: &MapKey, json: &mut Vec<u8>) {
    match key {
        MapKey::String(text) => write_name(text, json),
        other => write_name(&Value::from(other.clone()).to_string(), json),
    }
}
