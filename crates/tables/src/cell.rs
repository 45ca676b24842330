//! One value of a column, as Parquet stores it.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime};
use liftbridge_ingest_formats::json_string;
use liftbridge_schemas::DataType;
use parquet::basic::{LogicalType, TimeUnit, Type as Physical};

/// Readers of Parquet have no decimals with more digits. Those become text.
pub(crate) const DECIMAL_DIGITS_MAX: usize = 38;
pub(crate) const DECIMAL_BYTES: i32 = 16;
/// A double keeps each number with this many digits, and integers up to this one.
const DOUBLE_DIGITS: usize = 15;
const DOUBLE_WHOLE_MAX: u128 = 1 << 53;

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Cell {
    Boolean(bool),
    Int(i32),
    Long(i64),
    Float(f32),
    Double(f64),
    Decimal(i128),
    Bytes(Vec<u8>),
}

/// A cell, and whether it has all of its value.
#[derive(Debug, PartialEq)]
pub(crate) struct Parsed {
    pub(crate) cell: Cell,
    pub(crate) is_exact: bool,
}

/// How a type without parts is stored. Times have microseconds, because Iceberg and Spark take no finer ones. JSON is
/// plain text for the same reason.
pub(crate) fn storage_of(data_type: &DataType) -> (Physical, Option<LogicalType>) {
    match *data_type {
        DataType::Boolean => (Physical::BOOLEAN, None),
        DataType::Int => (Physical::INT32, None),
        DataType::Long => (Physical::INT64, None),
        DataType::Float => (Physical::FLOAT, None),
        DataType::Double => (Physical::DOUBLE, None),
        DataType::Decimal { precision: precision @ ..=DECIMAL_DIGITS_MAX, scale } => {
            let [scale, precision] = [scale, precision].map(|it| it.try_into().unwrap_or(i32::MAX));
            (Physical::FIXED_LEN_BYTE_ARRAY, Some(LogicalType::decimal(scale, precision)))
        }
        DataType::Bytes => (Physical::BYTE_ARRAY, None),
        DataType::Date => (Physical::INT32, Some(LogicalType::Date)),
        DataType::TimeOfDay => (Physical::INT64, Some(LogicalType::time(false, TimeUnit::MICROS))),
        DataType::Instant => (Physical::INT64, Some(LogicalType::timestamp(true, TimeUnit::MICROS))),
        DataType::LocalTime => (Physical::INT64, Some(LogicalType::timestamp(false, TimeUnit::MICROS))),
        _ => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
    }
}

impl Cell {
    pub(crate) fn bytes(bytes: impl AsRef<[u8]>) -> Self {
        Self::Bytes(bytes.as_ref().to_vec())
    }

    /// The cell that [`storage_of`] has for a value that is not null. `None` if the value does not fit.
    pub(crate) fn parse(data_type: &DataType, json: &str) -> Option<Parsed> {
        let string = json_string(json);
        let (text, epoch) = (string.as_deref().unwrap_or(json), DateTime::UNIX_EPOCH.naive_utc());
        let cell = match *data_type {
            DataType::Boolean => Self::Boolean(json.parse().ok()?),
            DataType::Int => Self::Int(text.parse().ok()?),
            // JSON Schema takes `1.0` for an integer.
            DataType::Long => Self::Long(text.strip_suffix(".0").unwrap_or(text).parse().ok()?),
            DataType::Float => Self::Float(text.parse().ok()?),
            DataType::Double => return double(text, string.is_some()),
            DataType::Decimal { precision: precision @ ..=DECIMAL_DIGITS_MAX, scale } => {
                Self::Decimal(decimal(text, precision, scale)?)
            }
            DataType::Bytes => Self::Bytes(STANDARD.decode(string?.as_bytes()).ok()?),
            DataType::Date => Self::Int((date(text)? - epoch.date()).num_days().try_into().ok()?),
            DataType::TimeOfDay => return micros(epoch.date().and_time(text.parse::<NaiveTime>().ok()?)),
            DataType::Instant => return micros(DateTime::parse_from_rfc3339(text).ok()?.naive_utc()),
            DataType::LocalTime => return micros(text.parse().ok()?),
            DataType::Json => Self::bytes(json),
            // A string with half a surrogate pair is no text.
            _ if string.is_none() && json.starts_with('"') => return None,
            _ => Self::bytes(text),
        };
        Some(Parsed { cell, is_exact: true })
    }
}

