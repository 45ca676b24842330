//! Dates and times as counts of units, and how the cells of rows become such counts.

mod spelling;
#[cfg(test)]
mod tests;

use chrono::{DateTime, NaiveDateTime, SecondsFormat, Timelike};

pub use self::spelling::Dates;
use crate::data_type::DataType;
use crate::mismatch::Mismatch;
use crate::numbers::{integer, out_of_range};

pub(crate) const MICROSECOND: i128 = 1000;
pub(crate) const MILLISECOND: i128 = 1000 * MICROSECOND;
const SECOND: i128 = 1000 * MILLISECOND;
const DAY: i128 = 86_400 * SECOND;
/// RFC 3339 has the years from 0000 to 9999.
const SECONDS_IN_TEXT: std::ops::Range<i64> = -62_167_219_200..253_402_300_800;
/// A spreadsheet's number for a day of this century, taken as days since 1970, gives a year from 2070 on.
const YEAR_2070: i128 = 36_525 * DAY;
/// Databases write 9999-12-31 for "no end".
const LAST_DAY: i64 = 2_932_896;
/// A spreadsheet's numbers for 1970-01-01, and for the days from 1900-03-01 to 9999-12-31. Spreadsheets disagree about
/// earlier days.
const SPREADSHEET_1970: i128 = 25_569;
const SPREADSHEET_DAYS: std::ops::Range<f64> = 61.0..2_958_466.0;

/// What a sender has said about its dates and times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DateRules {
    /// Without it, only dates with a single reading are taken.
    pub dates: Option<Dates>,
    /// The seconds east of UTC, for times that name no offset.
    pub utc_offset: Option<i32>,
}

impl DateRules {
    /// What [`Self::parse_utc_offset`] takes.
    pub const OFFSETS: &str = "`Z`, or an offset such as `+01:00`";

    /// The seconds of an offset. In a URL, its `+` may have become a blank.
    pub fn parse_utc_offset(text: &str) -> Option<i32> {
        spelling::utc_offset(&text.replacen(' ', "+", 1))
    }
}

/// A count of units since 1970, or since midnight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Time {
    pub(crate) form: Form,
    pub(crate) unit_nanos: i128,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Date,
    OfDay,
    Instant,
    Local,
}

impl Time {
    pub(crate) const DATE: Self = Self { form: Form::Date, unit_nanos: DAY };

    pub(crate) fn data_type(self) -> DataType {
        match self.form {
            Form::Date => DataType::Date,
            Form::OfDay => DataType::TimeOfDay,
            Form::Instant => DataType::Instant,
            Form::Local => DataType::LocalTime,
        }
    }

    /// `None` if RFC 3339 has no text for it.
    pub(crate) fn text(self, count: i64) -> Option<String> {
        let nanos = i128::from(count) * self.unit_nanos;
        let time = time_of(nanos)?;
        (self.form != Form::OfDay || (0..DAY).contains(&nanos)).then(|| self.form.text(time))
    }

    /// The count for a number of JSON. Programs write those, so only a date is doubted.
    pub(crate) fn count_of_number(self, digits: &str, rules: DateRules) -> Result<i64, Mismatch> {
        if rules.dates == Some(Dates::Spreadsheet) || self.form == Form::Date && rules.dates.is_some() {
            return self.count_of_text(digits, rules);
        }
        let count = integer(digits)?;
        if self.form == Form::Date && count != LAST_DAY { self.unless_doubtful(count, rules) } else { Ok(count) }
    }

    pub(crate) fn count_of_text(self, text: &str, rules: DateRules) -> Result<i64, Mismatch> {
        let text = text.trim();
        let is_count = match rules.dates {
            Some(dates) => dates == Dates::Unix,
            // A count has no zero in front. `0930` and `1030` are usual spellings of a time of day.
            None if text.len() > 1 && text.starts_with('0') => false,
            None if self.form == Form::OfDay => !(100..240_000).contains(&text.parse().unwrap_or(0)),
            None => spelling::compact_date(text, None).is_none(),
        };
        if is_count && let Ok(count) = text.parse() {
            return self.unless_doubtful(count, rules);
        }
        let time = self.form.read(text, rules)?;
        if i128::from(time.nanosecond()) >= SECOND {
            return Err(Mismatch::new("the field cannot hold a leap second"));
        }
        let since = time - DateTime::UNIX_EPOCH.naive_utc();
        let nanos = i128::from(since.num_seconds()) * SECOND + i128::from(since.subsec_nanos());
        if nanos % self.unit_nanos != 0 {
            return Err(Mismatch::new("the time has more digits than the field keeps"));
        }
        (nanos / self.unit_nanos).try_into().map_err(|_| out_of_range())
    }

