//! The time at which queues deliver a message, which its publisher sets in a header. Other readers ignore it.

use std::time::Duration;

use thiserror::Error;

use crate::duration_text::{self, readable};
use crate::{InvalidTime, TIME_TO_LIVE_HEADER, Timestamp, time_text};

/// The header with a delay: a number of seconds, or a duration. It counts from the time of the message in the log.
pub const DELAY_HEADER: &str = "Liftbridge-Delay";

/// The header with the time of delivery: a date with its time zone, or a Unix time.
pub const DELIVER_AT_HEADER: &str = "Liftbridge-Deliver-At";

/// The longest delay: 30 days.
pub const DELAY_MAX: Duration = Duration::from_hours(30 * 24);

/// Why a message cannot be delayed as its headers ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum InvalidDelay {
    /// The delay is neither a number nor a duration.
    #[error("header `{DELAY_HEADER}` must be a number of seconds such as 90, or a duration such as 1h30m or 7d")]
    UnreadableDelay,
    /// Releases up to 0.1.3 refused a negative delay. Now it counts as none.
    #[error("header `{DELAY_HEADER}` must not be negative: write 0 for no delay")]
    Negative,
    /// The time of delivery is not a time.
    #[error(
        "header `{DELIVER_AT_HEADER}` must be a time such as 2026-12-24T10:00:00+01:00, or a Unix time such as \
         1798106400"
    )]
    UnreadableTime,
    /// The time of delivery has no time zone, or one whose name is not unique.
    #[error("header `{DELIVER_AT_HEADER}` is ambiguous: end the time with Z for UTC, or with an offset such as +01:00")]
    AmbiguousTime,
    /// The message has both headers.
    #[error("a message cannot have both headers `{DELAY_HEADER}` and `{DELIVER_AT_HEADER}`: remove one")]
    Both,
    /// The delay is above [`DELAY_MAX`].
    #[error("header `{header}` can delay a message by at most {}", readable(DELAY_MAX))]
    TooLong {
        /// The name of the header.
        header: &'static str,
    },
    /// Retention may remove the message before it is due.
    #[error(
        "header `{header}` delays the message beyond the stream's retention of {}: shorten the delay, or keep \
         messages longer",
        readable(*.retention)
    )]
    BeyondRetention {
        /// The name of the header.
        header: &'static str,
        /// How long the stream keeps messages.
        retention: Duration,
    },
    /// The message expires before it is due.
    #[error(
        "header `{header}` delays the message beyond its time to live of {}: shorten the delay, or raise \
         `{TIME_TO_LIVE_HEADER}`",
        readable(*.time_to_live)
    )]
    BeyondTimeToLive {
        /// The name of the header.
        header: &'static str,
        /// The time to live of the message.
        time_to_live: Duration,
    },
    /// Some servers of the cluster would deliver the message at once.
    #[error("header `{header}` needs feature level {level}: finish the upgrade of the cluster first")]
    FeatureLevel {
        /// The name of the header.
        header: &'static str,
        /// The first feature level with delays.
        level: u32,
    },
}

/// The time from which queues deliver a message that the log stored at `stored_at`. It can lie before that time.
/// `None` if the message has neither header. `header` returns the value of the first header with a name.
///
/// # Errors
/// If the header is unreadable or asks for more than [`DELAY_MAX`], or if the message has both headers.
pub fn due_time<'a>(
    header: impl Fn(&[u8]) -> Option<&'a [u8]>,
    stored_at: Timestamp,
) -> Result<Option<Timestamp>, InvalidDelay> {
    let bounded = |due: Timestamp, header| {
        if due.since(stored_at) > DELAY_MAX {
            return Err(InvalidDelay::TooLong { header });
        }
        Ok(Some(due))
    };
    match (header(DELAY_HEADER.as_bytes()), header(DELIVER_AT_HEADER.as_bytes())) {
        (None, None) => Ok(None),
        (Some(delay), None) => bounded(stored_at.plus(parse_delay(delay)?), DELAY_HEADER),
        (None, Some(time)) => bounded(parse_time(time, stored_at)?, DELIVER_AT_HEADER),
        (Some(_), Some(_)) => Err(InvalidDelay::Both),
    }
}

fn parse_delay(value: &[u8]) -> Result<Duration, InvalidDelay> {
    let text = std::str::from_utf8(value).map_err(|_| InvalidDelay::UnreadableDelay)?.trim();
    // Programs subtract the present time from a deadline, which may have just passed.
    match text.strip_prefix('-') {
        Some(amount) => parse_amount(amount).map(|_| Duration::ZERO),
        None => parse_amount(text),
    }
}

