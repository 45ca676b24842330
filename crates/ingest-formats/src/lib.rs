//! Turns the bytes of a request into messages: CSV, InfluxDB line protocol, MessagePack, JSON and plain bytes.
//!
//! The crate is synchronous, and knows neither HTTP nor the broker. The caller pushes pieces of any size into a
//! [`Parser`] and takes rows out. The rows do not depend on where the pieces end. [`Lines`] and [`CsvFile`] read
//! from a file or a pipe instead.
//!
//! - No value changes. Text that is not certainly a number stays text, and digits are copied, not computed.
//! - A row that cannot be kept is a [`BadRow`], which names the place and the reason.
//! - Memory is bounded by the size of a message. A length in the data never causes an allocation.
//!
//! ```
//! use liftbridge_ingest_formats::{CsvOptions, Layout, Options, Parser};
//!
//! let options = Options { key_field: Some("sensor".to_owned()), ..Options::new(Layout::Csv(CsvOptions::default())) };
//! let mut parser = Parser::new(options);
//! parser.push(b"sensor,temp\n007,23.5\n");
//! parser.finish();
//! let row = parser.next_row().expect("there is a row").expect("it is good");
//! assert_eq!(row.message.key.as_deref(), Some(&b"007"[..]));
//! assert_eq!(row.message.value, r#"{"sensor":"007","temp":23.5}"#);
//! ```

mod bad_row;
mod csv;
mod decompress;
mod file;
mod format;
mod json;
mod json_members;
mod json_message;
mod json_text;
mod key_field;
mod known_names;
mod line_protocol;
mod msgpack;
mod options;
mod parser;
mod plain;
mod row_encoder;
mod syntax;
#[cfg(test)]
mod testing;
mod text_decoder;

pub use bad_row::{BadRow, InputLocation, Reach};
pub use csv::{Cells, ColumnType, ColumnTypes, CsvOptions, HeaderRow, OptionNames, Quotes, TypeReport, TypedColumn};
pub use decompress::{ContentEncoding, DecompressError, Decompressor};
pub use file::{
    CsvFile, CsvReading, ExportedMessage, FileError, FileMessage, LINE_BYTES_MAX, Lines, Notice, time_text,
};
pub use format::Format;
pub use json::JsonOptions;
pub use json_members::{JsonMember, json_items, json_members, json_string};
pub use json_message::JsonMessage;
pub use json_text::write_text as write_json_text;
pub use line_protocol::{LineProtocolOptions, Precision};
pub use msgpack::msgpack_as_json;
pub use options::{Layout, Options};
pub use parser::{FORMAT_HEADER, Parser, Row, TIMESTAMP_HEADER};
pub use row_encoder::{JsonRow, RowEncoder, RowFault};
pub use text_decoder::Charset;

/// The most bytes of a body that must be held whole: MessagePack columns, and Snappy.
pub const WHOLE_BODY_BYTES_MAX: usize = 16 * 1024 * 1024;
