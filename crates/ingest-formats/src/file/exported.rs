//! A message as a row of CSV, and back. `log export --as csv` writes such rows, and `publish --exported` reads them.

use std::collections::BTreeMap;
use std::time::UNIX_EPOCH;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use liftbridge_types::{Header, Message, Offset, TimeText, Timestamp};
use serde::Deserialize;

use crate::csv::Cells;

/// The beginning of a cell with bytes that are no text.
const BASE64: &str = "base64:";

/// A message in an export.
#[derive(Debug, PartialEq, Eq)]
pub struct ExportedMessage {
    /// When it was stored.
    pub time: Timestamp,
    /// Its key, value and headers.
    pub message: Message,
}

/// A row as the CSV reader gives it, with the type `text` for all columns.
#[derive(Deserialize)]
struct Row {
    timestamp: String,
    #[serde(deserialize_with = "Option::deserialize")]
    key: Option<String>,
    #[serde(deserialize_with = "Option::deserialize")]
    value: Option<String>,
    #[serde(deserialize_with = "Option::deserialize")]
    headers: Option<String>,
}

impl ExportedMessage {
    /// A row with its line feed. `place` is empty, or has the cells of the stream and the partition.
    pub fn row(&self, place: &[&str], offset: Offset, cells: Cells) -> String {
        let message = &self.message;
        // An empty cell means that there is no key.
        let key = message.key.as_ref().map(|key| if key.is_empty() { BASE64.to_owned() } else { text_of(key) });
        // The API requires header names in UTF-8, so a client cannot have stored any other.
        let headers = message.headers.iter().map(|it| (String::from_utf8_lossy(&it.name), text_of(&it.value)));
        let headers = Some(BTreeMap::from_iter(headers)).filter(|headers| !headers.is_empty());
        let headers = headers.map(|headers| serde_json::to_string(&headers).expect("texts are always JSON"));
        let (offset, time) = (offset.get().to_string(), time_text(self.time));
        let message = [offset, time, key.unwrap_or_default(), text_of(&message.value), headers.unwrap_or_default()];
        cells.export_row(&Vec::from_iter(place.iter().copied().chain(message.iter().map(String::as_str))))
    }

    /// The message of a row, which the CSV reader has turned into JSON. The error is a reason for the user.
    pub(super) fn read(json: &[u8]) -> Result<Self, &'static str> {
        let Row { timestamp, key, value, headers } =
            serde_json::from_slice(json).map_err(|_| "an export has the columns timestamp, key, value and headers")?;
        let time = humantime::parse_rfc3339(&timestamp).ok().and_then(|time| time.duration_since(UNIX_EPOCH).ok());
        let headers =
            headers.filter(|it| !it.is_empty()).map(|it| serde_json::from_str::<BTreeMap<String, String>>(&it));
        let headers = headers.transpose().map_err(|_| "`headers` is no JSON object of texts")?.unwrap_or_default();
        let header = |(name, value): (String, String)| bytes_of(value).map(|value| Header { name: name.into(), value });
        Ok(Self {
            time: Timestamp::EPOCH.plus(time.ok_or("`timestamp` is no time such as 2026-12-24T10:00:00Z")?),
            message: Message {
                key: key.filter(|key| !key.is_empty()).map(bytes_of).transpose()?,
                value: bytes_of(value.unwrap_or_default())?,
                headers: headers.into_iter().map(header).collect::<Result<_, _>>()?,
            },
        })
    }
}

/// A time in RFC 3339, to the nanosecond. For times before 1970, the plain number of nanoseconds.
pub fn time_text(time: Timestamp) -> String {
    if time < Timestamp::EPOCH {
        return time.to_string();
    }
    String::from_utf8_lossy(TimeText::from(time).as_bytes()).into_owned()
}

/// A text that looks like encoded bytes is encoded, too.
fn text_of(bytes: &[u8]) -> String {
    let text = std::str::from_utf8(bytes).ok().filter(|text| !text.starts_with(BASE64));
    text.map_or_else(|| format!("{BASE64}{}", STANDARD.encode(bytes)), str::to_owned)
}

fn bytes_of(text: String) -> Result<Bytes, &'static str> {
    match text.strip_prefix(BASE64) {
        Some(encoded) => STANDARD.decode(encoded).map(Bytes::from).map_err(|_| "`base64:` is not followed by base64"),
        None => Ok(text.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ColumnType, CsvFile, CsvOptions, CsvReading, Layout, Options};

    #[track_caller]
    fn check(place: &[&str], key: Option<&'static [u8]>, value: &'static [u8], expected: [&str; 2]) {
        let message = Message { key: key.map(Into::into), value: value.into(), headers: Vec::new() };
        let row = ExportedMessage { time: Timestamp::EPOCH, message }.row(place, Offset::new(3), Cells::Marked);
        let [begin, end] = expected;
        assert_eq!(row, format!("{begin}3,1970-01-01T00:00:00.000000000Z,{end},\n"));
    }

    #[test]
    fn fields_are_quoted_where_they_have_to_be() {
        check(&[], Some(b"k"), b"plain", ["", "k,plain"]);
        check(&[], None, b"a,b \"c\"\nd", ["", ",\"a,b \"\"c\"\"\nd\""]);
        check(&[], Some(b"\xff"), b"", ["", "base64:/w==,"]);
        check(&["orders,old", "2"], None, b"v", ["\"orders,old\",2,", ",v"]);
    }

    fn read(file: &str) -> Option<Vec<ExportedMessage>> {
        let options = Options::new(Layout::Csv(CsvOptions { default_type: ColumnType::Text, ..CsvOptions::default() }));
        let reading = CsvReading { is_file: true, skips_bad_rows: false, is_exported: true };
        let rows = CsvFile::new(file.as_bytes(), options, reading, drop).map(Result::ok);
        rows.map(|row| row.map(|row| ExportedMessage { time: row.stored_at.unwrap(), message: row.message })).collect()
    }

    #[test]
    fn an_export_gives_its_messages_back_with_every_byte() {
        let pieces: [&[u8]; 13] =
            [b"", b"'", b"=", b"-5", b" ", b"\t", b"\r", b"\n", b"\"", b",", b"\0", b"\xff", b"base64:"];
        let texts = pieces.iter().flat_map(|start| pieces.iter().map(move |end| Bytes::from([*start, *end].concat())));
        let exported = |(number, text): (i64, Bytes)| {
            let headers =
                Vec::from_iter((number % 2 == 0).then(|| Header { name: "=name".into(), value: text.clone() }));
            let message = Message { key: (number != 1).then(|| text.clone()), headers, value: text };
            ExportedMessage { time: Timestamp::from_nanos(number), message }
        };
        let sent = Vec::from_iter((0..).zip(texts).map(exported));
        for (cells, place) in [(Cells::Marked, &[][..]), (Cells::Marked, &["-s", "0"][..]), (Cells::Exact, &[][..])] {
            let rows: String = sent.iter().map(|message| message.row(place, Offset::ZERO, cells)).collect();
            assert_eq!(read(&(cells.export_header(!place.is_empty()) + &rows)).unwrap(), sent);
        }
        assert_eq!(read("timestamp,temp\n2026-01-01T00:00:00Z,5\n"), None);
    }
}
