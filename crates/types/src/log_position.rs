//! The words with which users name a position in a partition. All commands, HTTP and the console read them here.

use std::fmt;

use thiserror::Error;

use crate::position::Offset;
use crate::rfc3339::TimeText;
use crate::time::Timestamp;
use crate::time_text::{InvalidTime, parse as parse_time};

/// A position in a partition.
///
/// ```
/// use liftbridge_types::{LogPosition, Offset, Timestamp};
///
/// let written = LogPosition::parse("offset:5", Timestamp::EPOCH).unwrap();
/// assert_eq!(written.position, LogPosition::Offset(Offset::new(5)));
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogPosition {
    /// `earliest` or `start`: the oldest message.
    Earliest,
    /// `latest`: the newest message.
    Latest,
    /// `new` or `end`: after the newest message.
    End,
    /// `5` or `offset:5`.
    Offset(Offset),
    /// `2026-12-24T10:00:00Z`, `-1h` or `time:1798106400`: the first message that was stored then or later.
    Time(Timestamp),
}

/// A position as a user has written it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct WrittenPosition {
    /// The position.
    pub position: LogPosition,
    /// Whether it is a time without a zone, which was taken for UTC.
    pub is_zone_assumed: bool,
}

/// A text names no position.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum InvalidPosition {
    /// It has none of the forms.
    #[error(
        "a position is `earliest` or `start`, `latest`, `new` or `end`, an offset such as 5 or offset:5, or a time \
         such as 2026-12-24T10:00:00+01:00, 2026-12-24 (UTC), time:1798106400 or -1h"
    )]
    Unreadable,
    /// It is no offset that a partition can have.
    #[error("offsets are numbers from 0 to {}", i64::MAX)]
    Offset,
    /// It is a time with a mistake.
    #[error(transparent)]
    Time(InvalidTime),
}

impl LogPosition {
    /// Reads a position. A number alone is always an offset, so a Unix time needs `time:` in front.
    ///
    /// # Errors
    /// When the text names no position.
    pub fn parse(text: &str, now: Timestamp) -> Result<WrittenPosition, InvalidPosition> {
        let position = match text {
            "earliest" | "start" => Self::Earliest,
            "latest" => Self::Latest,
            "new" | "end" => Self::End,
            _ if is_offset(text) => Self::Offset(Self::parse_offset(text)?),
            _ => return time(text, now),
        };
        Ok(WrittenPosition { position, is_zone_assumed: false })
    }

    /// Reads `5` or `offset:5`, where only an offset makes sense.
    ///
    /// # Errors
    /// When the text is no offset.
    pub fn parse_offset(text: &str) -> Result<Offset, InvalidPosition> {
        // The APIs have signed offsets.
        let number = text.strip_prefix("offset:").unwrap_or(text).trim().parse::<i64>().ok();
        number.and_then(|number| number.try_into().ok()).map(Offset::new).ok_or(InvalidPosition::Offset)
    }
}

/// Blanks around a number must not make a Unix time of it.
fn is_offset(text: &str) -> bool {
    let digits = text.trim();
    text.starts_with("offset:") || !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
}

fn time(text: &str, now: Timestamp) -> Result<WrittenPosition, InvalidPosition> {
    let marked = text.strip_prefix("time:");
    let written = parse_time(marked.unwrap_or(text), now).map_err(|error| {
        // A mistyped word would be taken for the name of a time zone.
        let looks_like_a_time = error != InvalidTime::Unreadable && text.contains(|it: char| it.is_ascii_digit());
        if marked.is_some() || looks_like_a_time { InvalidPosition::Time(error) } else { InvalidPosition::Unreadable }
    })?;
    Ok(WrittenPosition { position: LogPosition::Time(written.time), is_zone_assumed: written.is_zone_assumed })
}

/// A text that [`LogPosition::parse`] reads as the same position.
impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Earliest => f.write_str("earliest"),
            Self::Latest => f.write_str("latest"),
            Self::End => f.write_str("new"),
            Self::Offset(offset) => write!(f, "{offset}"),
            Self::Time(time) => f.write_str(&String::from_utf8_lossy(TimeText::from(time).as_bytes())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::from_nanos(1_798_110_000_000_000_000);

    fn parse(text: &str) -> Result<LogPosition, InvalidPosition> {
        LogPosition::parse(text, NOW).map(|written| written.position)
    }

    #[test]
    fn each_position_has_its_words() {
        let an_hour_ago = LogPosition::Time(Timestamp::from_nanos(1_798_106_400_000_000_000));
        let cases: [(LogPosition, &[&str]); 6] = [
            (LogPosition::Earliest, &["earliest", "start"]),
            (LogPosition::Latest, &["latest"]),
            (LogPosition::End, &["new", "end"]),
            (LogPosition::Offset(Offset::new(1_798_106_400)), &["1798106400", "offset:1798106400", " 1798106400"]),
            (LogPosition::Time(Timestamp::EPOCH), &["time:0"]),
            (an_hour_ago, &["-1h", "time:1798106400", "time:1798106400000000000", "2026-12-24T11:00:00+01:00"]),
        ];
        for (position, texts) in cases {
            for text in texts.iter().copied().chain([position.to_string().as_str()]) {
                assert_eq!(parse(text), Ok(position), "{text}");
            }
        }
    }

    #[test]
    fn a_mistake_gets_the_forms_that_it_may_have_meant() {
        for text in ["", "last", "EARLIEST", "offset", "tomorrow"] {
            assert_eq!(parse(text), Err(InvalidPosition::Unreadable), "{text}");
        }
        for text in ["offset:", "offset:-1", "9223372036854775808"] {
            assert_eq!(parse(text), Err(InvalidPosition::Offset), "{text}");
        }
        for text in ["time:", "time:7", "1h"] {
            assert!(matches!(parse(text), Err(InvalidPosition::Time(_))), "{text}");
        }
    }
}
