//! All messages of a search as a file. It is written while they are read.
//!
//! A file cannot show a warning. So the download fails if a partition cannot be read.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt as _, stream};
use liftbridge_ingest_formats::{Cells, json_members, json_string, time_text};
use liftbridge_schemas::DecodedMessage;
use liftbridge_types::PartitionId;
use serde_json::json;
use tokio::time::timeout;

use super::call::Call;
use super::messages::{Search, trouble_of};
use crate::read::{DecodedValue, Match, Values, field, write_message};
use crate::refusal::Refusal;

/// A piece of the file is sent at this size.
const PIECE_BYTES_TARGET: usize = 64 * 1024;
const COLUMNS_MAX: usize = 100;

/// Columns can repeat or contain each other. This is the most that they have together in one row.
const FIELDS_BYTES_MAX: usize = 16 * 1024 * 1024;

/// Each dot in the name of a column parses a part of the value again. This is the most for one row.
const PARSED_BYTES_MAX: usize = 512 * 1024 * 1024;
/// How long one step of the search may wait for the archive or for a quota.
const STEP_TIME_MAX: Duration = Duration::from_secs(60);

enum Format {
    /// With a column for each of these fields.
    Csv(Arc<[String]>),
    /// As the HTTP API writes it with `values=decoded`.
    Ndjson,
}

pub(super) async fn export(call: &Call<'_>) -> Result<Response, Refusal> {
    let columns = || match call.text("columns") {
        "" => Some(Vec::new()),
        text => serde_json::from_str(text).ok().filter(|columns: &Vec<String>| columns.len() <= COLUMNS_MAX),
    };
    let (format, media_type) = match (call.text("format"), columns()) {
        ("csv", Some(columns)) => (Format::Csv(columns.into()), "text/csv; charset=utf-8"),
        ("ndjson", _) => (Format::Ndjson, "application/x-ndjson"),
        _ => {
            return Err(Refusal::bad_parameter("`format` is `csv` or `ndjson`, and `columns` a list of names in JSON"));
        }
    };
    let search = Search::open(call).await?;
    trouble_of(&search.reader).map_or(Ok(()), |trouble| Err(Refusal::unavailable(trouble)))?;
    let name = format!("attachment; filename=\"messages.{}\"", call.text("format"));
    let (first, stopping) = (Ok(format.first_line()), call.console.api.lifetime.stopping.clone());
    let pieces = stream::try_unfold((search, format, stopping), async |(mut search, format, stopping)| {
        let piece = stopping.run_until_cancelled(next_piece(&mut search, &format)).await;
        let piece = piece.unwrap_or_else(|| Err("the server is stopping".to_owned())).map_err(io::Error::other)?;
        io::Result::Ok((!piece.is_empty()).then_some((piece, (search, format, stopping))))
    });
    let headers = [(header::CONTENT_TYPE, media_type.to_owned()), (header::CONTENT_DISPOSITION, name)];
    Ok((headers, Body::from_stream(stream::iter([first]).chain(pieces))).into_response())
}

