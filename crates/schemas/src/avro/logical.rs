//! Avro's logical types that have another form in JSON than the type that stores them.

use chrono::{DateTime, NaiveDate, NaiveDateTime, NaiveTime, SecondsFormat};
use serde_json::{Map, Value};

use super::Shape;
use crate::data_type::DataType;
use crate::mismatch::Mismatch;
use crate::numbers::{DECIMAL_DIGITS_MAX, out_of_range};

const NANOS_PER_SECOND: i128 = 1_000_000_000;
const NANOS_PER_DAY: i128 = 86_400 * NANOS_PER_SECOND;
/// RFC 3339 has the years from 0000 to 9999.
const SECONDS_IN_TEXT: std::ops::Range<i64> = -62_167_219_200..253_402_300_800;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Logical {
    Decimal { precision: usize, scale: usize },
    Time(Time),
}

/// A count of units since 1970, or since midnight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Time {
    form: Form,
    unit_nanos: i128,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Date,
    OfDay,
    Instant,
    Local,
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
            ("date", "", Shape::Int) => return Some(Self::Time(Time { form: Form::Date, unit_nanos: NANOS_PER_DAY })),
            ("time", "millis", Shape::Int) | ("time", "micros", Shape::Long) => Form::OfDay,
            ("timestamp", _, Shape::Long) => Form::Instant,
            ("local-timestamp", _, Shape::Long) => Form::Local,
            _ => return None,
        };

        let unit_nanos = match unit {
            "millis" => 1_000_000,
            "micros" => 1000,
            "nanos" => 1,
            _ => return None,
        };
        Some(Self::Time(Time { form, unit_nanos }))
    }
}

impl Time {
    pub(super) fn data_type(self) -> DataType {
        match self.form {
            Form::Date => DataType::Date,
            Form::OfDay => DataType::TimeOfDay,
            Form::Instant => DataType::Instant,
            Form::Local => DataType::LocalTime,
        }
    }

    /// `None` if RFC 3339 has no text for it.
    pub(super) fn text(self, count: i64) -> Option<String> {
        let nanos = i128::from(count) * self.unit_nanos;
        let seconds =
            i64::try_from(nanos.div_euclid(NANOS_PER_SECOND)).ok().filter(|it| SECONDS_IN_TEXT.contains(it))?;
        let time = DateTime::from_timestamp(seconds, nanos.rem_euclid(NANOS_PER_SECOND).try_into().ok()?)?;
        match self.form {
            Form::Date => Some(time.date_naive().to_string()),
            Form::OfDay => (0..NANOS_PER_DAY).contains(&nanos).then(|| time.time().to_string()),
            Form::Instant => Some(time.to_rfc3339_opts(SecondsFormat::AutoSi, true)),
            Form::Local => Some(format!("{}T{}", time.date_naive(), time.time())),
        }
    }

    pub(super) fn count(self, text: &str) -> Result<i64, Mismatch> {
        let start = DateTime::UNIX_EPOCH.naive_utc();
        let text = text.trim_ascii();
        let year = text.split('-').next().unwrap_or_default();
        if self.form != Form::OfDay && year.len() < 4 && year.parse::<u16>().is_ok() {
            return Err(Mismatch::new("a date must begin with a year of four digits, as in 2026-12-24"));
        }
        let (time, example) = match self.form {
            Form::Date => (text.parse::<NaiveDate>().map(|it| it.and_time(start.time())), "2026-12-24"),
            Form::OfDay => (text.parse::<NaiveTime>().map(|it| start.date().and_time(it)), "10:00:00"),
            Form::Instant => (DateTime::parse_from_rfc3339(text).map(|it| it.naive_utc()), "2026-12-24T10:00:00Z"),
            Form::Local => (text.replacen(' ', "T", 1).parse::<NaiveDateTime>(), "2026-12-24T10:00:00"),
        };

        let since =
            time.map_err(|_| Mismatch::expected(format_args!("a time such as {example}"), "other text"))? - start;
        let nanos = i128::from(since.num_seconds()) * NANOS_PER_SECOND + i128::from(since.subsec_nanos());
        if nanos % self.unit_nanos != 0 {
            return Err(Mismatch::new("the time has more digits than the field keeps"));
        }
        (nanos / self.unit_nanos).try_into().map_err(|_| out_of_range())
    }
}
