//! The time to live of a message, which its publisher sets in a header.
//!
//! The format is the one of NATS' own header for this purpose (`Nats-TTL`, ADR-43), so users of NATS know it
//! already.

use std::time::Duration;

use thiserror::Error;

use crate::go_duration;

/// The name of the header. It is stored with messages, so it must not change.
pub const TIME_TO_LIVE_HEADER: &str = "Liftbridge-TTL";

/// The header does not contain a time to live.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("header `{TIME_TO_LIVE_HEADER}` must be a number of seconds such as 90, a duration such as 1h30m, or `never`")]
pub struct InvalidTimeToLive;

/// The time to live of a message with these headers, given as names and values. `None` means forever, as does a
/// value of zero. If there are several such headers, the first one counts.
///
/// # Errors
/// If the header has any other value.
pub fn time_to_live<'a>(
    headers: impl IntoIterator<Item = (&'a [u8], &'a [u8])>,
) -> Result<Option<Duration>, InvalidTimeToLive> {
    let value = headers.into_iter().find(|(name, _)| *name == TIME_TO_LIVE_HEADER.as_bytes());
    let Some((_, value)) = value else { return Ok(None) };
    let text = std::str::from_utf8(value).map_err(|_| InvalidTimeToLive)?;
    if text == "never" {
        return Ok(None);
    }
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let duration = if is_number { text.parse().ok().map(Duration::from_secs) } else { go_duration::parse(text) };
    duration.map(|duration| Some(duration).filter(|duration| !duration.is_zero())).ok_or(InvalidTimeToLive)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(value: &str, expected: Result<Option<Duration>, InvalidTimeToLive>) {
        let headers = [("liftbridge-ttl", "1"), (TIME_TO_LIVE_HEADER, value), (TIME_TO_LIVE_HEADER, "7")];
        let headers = headers.map(|(name, value)| (name.as_bytes(), value.as_bytes()));
        assert_eq!(time_to_live(headers), expected, "`{value}`");
    }

    #[test]
    fn seconds_durations_and_never_are_understood_and_nothing_else() {
        let seconds = |seconds| Ok(Some(Duration::from_secs(seconds)));
        for (value, expected) in [("90", 90), ("1h30m", 5400), ("1.5h", 5400), ("120s", 120)] {
            check(value, seconds(expected));
        }
        check("250ms", Ok(Some(Duration::from_millis(250))));
        for forever in ["never", "0", "0s"] {
            check(forever, Ok(None));
        }
        for wrong in ["", "soon", "-1", "-1h", "1 h", "1d", "Never", "99999999999999999999"] {
            check(wrong, Err(InvalidTimeToLive));
        }
        assert_eq!(time_to_live([]), Ok(None));
    }
}
