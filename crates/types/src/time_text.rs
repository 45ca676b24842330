//! Times as people write them: dates in any time zone, the output of `date`, Unix times in any unit, and times
//! relative to now. A text that could mean two times is refused. The caller passes the current time.

mod calendar;

use thiserror::Error;

use crate::{Timestamp, duration_text, go_duration};

/// The unit of a Unix time is the one in which it lies between 1990 and 2100. No number does so in two units.
const UNIX_SECONDS_MIN: i64 = 631_152_000;
const UNIX_SECONDS_MAX: i64 = 4_102_444_800;

/// The units of Unix time, with their nanoseconds.
const UNITS: [(&str, u64); 4] = [("s", 1_000_000_000), ("ms", 1_000_000), ("us", 1_000), ("ns", 1)];

/// A time, and whether its time zone was assumed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WrittenTime {
    /// The time.
    pub time: Timestamp,
    /// Whether the text was a date without a time zone, so that UTC was assumed.
    pub is_zone_assumed: bool,
}

/// The text is not a time, or could mean more than one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum InvalidTime {
    /// The text is not a time.
    #[error(
        "write a time as 2026-12-24T10:00:00+01:00, 2026-12-24 10:00 (UTC), a Unix time such as 1798106400, or -1h"
    )]
    Unreadable,
    /// A duration without a sign or `ago`, which could lie before or after now.
    #[error("write -1h or `1h ago` for a time before now, and +1h for one after it")]
    Undirected,
    /// The name of the time zone is unknown, or several zones have it.
    #[error(
        "the name of its time zone is unknown or stands for several: write the offset, such as +05:30, as `date -Iseconds` does"
    )]
    ZoneName,
    /// A number that is not between 1990 and 2100 in any unit of Unix time.
    #[error("a number is a Unix time in s, ms, us or ns, and in none of them this one lies between 1990 and 2100")]
    Distant,
    /// A Unix time that is not between 1990 and 2100 in its own unit, but would be in another.
    #[error("in {written} that is no time between 1990 and 2100, in {fitting} it is")]
    WrongUnit {
        /// The unit in the text.
        written: &'static str,
        /// The unit in which the time would lie between 1990 and 2100.
        fitting: &'static str,
    },
    /// A day that does not exist in its month.
    #[error("there is no such day: that month has {days} days")]
    NoSuchDay {
        /// The number of days in the month.
        days: i64,
    },
    /// A date that does not fit into a [`Timestamp`], or is before 1970.
    #[error("times begin in 1970 and end in 2262")]
    OutOfRange,
}

/// Reads a time. Relative times refer to `now`.
///
/// # Errors
/// If the text is not a time, or could mean more than one.
pub fn parse(text: &str, now: Timestamp) -> Result<WrittenTime, InvalidTime> {
    let text = text.trim();
    let exact = |time| WrittenTime { time, is_zone_assumed: false };
    if let Some(time) = relative(text, now) {
        return time.map(exact);
    }
    // `date --date` also accepts a Unix time after an `@`.
    if let Some(time) = unix(text.strip_prefix('@').unwrap_or(text)) {
        return time.map(exact);
    }
    if duration_text::parse(text).is_ok() {
        return Err(InvalidTime::Undirected);
    }
    calendar::parse(text)
}

/// Reads `now`, `-1h`, `1h ago` or `+1h`. `None` if the text has another form.
fn relative(text: &str, now: Timestamp) -> Option<Result<Timestamp, InvalidTime>> {
    if text.eq_ignore_ascii_case("now") {
        return Some(Ok(now));
    }
    let duration = |text: &str| match text.contains(|c: char| c.is_ascii_digit()) {
        true => duration_text::parse(text).map_err(|_| InvalidTime::Undirected),
        false => Err(InvalidTime::Unreadable),
    };
    if let Some(text) = text.strip_prefix('+') {
        return Some(duration(text).map(|duration| now.plus(duration)));
    }
    let text = text.strip_prefix('-').or_else(|| text.strip_suffix("ago"))?;
    // A log has no messages from before 1970.
    Some(duration(text).map(|duration| now.minus(duration).max(Timestamp::EPOCH)))
}

/// Reads a Unix time: a number, perhaps with a fraction and a unit. `None` if the text has another form.
fn unix(text: &str) -> Option<Result<Timestamp, InvalidTime>> {
    let unit_start = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(unit_start);
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if whole.is_empty() || fraction.contains('.') {
        return None;
    }
    let written = match unit.trim() {
        "" => None,
        "µs" | "μs" => Some("us"),
        unit => Some(UNITS.iter().find(|(name, _)| *name == unit)?.0),
    };
    let Ok(whole) = whole.parse::<u64>() else { return Some(Err(InvalidTime::Distant)) };
    if whole == 0 && fraction.is_empty() {
        return Some(Ok(Timestamp::EPOCH));
    }
    let near = |nanos_of_unit: u64| {
        let nanos = whole.checked_mul(nanos_of_unit)?.checked_add(go_duration::fraction_of(fraction, nanos_of_unit))?;
        let nanos = i64::try_from(nanos).ok()?;
        (UNIX_SECONDS_MIN..UNIX_SECONDS_MAX).contains(&(nanos / 1_000_000_000)).then(|| Timestamp::from_nanos(nanos))
    };
    let found = UNITS.iter().find_map(|(name, nanos)| near(*nanos).map(|time| (*name, time)));
    Some(match (found, written) {
        (None, _) => Err(InvalidTime::Distant),
        (Some((fitting, _)), Some(written)) if written != fitting => Err(InvalidTime::WrongUnit { written, fitting }),
        (Some((_, time)), _) => Ok(time),
    })
}

#[cfg(test)]
mod tests;
