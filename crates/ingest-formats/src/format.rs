//! The formats, their names and their media types.

/// A format of a request's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// Comma-separated values, or values with another separator.
    Csv,
    /// InfluxDB line protocol.
    LineProtocol,
    /// MessagePack with a map for each row.
    Msgpack,
    /// MessagePack with an array for each column.
    MsgpackColumnar,
    /// JSON values, NDJSON included.
    Json,
    /// Bytes without a structure.
    Raw,
}

impl Format {
    /// Every format.
    pub const ALL: [Self; 6] =
        [Self::Csv, Self::LineProtocol, Self::Msgpack, Self::MsgpackColumnar, Self::Json, Self::Raw];

    /// The name in paths, in metrics and in the message header [`FORMAT_HEADER`](crate::FORMAT_HEADER).
    pub const fn name(self) -> &'static str {
        match self {
            Self::Csv => "csv",
            Self::LineProtocol => "lineprotocol",
            Self::Msgpack => "msgpack",
            Self::MsgpackColumnar => "msgpack-columnar",
            Self::Json => "json",
            Self::Raw => "raw",
        }
    }

    /// The media types that mean this format, the usual one first.
    pub const fn media_types(self) -> &'static [&'static str] {
        match self {
            Self::Csv => &["text/csv", "application/csv", "text/tab-separated-values"],
            Self::LineProtocol => &["application/x-influxdb-line-protocol"],
            Self::Msgpack => &["application/msgpack", "application/x-msgpack", "application/vnd.msgpack"],
            Self::MsgpackColumnar => &["application/x-msgpack-columnar"],
            Self::Json => &["application/json", "application/x-ndjson", "application/ndjson", "application/jsonl"],
            Self::Raw => &["text/plain", "application/octet-stream"],
        }
    }

    /// The format of a media type in lower case, without parameters. Every type that ends with `+json` is JSON.
    pub fn of_media_type(media_type: &str) -> Option<Self> {
        let listed = Self::ALL.into_iter().find(|format| format.media_types().contains(&media_type));
        listed.or_else(|| media_type.ends_with("+json").then_some(Self::Json))
    }
}
