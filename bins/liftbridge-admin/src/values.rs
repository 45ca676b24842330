//! Parses and prints values of the command line: sizes, times, positions, headers.

use std::io::{self, Write};
use std::str::FromStr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use liftbridge_client::{AckPolicy, Offset, PartitionId, Start, Stop, Timestamp};
pub(crate) use liftbridge_ingest_formats::time_text;
pub(crate) use liftbridge_types::parse_size as size;
use liftbridge_types::{InvalidDuration, InvalidSize, InvalidTime, WrittenTime, parse_duration, parse_time};

use crate::output::printable;

/// Reads a size that is a limit. A negative one means no limit, for which servers use 0.
pub(crate) fn size_limit(text: &str) -> Result<u64, InvalidSize> {
    text.strip_prefix('-').map_or_else(|| size(text), |magnitude| size(magnitude).map(|_| 0))
}

/// Reads a length of time.
pub(crate) fn duration(text: &str) -> Result<Duration, InvalidDuration> {
    parse_duration(text).inspect(|_| warn_of_months(text))
}

/// Tells the user when a capital letter makes months of what may be meant as minutes.
pub(crate) fn warn_of_months(text: &str) {
    if text.trim_end().ends_with('M') {
        // If standard error is closed, there is no user to tell.
        let _ = writeln!(io::stderr(), "`{}` counts months: minutes have a small `m`", printable(text));
    }
}

/// Reads a partition number.
pub(crate) fn partition(text: &str) -> Result<PartitionId, String> {
    text.parse().ok().and_then(PartitionId::new).ok_or_else(|| "partitions are numbered from 0".to_owned())
}

/// Reads `NAME=VALUE`.
pub(crate) fn header(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("write it as NAME=VALUE".to_owned()),
    }
}

/// Reads an ack policy: `leader`, `all` or `none`.
pub(crate) fn ack_policy(text: &str) -> Result<AckPolicy, String> {
    match text {
        "leader" => Ok(AckPolicy::Leader),
        "all" => Ok(AckPolicy::All),
        "none" => Ok(AckPolicy::None),
        _ => Err("it is `leader`, `all` or `none`".to_owned()),
    }
}

/// The name of an ack policy, as [`ack_policy`] reads it.
pub(crate) fn ack_policy_name(policy: AckPolicy) -> &'static str {
    match policy {
        AckPolicy::Leader => "leader",
        AckPolicy::All => "all",
        AckPolicy::None => "none",
    }
}

/// Reads the position at which to begin.
pub(crate) fn start(text: &str) -> Result<Start, String> {
    match text {
        "earliest" => Ok(Start::Earliest),
        "latest" => Ok(Start::Latest),
        "new" => Ok(Start::NewOnly),
        _ => match point(text, "earliest, latest, new")? {
            Point::Offset(offset) => Ok(Start::Offset(offset)),
            Point::Time(time) => Ok(Start::Time(time)),
        },
    }
}

/// Reads the position at which to end.
pub(crate) fn stop(text: &str) -> Result<Stop, String> {
    match text {
        "latest" => Ok(Stop::Latest),
        _ => match point(text, "latest")? {
            Point::Offset(offset) => Ok(Stop::Offset(offset)),
            Point::Time(time) => Ok(Stop::Time(time)),
        },
    }
}

/// A position given by an offset or a time, not by the word for an end of the log.
enum Point {
    Offset(Offset),
    Time(Timestamp),
}

/// Reads `offset:N` or `time:TIME`. A time needs the prefix `time:` only if it could be read as an offset.
fn point(text: &str, words: &str) -> Result<Point, String> {
    if let Some(number) = text.strip_prefix("offset:") {
        return offset(number).map(Point::Offset);
    }
    if let Some(time) = text.strip_prefix("time:") {
        return timestamp(time).map(Point::Time).map_err(|error| error.to_string());
    }
    if text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(format!("a number is an offset or a time: write offset:{text} or time:{text}"));
    }
    timestamp(text).map(Point::Time).map_err(|error| match error {
        InvalidTime::Unreadable => {
            format!("it is {words}, offset:N, or a time such as 2026-12-24T10:00:00+01:00, 2026-12-24 (UTC) or -1h")
        }
        error => error.to_string(),
    })
}