fn parse_amount(text: &str) -> Result<Duration, InvalidDelay> {
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return text.parse().map(Duration::from_secs).map_err(|_| InvalidDelay::TooLong { header: DELAY_HEADER });
    }
    // Programs often compute seconds as a floating-point number.
    let is_number = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    let duration = if is_number { duration_text::parse(&format!("{text}s")) } else { duration_text::parse(text) };
    duration.map_err(|_| InvalidDelay::UnreadableDelay)
}

fn parse_time(value: &[u8], stored_at: Timestamp) -> Result<Timestamp, InvalidDelay> {
    let text = std::str::from_utf8(value).map_err(|_| InvalidDelay::UnreadableTime)?;
    match time_text::parse(text, stored_at) {
        Ok(written) if !written.is_zone_assumed => Ok(written.time),
        Ok(_) | Err(InvalidTime::ZoneName) => Err(InvalidDelay::AmbiguousTime),
        Err(_) => Err(InvalidDelay::UnreadableTime),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// 2026-12-24T10:00:00Z.
    const STORED_AT: Timestamp = Timestamp::from_nanos(1_798_106_400_000_000_000);

    fn delay_millis(name: &str, value: &str) -> Result<u128, InvalidDelay> {
        let due = due_time(|asked| (asked == name.as_bytes()).then_some(value.as_bytes()), STORED_AT)?;
        Ok(due.unwrap().since(STORED_AT).as_millis())
    }

    #[test]
    fn a_delay_is_seconds_or_a_duration_of_up_to_30_days() {
        for (value, millis) in [("90", 90_000), (" 1.5 ", 1500), ("0", 0), ("250ms", 250), ("30d", 2_592_000_000)] {
            assert_eq!(delay_millis(DELAY_HEADER, value), Ok(millis), "{value}");
        }
        for value in ["", ".", "soon", "1.2.3", "1e3", "NaN", "5, 6", "1h30", "2026-12-24T10:00:00Z"] {
            assert_eq!(delay_millis(DELAY_HEADER, value), Err(InvalidDelay::UnreadableDelay), "{value}");
        }
        for value in ["2592001", "30d1ns", "1798106400", "18446744073709551615", "99999999999999999999999"] {
            assert_eq!(delay_millis(DELAY_HEADER, value), Err(InvalidDelay::TooLong { header: DELAY_HEADER }));
        }
    }

    #[test]
    fn a_negative_delay_is_none() {
        for value in ["-0.02", "-1s", "-90d"] {
            assert_eq!(delay_millis(DELAY_HEADER, value), Ok(0), "{value}");
        }
        for value in ["-", "--1", "-soon"] {
            assert_eq!(delay_millis(DELAY_HEADER, value), Err(InvalidDelay::UnreadableDelay), "{value}");
        }
    }

    #[test]
    fn a_time_needs_its_zone_and_may_be_past() {
        let millis = |value| delay_millis(DELIVER_AT_HEADER, value);
        for value in ["2026-12-24T10:01:00Z", "2026-12-24T11:01:00+01:00", "1798106460", "1798106460000"] {
            assert_eq!(millis(value), Ok(60_000), "{value}");
        }
        assert_eq!(millis("2001-01-01T00:00:00Z"), Ok(0));
        for value in ["2026-12-24T10:01:00", "2026-12-25"] {
            assert_eq!(millis(value), Err(InvalidDelay::AmbiguousTime), "{value}");
        }
        for value in ["", "soon", "tomorrow", "90", "-5", "1h", "2026-02-30T00:00:00Z"] {
            assert_eq!(millis(value), Err(InvalidDelay::UnreadableTime), "{value}");
        }
        assert_eq!(millis("2027-01-23T10:00:01Z"), Err(InvalidDelay::TooLong { header: DELIVER_AT_HEADER }));
    }

    #[test]
    fn a_message_has_at_most_one_of_the_headers() {
        assert_eq!(due_time(|_| None, STORED_AT), Ok(None));
        assert_eq!(due_time(|_| Some(b"0"), STORED_AT), Err(InvalidDelay::Both));
    }

    proptest! {
        #[test]
        fn any_value_is_within_the_limit_or_refused_by_name(value in "[0-9a-zTZµ.:+ -]{0,30}") {
            for name in [DELAY_HEADER, DELIVER_AT_HEADER] {
                match delay_millis(name, &value) {
                    Ok(millis) => prop_assert!(millis <= DELAY_MAX.as_millis()),
                    Err(error) => prop_assert!(error.to_string().contains(name)),
                }
            }
        }
    }
}
