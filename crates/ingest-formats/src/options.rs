//! How a body is read, and what every message gets.

use liftbridge_types::Header;

use crate::csv::CsvOptions;
use crate::format::Format;
use crate::json::JsonOptions;
use crate::line_protocol::LineProtocolOptions;
use crate::text_decoder::Charset;

/// A format with its own options.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Layout {
    /// [`Format::Csv`].
    Csv(CsvOptions),
    /// [`Format::LineProtocol`].
    LineProtocol(LineProtocolOptions),
    /// [`Format::Msgpack`].
    Msgpack,
    /// [`Format::MsgpackColumnar`].
    MsgpackColumnar,
    /// [`Format::Json`].
    Json(JsonOptions),
    /// [`Format::Raw`]: each line is a message.
    Lines,
    /// [`Format::Raw`]: the whole body is one message.
    Whole,
}

impl Layout {
    /// Its format.
    pub const fn format(&self) -> Format {
        match self {
            Self::Csv(_) => Format::Csv,
            Self::LineProtocol(_) => Format::LineProtocol,
            Self::Msgpack => Format::Msgpack,
            Self::MsgpackColumnar => Format::MsgpackColumnar,
            Self::Json(_) => Format::Json,
            Self::Lines | Self::Whole => Format::Raw,
        }
    }

    /// Whether the body is text, which has a character set and lines.
    pub(crate) const fn is_text(&self) -> bool {
        matches!(self, Self::Csv(_) | Self::LineProtocol(_) | Self::Json(_) | Self::Lines)
    }
}

/// The options of a [`Parser`](crate::Parser).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The format.
    pub layout: Layout,
    /// The field that is the key of each message. A name with dots is a path, unless a field has this name.
    pub key_field: Option<String>,
    /// The character set of text without a byte order mark. `None` = UTF-8.
    pub charset: Option<Charset>,
    /// Headers for every message. A row's own header of the same name has precedence.
    pub headers: Vec<Header>,
    /// The most bytes of the key, the value and the headers of a message.
    pub message_bytes_max: usize,
}

impl Options {
    /// Messages of up to 1 MiB, without a key field.
    pub fn new(layout: Layout) -> Self {
        Self { layout, key_field: None, charset: None, headers: Vec::new(), message_bytes_max: 1024 * 1024 }
    }
}
