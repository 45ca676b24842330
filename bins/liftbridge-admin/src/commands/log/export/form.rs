//! The three formats of exported messages. `message_view` has the parts that `subscribe` also uses.

use clap::ValueEnum;
use liftbridge_commitlog::Record;
use serde::Serialize;

use crate::commands::log::directory::LogName;
use crate::failure::Failure;
use crate::message_view::MessageView;
use crate::output::Output;

/// How messages are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Form {
    /// An object on a line, as `subscribe --format json` has it.
    Json,
    /// Each value and a line feed.
    Values,
    /// A record of CSV with offset, timestamp, key, value and headers; what is not text is in base64, with that in
    /// front.
    Csv,
}

/// A message with the name of its stream.
#[derive(Debug, Serialize)]
struct NamedView<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    stream: Option<&'a str>,
    #[serde(flatten)]
    message: MessageView<'a>,
}

impl Form {
    /// Writes the header line, if the format has one. If `has_names`, each message also names its stream and
    /// partition.
    pub(super) fn write_header(self, has_names: bool, output: &mut Output) -> Result<(), Failure> {
        let names = if has_names { "stream,partition," } else { "" };
        match self {
            Self::Csv => output.line(&format!("{names}offset,timestamp,key,value,headers")),
            Self::Json | Self::Values => Ok(()),
        }
    }

    pub(super) fn write(self, record: &Record, name: Option<&LogName>, output: &mut Output) -> Result<(), Failure> {
        if self == Self::Values {
            return output.bytes_line(&record.value);
        }
        let mut message = MessageView::stored(record);
        message.partition = name.and_then(LogName::partition);
        match self {
            Self::Csv => output.bytes(&csv_record(&message, name)?),
            Self::Json | Self::Values => output.json(&NamedView { stream: name.and_then(LogName::stream), message }),
        }
    }
}

/// A CSV record with its line feed.
fn csv_record(view: &MessageView<'_>, name: Option<&LogName>) -> Result<Vec<u8>, Failure> {
    let (key, value) = view.texts();
    let headers = if view.headers.is_empty() && view.headers_base64.is_empty() {
        String::new()
    } else {
        let encoded = view.headers_base64.iter().map(|(name, value)| (*name, format!("base64:{value}")));
        let plain = view.headers.iter().map(|(name, value)| (*name, (*value).to_owned()));
        let all: std::collections::BTreeMap<&str, String> = plain.chain(encoded).collect();
        serde_json::to_string(&all).map_err(std::io::Error::from)?
    };
    let mut writer = csv::Writer::from_writer(Vec::new());
    let names = name.map(|name| {
        let partition = name.partition().map(|number| number.to_string()).unwrap_or_default();
        [name.stream().unwrap_or_default().to_owned(), partition]
    });
    let message = [view.offset.to_string(), view.timestamp.clone(), key, value, headers];
    let written = writer.write_record(names.into_iter().flatten().chain(message));
    written.map_err(std::io::Error::from)?;
    Ok(writer.into_inner().map_err(csv::IntoInnerError::into_error)?)
}

#[cfg(test)]
mod tests {
    use liftbridge_client::{Offset, Timestamp};

    use super::*;

    #[track_caller]
    fn check(name: Option<&LogName>, key: Option<&'static [u8]>, value: &'static [u8], expected: [&str; 2]) {
        let (offset, time) = (Offset::new(3), Timestamp::EPOCH);
        let record = Record { offset, time, key: key.map(Into::into), value: value.into(), headers: Vec::new() };
        let line = csv_record(&MessageView::stored(&record), name).unwrap();
        let [begin, end] = expected;
        assert_eq!(String::from_utf8(line).unwrap(), format!("{begin}3,1970-01-01T00:00:00.000000000Z,{end},\n"));
    }

    #[test]
    fn fields_are_quoted_where_they_have_to_be() {
        check(None, Some(b"k"), b"plain", ["", "k,plain"]);
        check(None, None, b"a,b \"c\"\nd", ["", ",\"a,b \"\"c\"\"\nd\""]);
        check(None, Some(b"\xff"), b"", ["", "base64:/w==,"]);
        let name = LogName::Partition { stream: "orders,old".to_owned(), partition: 2 };
        check(Some(&name), None, b"v", ["\"orders,old\",2,", ",v"]);
    }
}
