//! The messages that stand for a number, a date or a time.

use chrono::{Datelike, Timelike};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, ReflectMessage, Value};

use crate::data_type::DataType;
use crate::mismatch::Mismatch;
use crate::numbers::{BigInteger, DECIMAL_DIGITS_MAX, Decimal, out_of_range};
use crate::row::{Cell, QuotedNumbers, RowRules};
use crate::times::Form;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NamedType {
    Decimal,
    Date,
    Timestamp,
}

impl NamedType {
    /// A reference may give one of these names to another message, so the fields count too.
    pub(super) fn of(message: &MessageDescriptor) -> Option<Self> {
        let has = |kinds: &[Kind]| message.fields().map(|field| field.kind()).eq(kinds.iter().cloned());
        match message.full_name() {
            "confluent.type.Decimal" if has(&[Kind::Bytes, Kind::Uint32, Kind::Int32]) => Some(Self::Decimal),
            "google.type.Date" if has(&[Kind::Int32, Kind::Int32, Kind::Int32]) => Some(Self::Date),
            "google.protobuf.Timestamp" => Some(Self::Timestamp),
            _ => None,
        }
    }

    pub(super) fn data_type(self, field: &FieldDescriptor) -> DataType {
        match self {
            Self::Decimal => declared_decimal(field).unwrap_or(DataType::ANY_DECIMAL),
            Self::Date => DataType::Date,
            Self::Timestamp => DataType::Instant,
        }
    }

    /// The message for a number or a text.
    pub(super) fn read(
        self,
        descriptor: &MessageDescriptor,
        cell: &Cell<'_>,
        rules: RowRules,
    ) -> Result<DynamicMessage, Mismatch> {
        let text = || if let Cell::Number(digits) = cell { Ok(*digits) } else { cell.text() };
        let values = match self {
            Self::Decimal => {
                let Decimal { unscaled, scale } = Decimal::parse(&rules.digits(cell, QuotedNumbers::Accepted)?)?;
                let precision = unscaled.digit_count().max(1).try_into().map_err(|_| out_of_range())?;
                vec![Value::Bytes(unscaled.to_bytes().into()), Value::U32(precision), Value::I32(scale)]
            }
            Self::Date => {
                let date = Form::Date.read(text()?, rules.dates)?;
                [date.year(), date.month().cast_signed(), date.day().cast_signed()].map(Value::I32).into()
            }
            Self::Timestamp => {
                let time = Form::Instant.read(text()?, rules.dates)?;
                if !(1..=9999).contains(&time.year()) || time.nanosecond() >= 1_000_000_000 {
                    return Err(out_of_range());
                }
                vec![Value::I64(time.and_utc().timestamp()), Value::I32(time.nanosecond().cast_signed())]
            }
        };
        let mut message = DynamicMessage::new(descriptor.clone());
        for (number, value) in (1..).zip(values) {
            message.try_set_field_by_number(number, value).map_err(|_| cell.is_not("an object"))?;
        }
        Ok(message)
    }
}

/// The digits of Confluent's decimal. `None` for any other message, and if they are too many.
pub(super) fn decimal_text(message: &DynamicMessage) -> Option<String> {
    if NamedType::of(&message.descriptor()) != Some(NamedType::Decimal) {
        return None;
    }
    let unscaled = BigInteger::of_bytes(message.get_field_by_number(1)?.as_bytes()?)?;
    Decimal { unscaled, scale: message.get_field_by_number(3)?.as_i32()? }.text()
}

/// Kafka Connect writes the precision and the scale of a column into an option of its field.
fn declared_decimal(field: &FieldDescriptor) -> Option<DataType> {
    let options = field.options();
    let (_, meta) = options.extensions().find(|(option, _)| option.full_name() == "confluent.field_meta")?;
    let parameters = meta.as_message()?.get_field_by_name("params")?;
    let number =
        |name: &str| parameters.as_map()?.get(&MapKey::String(name.to_owned()))?.as_str()?.parse::<usize>().ok();
    let precision = number("precision")?;
    let scale = number("scale")?;
    (scale.max(1)..=DECIMAL_DIGITS_MAX).contains(&precision).then_some(DataType::Decimal { precision, scale })
}

#[cfg(test)]
mod tests {
    use liftbridge_types::SchemaType::Protobuf;

    use crate::testing::{JSON, Table, round_trip, schema};

    #[test]
    fn confluents_decimal_is_a_number() {
        let text =
            "syntax = 'proto3'; import 'confluent/type/decimal.proto'; message M { confluent.type.Decimal a = 1; }";
        let file = schema(Protobuf, text);
        let mut table = Table::default();
        for [given, decoded] in [["-10.50", "-10.50"], ["1e-3", "0.001"], ["{'value':'BBo=','scale':-2}", "105000"]] {
            table.text(given, round_trip(&file, &format!("{{'a':{given}}}"), JSON), &format!("{{'a':{decoded}}}"));
        }
    }
}
