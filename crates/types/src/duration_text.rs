//! Durations in flags and settings: `90s`, `1h30m`, `7d`, `2 weeks`. Headers, and files that other programs write,
//! use only Go's syntax, see `go_duration`.

use std::time::Duration;

use thiserror::Error;

use crate::go_duration;

/// The text is not a duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("a duration is a number with a unit (ms, s, m, h, d or w), such as 500ms, 1h30m or 7d")]
pub struct InvalidDuration;

/// Reads a duration. Every number needs a unit, except for a single `0`.
///
/// # Errors
/// If the text is not a duration, or the duration is longer than 292 years.
pub fn parse(text: &str) -> Result<Duration, InvalidDuration> {
    match text.trim() {
        "0" => Ok(Duration::ZERO),
        text => go_duration::sum(text, nanos_of).ok_or(InvalidDuration),
    }
}

/// The duration in the largest unit that gives a whole number. Go can read this form.
pub fn write(duration: Duration) -> String {
    const UNITS: [(u128, &str); 5] =
        [(3_600_000_000_000, "h"), (60_000_000_000, "m"), (1_000_000_000, "s"), (1_000_000, "ms"), (1_000, "us")];
    in_units(duration.as_nanos(), &UNITS, "ns")
}

/// The duration, rounded for people to read: `30.4d`.
pub fn readable(duration: Duration) -> String {
    const DAYS: [(u128, &str); 6] = [
        (24 * 3_600_000_000_000, "d"),
        (3_600_000_000_000, "h"),
        (60_000_000_000, "m"),
        (1_000_000_000, "s"),
        (1_000_000, "ms"),
        (1_000, "us"),
    ];
    let nanos = duration.as_nanos();
    short(in_units(nanos, &DAYS, "ns")).unwrap_or_else(|| with_one_decimal(nanos, &DAYS, "ns"))
}

/// Returns a number with a unit if the number has only a few digits.
pub(crate) fn short(text: String) -> Option<String> {
    const DIGITS_MAX: usize = 3;
    let digit_count = text.bytes().filter(u8::is_ascii_digit).count();
    (digit_count <= DIGITS_MAX).then_some(text)
}

/// The number in the largest unit that it reaches, rounded to one decimal.
pub(crate) fn with_one_decimal(number: u128, units: &[(u128, &str)], smallest: &str) -> String {
    let Some(reached) = units.iter().position(|(unit, _)| number >= *unit) else {
        return format!("{number}{smallest}");
    };
    let tenths = |unit: u128| (number * 10 + unit / 2) / unit;
    let (unit, name) = units[reached];
    // 1023.99 KiB are shown as 1 MiB.
    let next = reached.checked_sub(1).map(|next| units[next]).filter(|(next, _)| tenths(unit) * unit >= next * 10);
    let (tenths, name) = next.map_or((tenths(unit), name), |(_, name)| (10, name));
    format!("{}.{}{name}", tenths / 10, tenths % 10)
}

/// The number in the first unit that gives a whole number. A zero has no unit.
pub(crate) fn in_units(number: u128, units: &[(u128, &str)], smallest: &str) -> String {
    if number == 0 {
        return "0".to_owned();
    }
    let found = units.iter().find(|(unit, _)| number.is_multiple_of(*unit));
    found.map_or_else(|| format!("{number}{smallest}"), |(unit, name)| format!("{}{name}", number / unit))
}

/// The nanoseconds of a unit. The text may have blanks around it.
fn nanos_of(unit: &str) -> Option<u64> {
    const SECOND: u64 = 1_000_000_000;
    const DAY: u64 = 24 * 3600 * SECOND;
    let unit = unit.trim();
    // Only for this unit does the case matter, because `m` stands for minutes.
    if unit == "M" {
        return Some(2_630_016 * SECOND);
    }
    Some(match unit.to_lowercase().as_str() {
        "ns" | "nsec" | "nanos" => 1,
        "us" | "usec" | "µs" | "μs" => 1_000,
        "ms" | "msec" | "millis" => 1_000_000,
        "s" | "sec" | "secs" | "second" | "seconds" => SECOND,
        "m" | "min" | "mins" | "minute" | "minutes" => 60 * SECOND,
        "h" | "hr" | "hrs" | "hour" | "hours" => 3600 * SECOND,
        "d" | "day" | "days" => DAY,
        "w" | "wk" | "wks" | "week" | "weeks" => 7 * DAY,
        // A year includes its share of a leap day, and a month is a twelfth of a year.
        "month" | "months" => 2_630_016 * SECOND,
        "y" | "yr" | "yrs" | "year" | "years" => 31_557_600 * SECOND,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[track_caller]
    fn check(text: &str, expected_seconds: Option<f64>) {
        assert_eq!(parse(text).ok(), expected_seconds.map(Duration::from_secs_f64), "{text:?}");
    }

    #[test]
    fn durations_have_short_and_long_units() {
        for (text, hours) in [("7d", 168.0), ("7days", 168.0), ("1w", 168.0), ("24h", 24.0), ("1h30m", 1.5)] {
            check(text, Some(hours * 3600.0));
        }
        for text in ["1h 30min", "1.5h", " 90 minutes ", "1H30M".to_lowercase().as_str(), "5400s", "0.0625 days"] {
            check(text, Some(5400.0));
        }
        check("500ms", Some(0.5));
        check("0", Some(0.0));
        check("7D", Some(604_800.0));
        check("5M", Some(13_150_080.0));
        check("5m", Some(300.0));
    }

    #[test]
    fn a_number_without_a_unit_is_refused() {
        for text in ["", "7", "1h30", "1 0s", "-1h", "d", "1 parsec", "soon", "1h,30m", "999999999y"] {
            check(text, None);
        }
    }

    #[test]
    fn people_read_few_digits() {
        #[track_caller]
        fn check(text: &str, expected: &str) {
            assert_eq!(readable(parse(text).unwrap()), expected, "{text}");
        }
        for (text, expected) in [("1M", "30.4d"), ("168h", "7d"), ("24h", "1d"), ("25h", "25h"), ("90m", "90m")] {
            check(text, expected);
        }
        for (text, expected) in [("0", "0"), ("100ms", "100ms"), ("1h1s", "1.0h"), ("86399999ms", "1.0d")] {
            check(text, expected);
        }
        check("1234567ns", "1.2ms");
        check("1y", "365.3d");
    }

    proptest! {
        #[test]
        fn a_written_duration_is_read_by_this_parser_and_by_go(nanos in 0_u64..=i64::MAX.unsigned_abs()) {
            let duration = Duration::from_nanos(nanos);
            prop_assert_eq!(parse(&write(duration)), Ok(duration));
            prop_assert_eq!(go_duration::parse(&write(duration)), Some(duration));
        }

        #[test]
        fn any_text_is_read_or_refused(text in "[0-9a-zµ.+ -]{0,24}") {
            let _ = parse(&text);
        }
    }
}