/// Reads an offset.
pub(crate) fn offset(text: &str) -> Result<Offset, String> {
    // Offsets in the API are signed 64-bit numbers.
    text.parse::<i64>()
        .ok()
        .and_then(|number| u64::try_from(number).ok())
        .map(Offset::new)
        .ok_or_else(|| "offsets are numbers from 0".to_owned())
}

/// Reads a time. If the text names no time zone, UTC is assumed, and the user is told the resulting time.
pub(crate) fn timestamp(text: &str) -> Result<Timestamp, InvalidTime> {
    let WrittenTime { time, is_zone_assumed } = parse_time(text, now())?;
    if is_zone_assumed {
        // If standard error is closed, there is no user to tell.
        let _ = writeln!(io::stderr(), "`{}` names no time zone: taken for {}", printable(text), time_text(time));
    }
    Ok(time)
}

/// The current time.
pub(crate) fn now() -> Timestamp {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp::from_nanos(i64::try_from(since_epoch.as_nanos()).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn starts_are_words_offsets_and_times() {
        assert_eq!(start("earliest"), Ok(Start::Earliest));
        assert_eq!(start("latest"), Ok(Start::Latest));
        assert_eq!(start("new"), Ok(Start::NewOnly));
        assert_eq!(start("offset:7"), Ok(Start::Offset(Offset::new(7))));
        assert_eq!(start("time:0"), Ok(Start::Time(Timestamp::EPOCH)));
        let time = Timestamp::from_nanos(1_357_020_000_500_000_000);
        assert_eq!(start("time:2013-01-01T06:00:00.5Z"), Ok(Start::Time(time)));
        assert_eq!(start("2013-01-01T07:00:00.5+01:00"), Ok(Start::Time(time)));
        assert_eq!(start("time:1357020000.5"), Ok(Start::Time(time)));
        assert!(matches!(start("-1h"), Ok(Start::Time(_))));
        for text in ["7", "1357020000"] {
            assert!(
                start(text).is_err_and(|error| error.contains(&format!("offset:{text} or time:{text}"))),
                "{text:?}"
            );
        }
        for text in ["", "offset", "offset:-1", "offset:x", "time:", "time:yesterday", "EARLIEST"] {
            assert!(start(text).is_err(), "{text:?}");
        }
    }

    #[test]
    fn stops_are_latest_offsets_and_times() {
        assert_eq!(stop("latest"), Ok(Stop::Latest));
        assert_eq!(stop("offset:0"), Ok(Stop::Offset(Offset::ZERO)));
        assert!(stop("earliest").is_err());
    }

    #[test]
    fn times_read_as_they_were_written() {
        let time = Timestamp::from_nanos(1_357_020_000_123_456_789);
        assert_eq!(time_text(time), "2013-01-01T06:00:00.123456789Z");
        assert_eq!(timestamp(&time_text(time)), Ok(time));
        assert_eq!(time_text(Timestamp::from_nanos(-5)), "-5ns");
    }

    #[test]
    fn a_negative_limit_is_none() {
        for text in ["0", "-1"] {
            assert_eq!(size_limit(text), Ok(0));
        }
        assert_eq!(size_limit("1KiB"), Ok(1024));
        for text in ["", "-", "--sync", "x"] {
            assert!(size_limit(text).is_err());
        }
    }

    #[test]
    fn headers_need_a_name() {
        assert_eq!(header("a=b=c"), Ok(("a".to_owned(), "b=c".to_owned())));
        assert!(header("=b").is_err());
        assert!(header("a").is_err());
    }
}
