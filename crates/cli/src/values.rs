//! Parses and prints values of the command line: sizes, times, positions, headers.

use std::io::{self, Write};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use liftbridge_client::{AckPolicy, Offset, PartitionId, Start, Stop, Timestamp};
pub(crate) use liftbridge_ingest_formats::time_text;
pub(crate) use liftbridge_types::parse_size as size;
use liftbridge_types::{
    InvalidDuration, InvalidPosition, InvalidSize, InvalidTime, LogPosition, WrittenTime, parse_duration, parse_time,
};

use crate::output::printable;

/// Reads a size that is a limit. A negative one means no limit, for which servers use 0.
pub(crate) fn size_limit(text: &str) -> Result<u64, InvalidSize> {
    text.strip_prefix('-').map_or_else(|| size(text), |magnitude| size(magnitude).map(|_| 0))
}

/// Reads bytes per second, such as `50MiB` or `50MiB/s`. `none` means no limit, for which servers use 0.
pub(crate) fn rate_limit(text: &str) -> Result<u64, InvalidSize> {
    if text == "none" { Ok(0) } else { size(text.strip_suffix("/s").unwrap_or(text)) }
}

/// Reads a length of time.
pub(crate) fn duration(text: &str) -> Result<Duration, InvalidDuration> {
    parse_duration(text).inspect(|_| warn_of_months(text))
}

/// Tells the user when a capital letter makes months of what may be meant as minutes.
fn warn_of_months(text: &str) {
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

/// Reads a position in a partition.
pub(crate) fn position(text: &str) -> Result<LogPosition, InvalidPosition> {
    let written = LogPosition::parse(text, now())?;
    if let LogPosition::Time(time) = written.position
        && written.is_zone_assumed
    {
        tell_assumed_zone(text, time);
    }
    Ok(written.position)
}

/// Reads the position at which to begin.
pub(crate) fn start(text: &str) -> Result<Start, InvalidPosition> {
    position(text).and_then(start_at)
}

/// Where a subscription begins that reads from a position.
pub(crate) fn start_at(position: LogPosition) -> Result<Start, InvalidPosition> {
    match position {
        LogPosition::Earliest => Ok(Start::Earliest),
        LogPosition::Latest => Ok(Start::Latest),
        LogPosition::End => Ok(Start::NewOnly),
        LogPosition::Offset(offset) => Ok(Start::Offset(offset)),
        LogPosition::Time(time) => Ok(Start::Time(time)),
        _ => Err(InvalidPosition::Unreadable),
    }
}

/// Reads the position at which to end. The message there is the last one.
pub(crate) fn stop(text: &str) -> Result<Stop, String> {
    match position(text).map_err(|error| error.to_string())? {
        LogPosition::Latest | LogPosition::End => Ok(Stop::Latest),
        LogPosition::Offset(offset) => Ok(Stop::Offset(offset)),
        LogPosition::Time(time) => Ok(Stop::Time(time)),
        _ => Err("a read cannot end at the start: `subscribe --reverse` reads back to it without --to".to_owned()),
    }
}

/// Reads an offset.
pub(crate) fn offset(text: &str) -> Result<Offset, InvalidPosition> {
    LogPosition::parse_offset(text)
}

/// Reads a time. If the text names no time zone, UTC is assumed, and the user is told the resulting time.
pub(crate) fn timestamp(text: &str) -> Result<Timestamp, InvalidTime> {
    let WrittenTime { time, is_zone_assumed } = parse_time(text.strip_prefix("time:").unwrap_or(text), now())?;
    if is_zone_assumed {
        tell_assumed_zone(text, time);
    }
    Ok(time)
}

fn tell_assumed_zone(text: &str, time: Timestamp) {
    // If standard error is closed, there is no user to tell.
    let _ = writeln!(io::stderr(), "`{}` names no time zone: taken for {}", printable(text), time_text(time));
}

/// The current time.
pub(crate) fn now() -> Timestamp {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp::from_nanos(i64::try_from(since_epoch.as_nanos()).unwrap_or(i64::MAX))
}

/// Rounds down to hours or minutes, where that loses little.
pub(crate) fn rough_time(seconds: u64) -> String {
    let unit = [3600, 60].into_iter().find(|unit| seconds >= 3 * unit).unwrap_or(1);
    liftbridge_types::duration_text(Duration::from_secs(seconds - seconds % unit))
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
        assert_eq!(start("1357020000"), Ok(Start::Offset(Offset::new(1_357_020_000))));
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
    fn a_rate_is_a_size_or_none() {
        assert_eq!(["2KiB", "2KiB/s", "none", "0"].map(|text| rate_limit(text).unwrap()), [2048, 2048, 0, 0]);
        assert!(rate_limit("2KiB/h").is_err());
    }

    #[test]
    fn headers_need_a_name() {
        assert_eq!(header("a=b=c"), Ok(("a".to_owned(), "b=c".to_owned())));
        assert!(header("=b").is_err());
        assert!(header("a").is_err());
    }
}