/// Empty at the end.
async fn next_piece(Search { reader, .. }: &mut Search, format: &Format) -> Result<Vec<u8>, String> {
    let mut piece = Vec::new();
    while piece.len() < PIECE_BYTES_TARGET && reader.next_partition().is_some() {
        match (reader.take(), format) {
            (Some((partition, found)), Format::Csv(columns)) => {
                let columns = Arc::clone(columns);
                let row = found.render(reader.caller(), move |found| csv_row(partition, &found, &columns)).await?;
                piece.extend_from_slice(row.as_bytes());
            }
            (Some((partition, found)), Format::Ndjson) => {
                let subject = reader.stream().subject.of_partition(PartitionId::new(partition).unwrap_or_default());
                piece.extend(format!(r#"{{"partition":{partition}"#).bytes());
                let value = match found.decoded {
                    DecodedValue::Schema(decoded) => Some(Ok(decoded)),
                    DecodedValue::Failed(reason) => Some(Err(reason)),
                    DecodedValue::MessagePack(_) | DecodedValue::Nothing => None,
                };
                let decoded = DecodedMessage { key: found.decoded_key, value };
                write_message(&found.record, &subject, Values::Text, decoded, &mut piece);
                piece.extend(b"}\n");
            }
            (None, _) => {
                let read = timeout(STEP_TIME_MAX, reader.read_on()).await.map_err(|error| error.to_string())?;
                read.map_err(|refusal| refusal.error)?;
                trouble_of(reader).map_or(Ok(()), Err)?;
                // A search that finds nothing must let the connection's other work go on.
                tokio::task::yield_now().await;
            }
        }
    }
    Ok(piece)
}

impl Format {
    fn first_line(&self) -> Vec<u8> {
        let Self::Csv(columns) = self else { return Vec::new() };
        let fields = columns.iter().map(|name| format!("value.{name}"));
        let names = ["partition", "offset", "time", "producer_time", "key", "key_hex", "headers"]
            .map(str::to_owned)
            .into_iter();
        let names = names.chain(fields).chain(["value", "value_hex", "decode_error"].map(str::to_owned));
        // Without the byte order mark, Excel does not read the file as UTF-8.
        format!("\u{feff}{}\n", Vec::from_iter(names.map(|name| text_cell(&name))).join(",")).into_bytes()
    }
}

/// A null is an empty cell, and an empty text is `""`.
fn csv_row(partition: u32, found: &Match, columns: &[String]) -> Result<String, String> {
    let Match { record, decoded, .. } = found;
    let mut cells = vec![partition.to_string(), record.offset.to_string(), time_text(record.time)];
    cells.push(found.producer_time().map(time_text).unwrap_or_default());
    let key = record.key.as_deref();
    let key_text = found.decoded_key.as_ref().map(|key| key.json.as_str()).or(key.and_then(as_text));
    cells.push(key_text.map(text_cell).unwrap_or_default());
    cells.push(key.filter(|key| as_text(key).is_none()).map(hex).unwrap_or_default());
    let text_or_hex = |bytes: &[u8]| as_text(bytes).map_or_else(|| hex(bytes), str::to_owned);
    let headers = Vec::from_iter(record.headers.iter().map(|it| [text_or_hex(&it.name), text_or_hex(&it.value)]));
    cells.push(if headers.is_empty() { String::new() } else { text_cell(&json!(headers).to_string()) });
    cells.extend(field_cells(found.text().unwrap_or_default(), columns)?);
    cells.push(
        found.decoded.json().or(as_text(&record.value)).filter(|_| !found.is_null()).map(text_cell).unwrap_or_default(),
    );
    // Bytes can look like MessagePack by chance, so only a schema replaces them.
    let has_text = as_text(&record.value).is_some() || matches!(decoded, DecodedValue::Schema(_));
    cells.push(if has_text { String::new() } else { hex(&record.value) });
    cells.push(if let DecodedValue::Failed(reason) = decoded { text_cell(reason) } else { String::new() });
    Ok(cells.join(",") + "\n")
}

fn field_cells(value: &str, columns: &[String]) -> Result<Vec<String>, String> {
    let too_large = || "a message is too large for so many columns: export fewer of them, or NDJSON".to_owned();
    let dot_count: usize = columns.iter().map(|path| path.matches('.').count()).sum();
    if dot_count.saturating_mul(value.len()) > PARSED_BYTES_MAX {
        return Err(too_large());
    }
    let members = json_members(value).unwrap_or_default();
    let fields = Vec::from_iter(columns.iter().map(|path| field(&members, path)));
    if fields.iter().flatten().map(|json| json.len()).sum::<usize>() > FIELDS_BYTES_MAX {
        return Err(too_large());
    }
    Ok(fields.into_iter().map(|json| json.map(field_cell).unwrap_or_default()).collect())
}

/// The bytes of a small number are UTF-8 too, but texts lack the lowest control characters.
fn as_text(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes).ok().filter(|_| bytes.iter().all(|byte| *byte >= 7))
}

/// Base64 can begin with `+`, which a spreadsheet takes for a formula.
fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]).filter_map(|it| char::from_digit(it.into(), 16));
    "0x".chars().chain(digits).collect()
}

/// A number of JSON is no formula, so a negative one gets no mark.
fn field_cell(json: &str) -> String {
    match json_string(json) {
        Some(text) => text_cell(&text),
        None if json == "null" => String::new(),
        None if json.starts_with('-') => json.to_owned(),
        None => text_cell(json),
    }
}

fn text_cell(text: &str) -> String {
    let mut cell = if text.is_empty() { "\"\"\n".to_owned() } else { Cells::Marked.row(&[text]) };
    cell.pop();
    cell
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_columns_cannot_multiply_a_large_value() {
        let value = format!(r#"{{"large":"{}","small":[4,7]}}"#, "x".repeat(200_000));
        assert!(field_cells(&value, &vec!["large".to_owned(); COLUMNS_MAX]).is_err());
        assert_eq!(field_cells(&value, &vec!["small.1".to_owned(); COLUMNS_MAX]).unwrap(), ["7"; COLUMNS_MAX]);
    }
}
