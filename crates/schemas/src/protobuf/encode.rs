//! Writes a row as Protobuf's bytes, by its JSON mapping.
//!
//! The mapping of `prost-reflect` names no field in its errors, and knows no CSV. So it only reads Google's own types.

use std::collections::{BTreeSet, HashMap};

use prost::Message;
use prost::encoding::{WireType, encode_key};
use prost_reflect::prost_types::Any;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, Value};

use super::decode::{ANY, BYTES_MEMBER, TYPE_MEMBER};
use super::named_types::NamedType;
use super::similar_names::field_named;
use super::{Protobuf, decode_cost};
use crate::budget::Budget;
use crate::input::Input;
use crate::language::RecordType;
use crate::limits::VALUE_STEPS_MAX;
use crate::mismatch::Mismatch;
use crate::numbers::{float, integer};
use crate::row::{Cell, Member, QuotedNumbers, RowRules, given_twice};

const GOOGLE: &str = "google.protobuf";
/// Setting a field takes two steps for each other field of its `oneof`.
const QUICK_ONEOF_FIELDS_MAX: usize = 128;

impl Protobuf {
    pub(crate) fn is_costly_to_encode(&self) -> bool {
        self.widest_oneof > QUICK_ONEOF_FIELDS_MAX
    }

    /// Refuses a row that may set too many fields of a wide `oneof`.
    pub(crate) fn admit_row(&self, row: &str) -> Result<(), Mismatch> {
        if self.is_costly_to_encode() {
            let members_max = memchr::memchr_iter(b':', row.as_bytes()).count();
            Budget::new(VALUE_STEPS_MAX).spend(members_max.saturating_mul(2 * self.widest_oneof))?;
        }
        Ok(())
    }

    pub(crate) fn encode(
        &self,
        record: RecordType,
        row: &Cell<'_>,
        rules: RowRules,
        bytes: &mut Vec<u8>,
    ) -> Result<(), Mismatch> {
        let start = bytes.len();
        message(&self.layouts[record.0].descriptor, row, rules)?.encode(bytes).map_err(Mismatch::new)?;
        // This finds a missing `required` field.
        self.check(record, &bytes[start..])
    }

    pub(crate) fn takes_member(&self, record: RecordType, name: &str) -> bool {
        field_named(&self.layouts[record.0].descriptor, name).is_some()
    }

    /// Spells out the default of one field, which changes nothing.
    pub(crate) fn write_a_default(&self, record: RecordType, bytes: &mut Vec<u8>) -> Result<(), Mismatch> {
        let field = self.layouts[record.0]
            .descriptor
            .fields()
            .find(|field| !field.supports_presence() && !field.is_list() && !field.is_map());
        let field =
            field.ok_or_else(|| Mismatch::new("the row sets no field, and an empty value would delete its key"))?;
        let (wire_type, zero_count) = match field.kind() {
            Kind::Double | Kind::Fixed64 | Kind::Sfixed64 => (WireType::SixtyFourBit, 8),
            Kind::Float | Kind::Fixed32 | Kind::Sfixed32 => (WireType::ThirtyTwoBit, 4),
            Kind::String | Kind::Bytes => (WireType::LengthDelimited, 1),
            _ => (WireType::Varint, 1),
        };
        encode_key(field.number(), wire_type, bytes);
        bytes.resize(bytes.len() + zero_count, 0);
        Ok(())
    }
}

fn message(descriptor: &MessageDescriptor, cell: &Cell<'_>, rules: RowRules) -> Result<DynamicMessage, Mismatch> {
    if !matches!(cell, Cell::Object(_))
        && let Some(named) = NamedType::of(descriptor)
    {
        return named.read(descriptor, cell, rules);
    }
    if descriptor.package_name() == GOOGLE {
        return well_known_message(descriptor, cell, rules);
    }
    let Cell::Object(members) = cell else { return Err(cell.is_not("an object")) };
    let mut message = DynamicMessage::new(descriptor.clone());
    let mut given = BTreeSet::new();
    for Member { name, cell } in members {
        let Some(field) = field_named(descriptor, name) else {
            rules.extra(name)?;
            continue;
        };
        if !given.insert(field.number()) {
            return Err(given_twice(name));
        }
        let Some(value) = field_value(&field, cell, rules).map_err(|mismatch| mismatch.within(name))? else { continue };

        // Setting this field would silently clear the other one.
        if let Some(oneof) = field.containing_oneof()
            && oneof.fields().any(|other| message.has_field(&other))
        {
            return Err(Mismatch::new(format_args!("another field of `{}` is given, too", oneof.name())).within(name));
        }
        message.try_set_field(&field, value).map_err(|_| cell.is_not("another type").within(name))?;
    }
    Ok(message)
}

fn well_known_message(
    descriptor: &MessageDescriptor,
    cell: &Cell<'_>,
    rules: RowRules,
) -> Result<DynamicMessage, Mismatch> {
    if descriptor.parent_file().name() == "google/protobuf/wrappers.proto" {
        let field = descriptor.get_field(1).ok_or_else(|| cell.is_not(descriptor.name()))?;
        let mut wrapper = DynamicMessage::new(descriptor.clone());
        wrapper.try_set_field(&field, single(&field.kind(), cell, rules)?).map_err(|_| cell.is_not("another type"))?;
        return Ok(wrapper);
    }
    if let Some(message) = given_as_bytes(descriptor, cell) {
        return Ok(message);
    }
    let mut json = Vec::new();
    cell.write(&mut json);
    let read = DynamicMessage::deserialize(descriptor.clone(), &mut serde_json::Deserializer::from_slice(&json));
    read.map_err(|_| cell.is_not(format_args!("the JSON of a `{}`", descriptor.full_name())))
}