    fn unless_doubtful(self, count: i64, rules: DateRules) -> Result<i64, Mismatch> {
        let nanos = i128::from(count) * self.unit_nanos;
        // Days or seconds, taken as a finer unit, give a time in the first weeks of 1970.
        let is_early = i128::from(count) >= SPREADSHEET_1970 && nanos < YEAR_2070 / 1000;
        let is_doubtful = match rules.dates {
            None => nanos >= YEAR_2070 || is_early || is_compact_time(count),
            Some(dates) => dates != Dates::Unix,
        };
        if is_doubtful && self.form != Form::OfDay {
            return Err(Mismatch::new(
                "it is unclear what the number means. With the option `dates`, say `spreadsheet` for its days, `ymd` for \
                 the digits of a date, or `unix` if it counts the field's own unit, which is never the second",
            ));
        }
        Ok(count)
    }
}

/// Whether the digits may be a date with minutes, seconds or milliseconds, as in `202603141030`.
fn is_compact_time(count: i64) -> bool {
    matches!(count.checked_ilog10(), Some(11 | 13 | 16))
        && spelling::compact_date(&count.to_string()[..8], None).is_some()
}

impl Form {
    pub(crate) fn text(self, time: NaiveDateTime) -> String {
        match self {
            Self::Date => time.date().to_string(),
            Self::OfDay => time.time().to_string(),
            Self::Instant => time.and_utc().to_rfc3339_opts(SecondsFormat::AutoSi, true),
            Self::Local => format!("{}T{}", time.date(), time.time()),
        }
    }

    /// Reads any spelling. An instant comes in UTC, and a time of day on the first day of 1970.
    pub(crate) fn read(self, text: &str, rules: DateRules) -> Result<NaiveDateTime, Mismatch> {
        let text = text.trim();
        if self == Self::Instant
            && let Ok(time) = DateTime::parse_from_rfc3339(text)
        {
            return Ok(time.naive_utc());
        }
        let start = DateTime::UNIX_EPOCH.naive_utc();
        let mut own_offset = None;
        let time = if rules.dates == Some(Dates::Spreadsheet)
            && let Ok(days) = text.replace(',', ".").parse()
        {
            self.of_spreadsheet(days).ok_or_else(out_of_range)?
        } else if self != Self::OfDay
            && let Some(time) = spelling::compact_time(text)
        {
            time
        } else if text.parse::<f64>().is_ok() && spelling::compact_date(text, rules.dates).is_none() {
            return Err(Mismatch::new(
                "expected a time, found a number: write it as text, or say what it counts with the option `dates`",
            ));
        } else {
            let parts = spelling::split(text).ok_or_else(|| self.unreadable())?;
            own_offset = parts.utc_offset;
            let date = match self {
                Self::OfDay => (parts.date.is_empty() && !text.is_empty()).then_some(start.date()),
                _ => spelling::date(parts.date, rules.dates)?,
            };
            date.ok_or_else(|| self.unreadable())?.and_time(parts.clock)
        };
        match (self, own_offset.or(rules.utc_offset)) {
            (Self::Instant, Some(seconds)) => Ok(time - chrono::TimeDelta::seconds(seconds.into())),
            (Self::Instant, None) => Err(Mismatch::new(
                "expected a time such as 2026-12-24T10:00:00Z: this one has no offset, so name it with the option `utc_offset`",
            )),
            _ if own_offset.is_some() || self == Self::Date && time.time() != start.time() => Err(self.unreadable()),
            _ => Ok(time),
        }
    }

    /// A spreadsheet counts days, and shows their fractions to the millisecond.
    fn of_spreadsheet(self, days: f64) -> Option<NaiveDateTime> {
        let origin = match self {
            Self::OfDay => (0.0..1.0).contains(&days).then_some(0)?,
            _ => SPREADSHEET_DAYS.contains(&days).then_some(SPREADSHEET_1970)?,
        };
        #[expect(clippy::cast_possible_truncation, reason = "the range of the days is checked")]
        let millis = (days * 86_400_000.0).round() as i128;
        time_of(millis * MILLISECOND - origin * DAY)
    }

    fn unreadable(self) -> Mismatch {
        let example = match self {
            Self::Date => "2026-12-24",
            Self::OfDay => "10:00:00",
            Self::Instant => "2026-12-24T10:00:00Z",
            Self::Local => "2026-12-24T10:00:00",
        };
        Mismatch::expected(format_args!("a time such as {example}"), "other text")
    }
}

/// Whether the date in a text has several readings, or is a bare number.
pub(crate) fn is_doubtful_date(text: &str, rules: DateRules) -> bool {
    let text = text.trim();
    let should_have_fitted = rules.dates.is_some() && text.contains(|letter: char| letter.is_ascii_digit());
    should_have_fitted
        || text.parse().is_ok_and(f64::is_finite)
        || spelling::split(text).is_some_and(|parts| spelling::date(parts.date, rules.dates).is_err())
}

fn time_of(nanos: i128) -> Option<NaiveDateTime> {
    let seconds = i64::try_from(nanos.div_euclid(SECOND)).ok().filter(|it| SECONDS_IN_TEXT.contains(it))?;
    Some(DateTime::from_timestamp(seconds, nanos.rem_euclid(SECOND).try_into().ok()?)?.naive_utc())
}