/// Protobuf's JSON has a `google.type.Date` as an object.
fn date(text: &str) -> Option<NaiveDate> {
    #[derive(serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Parts {
        year: std::num::NonZeroI32,
        month: u32,
        day: u32,
    }
    // JSON Schema lets any text pass as a date, and the parser would take `24-12-26` for the year 24.
    text.parse().ok().filter(|_| text.find(|letter: char| !letter.is_ascii_digit()) == Some(4)).or_else(|| {
        let Parts { year, month, day } = serde_json::from_str(text).ok()?;
        NaiveDate::from_ymd_opt(year.get(), month, day)
    })
}

fn micros(time: NaiveDateTime) -> Option<Parsed> {
    let time = time.and_utc();
    Some(Parsed {
        cell: Cell::Long(time.timestamp_micros()),
        is_exact: time.timestamp_subsec_nanos().is_multiple_of(1000),
    })
}

/// Whether it is an integer that a double may round.
pub(crate) fn is_large_integer(json: &str) -> bool {
    let is_integer = || json.strip_prefix('-').unwrap_or(json).bytes().all(|byte| byte.is_ascii_digit());
    json.len() > DOUBLE_DIGITS
        && is_integer()
        && !json.parse::<i128>().is_ok_and(|whole| whole.unsigned_abs() <= DOUBLE_WHOLE_MAX)
}

/// Whether a value may have such an integer in any of its parts.
pub(crate) fn has_large_integer(json: &str) -> bool {
    json.len() > DOUBLE_DIGITS
        && json.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '.').any(is_large_integer)
}

/// Only a string can be `NaN` or infinite.
fn double(text: &str, is_string: bool) -> Option<Parsed> {
    fn digits(text: &str) -> impl Iterator<Item = u8> {
        let mantissa = text.split(['e', 'E']).next().unwrap_or_default();
        mantissa.trim_matches(['-', '0', '.']).bytes().filter(u8::is_ascii_digit)
    }
    let number = text.parse().ok().filter(|number: &f64| number.is_finite() || is_string)?;
    if text.len() <= DOUBLE_DIGITS && number.is_normal() {
        return Some(Parsed { cell: Cell::Double(number), is_exact: true });
    }
    let is_exact = match digits(text).count() {
        0 => true,
        ..=DOUBLE_DIGITS if number.is_normal() => true,
        count => digits(&format!("{number:.*e}", count.min(DECIMAL_DIGITS_MAX) - 1)).eq(digits(text)),
    };
    Some(Parsed { cell: Cell::Double(number), is_exact })
}

/// The number without its point.
fn decimal(text: &str, precision: usize, scale: usize) -> Option<i128> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits: i128 = format!("{whole}{fraction:0<scale$}").parse().ok().filter(|_| fraction.len() <= scale)?;
    (digits.unsigned_abs().checked_ilog10().unwrap_or(0) < precision.try_into().ok()?).then_some(digits)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cell and whether it is exact.
    fn parse(data_type: &DataType, json: &str) -> Option<(Cell, bool)> {
        Cell::parse(data_type, json).map(|parsed| (parsed.cell, parsed.is_exact))
    }

    #[test]
    fn a_value_that_loses_digits_is_not_exact() {
        let exact = [
            "10.357019999999999",
            "-0.000125",
            "1e300",
            "9007199254740992",
            "1.500000000000000000000",
            "0.10000000000000001",
            "0.0",
        ];
        assert!(exact.iter().all(|json| parse(&DataType::Double, json).unwrap().1));
        let rounded = ["9007199254740993.0", "0.123456789012345699", "99999999999999.99", "1e-400"];
        assert!(rounded.iter().all(|json| !parse(&DataType::Double, json).unwrap().1));
        assert_eq!(parse(&DataType::Double, "1e999"), None);
        assert_eq!(parse(&DataType::Instant, r#""1970-01-01T01:00:00.0000015+01:00""#), Some((Cell::Long(1), false)));
    }

    #[test]
    fn decimals_and_times_become_numbers() {
        let price = DataType::Decimal { precision: 4, scale: 2 };
        let cells = ["-0.5", "\"99\"", "100", "0.125"].map(|json| parse(&price, json).map(|(cell, _)| cell));
        assert_eq!(cells, [Some(Cell::Decimal(-50)), Some(Cell::Decimal(9900)), None, None]);
        assert_eq!(parse(&DataType::Date, r#""1969-12-31""#), Some((Cell::Int(-1), true)));
        assert_eq!(parse(&DataType::TimeOfDay, r#""00:00:01.5""#), Some((Cell::Long(1_500_000), true)));
        assert_eq!(parse(&DataType::Date, "99999999"), None);
        assert_eq!(parse(&DataType::Date, r#""24-12-26""#), None);
    }
}
