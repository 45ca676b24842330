//! Avro's types that have another form in JSON than the type that stores them: its logical types, and those that
//! Debezium marks with `connect.name`.

use serde_json::{Map, Value};

use super::{Shape, Type};
use crate::numbers::DECIMAL_DIGITS_MAX;
use crate::times::{Form, MICROSECOND, MILLISECOND, Time};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Logical {
    Decimal {
        precision: usize,
        scale: usize,
    },
    Time(Time),
    /// A record of a scale and the bytes of a decimal.
    DecimalWithScale,
}

impl Logical {
    /// Avro says to ignore a logical type that is unknown or invalid.
    pub(super) fn of(object: &Map<String, Value>, shape: &Shape) -> Option<Self> {
        let name = object.get("logicalType")?.as_str()?;
        let (word, unit) = name.rsplit_once('-').unwrap_or((name, ""));
        let form = match (word, unit, shape) {
            ("decimal", "", Shape::Bytes | Shape::Fixed(_)) => {
                let number = |member| usize::try_from(object.get(member)?.as_u64()?).ok();
                let precision = number("precision")?;
                let scale = number("scale").unwrap_or(0);
                let is_valid = (scale.max(1)..=DECIMAL_DIGITS_MAX).contains(&precision);
                return is_valid.then_some(Self::Decimal { precision, scale });
            }
            ("date", "", Shape::Int) => return Some(Self::Time(Time::DATE)),
            ("time", "millis", Shape::Int) | ("time", "micros", Shape::Long) => Form::OfDay,
            ("timestamp", _, Shape::Long) => Form::Instant,
            ("local-timestamp", _, Shape::Long) => Form::Local,
            _ => return None,
        };
        let unit_nanos = match unit {
            "millis" => MILLISECOND,
            "micros" => MICROSECOND,
            "nanos" => 1,
            _ => return None,
        };
        Some(Self::Time(Time { form, unit_nanos }))
    }

    /// Debezium's timestamps have no time zone, like the columns that they come from.
    pub(super) fn of_debezium(name: &str, shape: &Shape, types: &[Type]) -> Option<Self> {
        let time = |form, unit_nanos| Some(Self::Time(Time { form, unit_nanos }));
        match (name, shape) {
            ("time.Date", Shape::Int) => Some(Self::Time(Time::DATE)),
            ("time.Time", Shape::Int) => time(Form::OfDay, MILLISECOND),
            ("time.MicroTime", Shape::Long) => time(Form::OfDay, MICROSECOND),
            ("time.NanoTime", Shape::Long) => time(Form::OfDay, 1),
            ("time.Timestamp", Shape::Long) => time(Form::Local, MILLISECOND),
            ("time.MicroTimestamp", Shape::Long) => time(Form::Local, MICROSECOND),
            ("time.NanoTimestamp", Shape::Long) => time(Form::Local, 1),
            // It is text already, so only its data type changes.
            ("time.ZonedTimestamp", Shape::String) => time(Form::Instant, 1),
            ("data.VariableScaleDecimal", Shape::Record(record)) => {
                let shapes = Vec::from_iter(record.fields.iter().map(|field| &types[field.type_id].shape));
                matches!(shapes[..], [Shape::Int, Shape::Bytes]).then_some(Self::DecimalWithScale)
            }
            _ => None,
        }
    }
}
