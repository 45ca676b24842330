//! The compression codecs, their levels, and the text form of both in settings.

use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

use thiserror::Error;

/// A compression codec.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum Codec {
    /// No compression.
    #[default]
    None,
    /// Gzip, for compatibility. The other codecs are better.
    Gzip,
    /// Snappy: fast, but compresses little.
    Snappy,
    /// LZ4: the fastest.
    Lz4,
    /// Zstandard: the best compression for its time.
    Zstd,
}

impl Codec {
    const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// The codec's name in settings.
    pub fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// The levels of the codec and its default level. `None` if it has no levels.
    fn levels(self) -> Option<(RangeInclusive<u8>, u8)> {
        match self {
            Self::None | Self::Snappy | Self::Lz4 => None,
            Self::Gzip => Some((1..=9, 6)),
            // Higher levels need hundreds of megabytes in each thread that compresses.
            Self::Zstd => Some((1..=19, 3)),
        }
    }
}

impl fmt::Display for Codec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A codec with its level. The text form is `zstd:1`, or `zstd` for the codec's default level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Compression {
    codec: Codec,
    /// 0 if the codec has no levels.
    level: u8,
}

impl Compression {
    /// No compression.
    pub const NONE: Self = Self { codec: Codec::None, level: 0 };

    /// A codec with its default level.
    pub fn of(codec: Codec) -> Self {
        Self { codec, level: codec.levels().map_or(0, |(_, level)| level) }
    }

    /// The codec.
    pub fn codec(self) -> Codec {
        self.codec
    }

    /// The level, or 0 if the codec has none.
    pub fn level(self) -> u8 {
        self.level
    }
}

/// The text names no compression.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("`{given}` is no compression: it is `none`, `snappy`, `lz4`, `gzip:1` to `gzip:9` or `zstd:1` to `zstd:19`")]
pub struct InvalidCompression {
    /// The given text.
    pub given: String,
}

impl FromStr for Compression {
    type Err = InvalidCompression;

    fn from_str(text: &str) -> Result<Self, InvalidCompression> {
        let (name, level) = text.split_once(':').map_or((text, None), |(name, level)| (name, Some(level)));
        let codec = Codec::ALL.into_iter().find(|codec| codec.name().eq_ignore_ascii_case(name));
        let compression = codec.and_then(|codec| match (level, codec.levels()) {
            (None, _) => Some(Self::of(codec)),
            (Some(level), Some((levels, _))) => {
                level.parse().ok().filter(|level| levels.contains(level)).map(|level| Self { codec, level })
            }
            (Some(_), None) => None,
        });
        compression.ok_or_else(|| InvalidCompression { given: text.chars().take(GIVEN_CHARS_MAX).collect() })
    }
}

/// The most characters of a wrong text that an error repeats.
const GIVEN_CHARS_MAX: usize = 40;

impl fmt::Display for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.level {
            0 => self.codec.fmt(f),
            level => write!(f, "{}:{level}", self.codec),
        }
    }
}

/// How a stream stores its messages. The text form is that of a [`Compression`], or `producer`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum StreamCompression {
    /// Every message with the same compression.
    Always(Compression),
    /// Each message as its publisher asked. Without a request of the publisher, it is not compressed.
    Producer,
}

/// The text form of [`StreamCompression::Producer`], as in Kafka.
const PRODUCER: &str = "producer";

impl Default for StreamCompression {
    fn default() -> Self {
        Compression::NONE.into()
    }
}

impl From<Compression> for StreamCompression {
    fn from(compression: Compression) -> Self {
        Self::Always(compression)
    }
}

/// The text names no compression of a stream.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}, or `producer`")]
pub struct InvalidStreamCompression(InvalidCompression);

impl FromStr for StreamCompression {
    type Err = InvalidStreamCompression;

    fn from_str(text: &str) -> Result<Self, InvalidStreamCompression> {
        if text.eq_ignore_ascii_case(PRODUCER) {
            return Ok(Self::Producer);
        }
        text.parse().map(Self::Always).map_err(InvalidStreamCompression)
    }
}

impl fmt::Display for StreamCompression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Always(compression) => compression.fmt(f),
            Self::Producer => f.write_str(PRODUCER),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, expected: Option<&str>) {
        assert_eq!(text.parse::<Compression>().ok().map(|found| found.to_string()).as_deref(), expected, "{text}");
        let of_stream = text.parse::<StreamCompression>().ok().map(|found| found.to_string());
        assert_eq!(of_stream.as_deref(), expected, "{text}");
    }

    #[test]
    fn a_stream_may_leave_it_to_its_publishers() {
        for text in ["producer", "Producer"] {
            assert_eq!(text.parse(), Ok(StreamCompression::Producer));
            assert!(text.parse::<Compression>().is_err(), "a publisher has to say what it wants");
        }
        assert_eq!(StreamCompression::Producer.to_string(), "producer");
        let refusal = "zip".parse::<StreamCompression>().unwrap_err().to_string();
        assert!(refusal.ends_with("`zstd:1` to `zstd:19`, or `producer`"), "{refusal}");
    }

    #[test]
    fn a_compression_is_a_codec_and_a_level_where_it_has_one() {
        check("none", Some("none"));
        check("LZ4", Some("lz4"));
        check("snappy", Some("snappy"));
        check("gzip", Some("gzip:6"));
        check("zstd", Some("zstd:3"));
        check("zstd:1", Some("zstd:1"));
        for wrong in
            ["", "zip", "zstd:0", "zstd:20", "zstd:", "zstd:1:1", "gzip:10", "lz4:1", "none:0", " zstd", "zstd:-1"]
        {
            check(wrong, None);
        }
    }
}
