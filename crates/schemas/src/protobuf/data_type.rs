//! The data type of a Protobuf message, as its JSON mapping has it.

use prost_reflect::{FieldDescriptor, Kind, MessageDescriptor};

use super::Protobuf;
use super::named_types::NamedType;
use super::similar_names::declared;
use crate::data_type::{DataField, DataType, FieldIdentity, NamedTypes, TypeWalk};
use crate::language::RecordType;

/// The types whose JSON is not that of their fields, besides `Timestamp` and the wrappers.
pub(super) const WITH_OWN_JSON: [&str; 6] = ["Any", "Duration", "FieldMask", "ListValue", "Struct", "Value"];
/// The digits of the largest `uint64`.
const UNSIGNED_DIGITS: usize = 20;

impl Protobuf {
    pub(crate) fn data_type(&self, record: RecordType) -> DataType {
        of_message(&self.layouts[record.0].descriptor, self.named_types, &mut TypeWalk::new())
    }
}

type Walk = TypeWalk<Kind>;

fn of_message(message: &MessageDescriptor, named_types: NamedTypes, walk: &mut Walk) -> DataType {
    let well_known = message.full_name().strip_prefix("google.protobuf.").unwrap_or_default();
    walk.enter(Kind::Message(message.clone()), |walk| match message.get_field_by_name("value") {
        _ if well_known == "Timestamp" => DataType::Instant,
        _ if WITH_OWN_JSON.contains(&well_known) => DataType::Json,
        Some(wrapped) if well_known.ends_with("Value") => of_field(&wrapped, named_types, walk),
        _ => DataType::record(message.fields().map(|field| {
            let numbers = [(walk.name(message.full_name()).to_owned(), field.number())].into();
            DataField {
                identity: FieldIdentity { numbers, ..FieldIdentity::default() },
                ..DataField::new(walk.name(declared(field.name())), of_field(&field, named_types, walk))
            }
        })),
    })
}

fn of_field(field: &FieldDescriptor, named_types: NamedTypes, walk: &mut Walk) -> DataType {
    let one = match field.kind() {
        Kind::Message(entry) if field.is_map() => {
            return DataType::Map(of_field(&entry.map_entry_value_field(), named_types, walk).into());
        }
        Kind::Message(message)
            if named_types == NamedTypes::Decoded
                && let Some(named) = NamedType::of(&message) =>
        {
            walk.enter(field.kind(), |_| named.data_type(field))
        }
        Kind::Message(message) => of_message(&message, named_types, walk),
        kind => walk.enter(kind.clone(), |_| of_scalar(&kind)),
    };
    if field.is_list() { DataType::List(one.into()) } else { one }
}

fn of_scalar(kind: &Kind) -> DataType {
    match kind {
        Kind::Bool => DataType::Boolean,
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => DataType::Int,
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 | Kind::Uint32 | Kind::Fixed32 => DataType::Long,
        Kind::Uint64 | Kind::Fixed64 => DataType::Decimal { precision: UNSIGNED_DIGITS, scale: 0 },
        Kind::Float => DataType::Float,
        Kind::Double => DataType::Double,
        Kind::Bytes => DataType::Bytes,
        Kind::String | Kind::Enum(_) => DataType::Text,
        Kind::Message(_) => DataType::Json,
    }
}