/// Reads what the decoder writes for a message that has no JSON.
fn given_as_bytes(descriptor: &MessageDescriptor, cell: &Cell<'_>) -> Option<DynamicMessage> {
    let Cell::Object(members) = cell else { return None };
    let member = |name: &str| members.iter().find(|it| it.name == name).map(|it| &it.cell);
    let is_any = descriptor.full_name() == ANY;
    let bytes = match members.len() {
        0 if is_any => Vec::new(),
        2 if is_any => {
            let type_url = member(TYPE_MEMBER)?.text().ok()?.to_owned();
            Any { type_url, value: member(BYTES_MEMBER)?.bytes().ok()? }.encode_to_vec()
        }
        1 if !is_any => member(BYTES_MEMBER)?.bytes().ok()?,
        _ => return None,
    };
    decode_cost::spend(Some(descriptor), &mut Input(&bytes), 0, &Budget::new(VALUE_STEPS_MAX)).ok()?;
    let message = DynamicMessage::decode(descriptor.clone(), &bytes[..]).ok()?;
    // A `Struct` may have an ordinary member of that name.
    (is_any || serde_json::to_writer(std::io::sink(), &message).is_err()).then_some(message)
}

/// `None` = the field is not set.
fn field_value(field: &FieldDescriptor, cell: &Cell<'_>, rules: RowRules) -> Result<Option<Value>, Mismatch> {
    let kind = field.kind();
    let takes_null = match &kind {
        Kind::Message(it) => it.full_name() == "google.protobuf.Value",
        Kind::Enum(it) => it.full_name() == "google.protobuf.NullValue",
        _ => false,
    };
    let is_text = kind == Kind::String && !field.is_list() && matches!(cell, Cell::Text(_));
    if *cell == Cell::Null && (!takes_null || field.is_list()) || rules.is_csv && cell.is_blank() && !is_text {
        return Ok(None);
    }
    if (field.is_list() || kind.as_message().is_some())
        && let Some(inner) = rules.embedded(cell)
    {
        return field_value(field, &inner, rules.of_embedded());
    }
    Ok(Some(match (cell, &kind) {
        (Cell::Object(members), Kind::Message(entry)) if field.is_map() => Value::Map(map(entry, members, rules)?),
        (Cell::List(cells), _) if field.is_list() => {
            let item = |(index, cell)| single(&kind, cell, rules).map_err(|mismatch| mismatch.within(index));
            Value::List(cells.iter().enumerate().map(item).collect::<Result<_, _>>()?)
        }
        _ if field.is_map() => return Err(cell.is_not("an object")),
        _ if field.is_list() => return Err(cell.is_not("an array")),
        _ => single(&kind, cell, rules)?,
    }))
}

fn map(entry: &MessageDescriptor, members: &[Member<'_>], rules: RowRules) -> Result<HashMap<MapKey, Value>, Mismatch> {
    let key_kind = entry.map_entry_key_field().kind();
    let value_kind = entry.map_entry_value_field().kind();
    let mut map = HashMap::new();
    for Member { name, cell } in members {
        // A key is always text, like a field of CSV.
        let key = single(&key_kind, &Cell::Text(name.clone()), RowRules { is_csv: true, ..rules });
        let key = key.and_then(|key| key.into_map_key().ok_or_else(|| Mismatch::new("it is no key")));
        let value = single(&value_kind, cell, rules).map_err(|mismatch| mismatch.within(name))?;
        if map.insert(key.map_err(|mismatch| mismatch.within(name))?, value).is_some() {
            return Err(given_twice(name));
        }
    }
    Ok(map)
}

fn single(kind: &Kind, cell: &Cell<'_>, rules: RowRules) -> Result<Value, Mismatch> {
    let digits = || rules.digits(cell, QuotedNumbers::Accepted);
    Ok(match kind {
        Kind::Double => Value::F64(float(&digits()?)?),
        Kind::Float => Value::F32(float(&digits()?)?),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(integer(&digits()?)?),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(integer(&digits()?)?),
        Kind::Uint32 | Kind::Fixed32 => Value::U32(integer(&digits()?)?),
        Kind::Uint64 | Kind::Fixed64 => Value::U64(integer(&digits()?)?),
        Kind::Bool => Value::Bool(rules.flag(cell)?),
        Kind::String => Value::String(cell.text()?.to_owned()),
        Kind::Bytes => Value::Bytes(cell.bytes()?.into()),
        Kind::Message(descriptor) => Value::Message(message(descriptor, cell, rules)?),
        Kind::Enum(symbols) if *cell == Cell::Null && symbols.package_name() == GOOGLE => Value::EnumNumber(0),
        Kind::Enum(symbols) => {
            let named = cell.text().ok().and_then(|name| symbols.get_value_by_name(name)).map(|it| it.number());
            let number = named.or_else(|| integer(&digits().ok()?).ok());
            Value::EnumNumber(number.ok_or_else(|| Mismatch::new("the enum has no such value"))?)
        }
    })
}
