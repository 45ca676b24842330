//! The headers by which a message removes others, or itself.

use std::time::Duration;

use liftbridge_types::parse_go_duration;

/// With the value `sub`, the message replaces all earlier ones of its subject.
pub const ROLLUP_HEADER: &str = "Nats-Rollup";
/// Says when the message expires.
pub const TIME_TO_LIVE_HEADER: &str = "Nats-TTL";

/// What the header `Nats-TTL` asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeToLive {
    /// The message expires after so many whole seconds.
    For(Duration),
    /// Not even the age limit of the stream may remove it.
    Forever,
}

/// The header `Nats-TTL` is neither `never` nor a time of at least a second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidTimeToLive;

/// The values of both headers in one message. The first one of a name counts, and an empty one counts as none.
#[derive(Clone, Copy, Debug, Default)]
pub struct RemovalHeaders<'a> {
    /// See [`ROLLUP_HEADER`].
    pub rollup: Option<&'a [u8]>,
    time_to_live: Option<&'a [u8]>,
}

impl<'a> RemovalHeaders<'a> {
    /// Finds them among these names and values.
    pub fn of(headers: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Self {
        let mut found = Self::default();
        for (name, value) in headers.filter(|(_, value)| !value.is_empty()) {
            if name == ROLLUP_HEADER.as_bytes() {
                found.rollup.get_or_insert(value);
            } else if name == TIME_TO_LIVE_HEADER.as_bytes() {
                found.time_to_live.get_or_insert(value);
            }
        }
        found
    }

    /// Whether the message replaces all earlier ones of its subject.
    pub fn is_rollup(self) -> bool {
        self.rollup.is_some_and(|value| value.eq_ignore_ascii_case(b"sub"))
    }

    /// `None` if the message has none.
    ///
    /// # Errors
    /// See [`InvalidTimeToLive`].
    pub fn time_to_live(self) -> Result<Option<TimeToLive>, InvalidTimeToLive> {
        let Some(value) = self.time_to_live else { return Ok(None) };
        let text = str::from_utf8(value).map_err(|_| InvalidTimeToLive)?;
        if text.eq_ignore_ascii_case("never") {
            return Ok(Some(TimeToLive::Forever));
        }
        let is_number = text.bytes().all(|byte| byte.is_ascii_digit());
        let seconds = if is_number { text.parse().ok() } else { parse_go_duration(text).map(|time| time.as_secs()) };
        let seconds = seconds.filter(|seconds| *seconds > 0).ok_or(InvalidTimeToLive)?;
        Ok(Some(TimeToLive::For(Duration::from_secs(seconds))))
    }

    /// After how long the message expires, if it does.
    pub fn expires_after(self) -> Option<Duration> {
        if let Ok(Some(TimeToLive::For(time))) = self.time_to_live() { Some(time) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_to_live_has_whole_seconds_and_at_least_one() {
        let read = |text: &'static str| RemovalHeaders::of([(&b"Nats-TTL"[..], text.as_bytes())].into_iter());
        for (text, seconds) in [("90", 90), ("1m0s", 60), ("1500ms", 1)] {
            assert_eq!(read(text).expires_after(), Some(Duration::from_secs(seconds)));
        }
        assert_eq!(read("").time_to_live(), Ok(None));
        assert_eq!(read("Never").time_to_live(), Ok(Some(TimeToLive::Forever)));
        for text in ["0", "0s", "500ms", "-1", "soon", "99999999999999999999"] {
            assert_eq!(read(text).time_to_live(), Err(InvalidTimeToLive), "{text}");
        }
    }
}
