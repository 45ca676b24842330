//! Messages: a page of a search, and one whole value.

use std::time::Duration;

use axum::http::header;
use axum::response::{IntoResponse, Response};
use liftbridge_pool::Claim;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::call::Call;
use super::message_view::{shown_bytes, view};
use crate::read::{Direction, Filter, Item, MergedReader, Position, ReadRequest, Reader};
use crate::refusal::{Code, Refusal};

/// A page is full at this many messages, or bytes.
const PAGE_MESSAGES_MAX: usize = 50;
const PAGE_BYTES_TARGET: usize = 512 * 1024;
/// A search stops after reading this many bytes, or after this time. The page can go on from there.
const SEARCH_BYTES_MAX: usize = 64 * 1024 * 1024;
const SEARCH_TIME_MAX: Duration = Duration::from_secs(2);

pub(super) fn request(call: &Call<'_>, from: &str) -> Result<ReadRequest, Refusal> {
    ReadRequest::new(call.head, call.text("stream"), call.number("partition")?, from)
}

/// A search, and its place among those of the server.
pub(super) struct Search {
    pub(super) reader: MergedReader,
    _permit: Claim,
}

impl Search {
    /// `from=end` searches backward: from the end, or from the position in `before`.
    pub(super) async fn open(call: &Call<'_>) -> Result<Self, Refusal> {
        let (direction, from) = match (call.text("from"), call.text("before")) {
            ("end", "") => (Direction::Backward, "new"),
            ("end", before) if Position::parse(before).is_some() => (Direction::Backward, before),
            (from, "") => (Direction::Forward, from),
            _ => return Err(Refusal::bad_parameter("`before` needs `from=end`, and a position of an earlier page")),
        };
        let permit = call.search_place()?;
        let (request, filter) = (request(call, from)?, Filter::new(|name| call.text(name))?);
        Ok(Self { reader: MergedReader::open(&call.console.api, &request, direction, filter).await?, _permit: permit })
    }
}

/// The next messages that pass the filter, in the direction of the search, and the offsets that were searched.
pub(super) async fn search(call: &Call<'_>) -> Result<Value, Refusal> {
    let Search { mut reader, _permit } = Search::open(call).await?;
    let (mut messages, mut bytes, deadline) = (Vec::new(), 0, Instant::now() + SEARCH_TIME_MAX);
    // A full page reads on to its next match. Only that tells whether there is another page.
    while reader.next_partition().is_some() {
        if !reader.has_match() {
            let may_read = reader.read_bytes() < SEARCH_BYTES_MAX && Instant::now() < deadline;
            if !may_read || timeout_at(deadline, reader.read_on()).await.ok().transpose()?.is_none() {
                break;
            }
        } else if messages.len() == PAGE_MESSAGES_MAX || bytes >= PAGE_BYTES_TARGET {
            break;
        } else if let Some((partition, found)) = reader.take() {
            bytes += shown_bytes(&found);
            let caller = reader.caller();
            messages.push(found.render(caller, move |found| view(partition, &found)).await);
        }
    }
    let (start, next) = (reader.start(), reader.position());
    let slow =
        reader.next_partition().filter(|_| start == next).map(|it| format!("Partition {it} was not read in time."));
    Ok(json!({
        "messages": messages, "searched": ranges(&start, &next), "start": text_of(&start), "next": text_of(&next),
        "at_end": reader.next_partition().is_none(), "trouble": trouble_of(&reader).or(slow),
    }))
}

/// What the user must know about a page.
pub(super) fn trouble_of(reader: &MergedReader) -> Option<String> {
    let mut troubles = reader.troubles();
    let first = troubles.next()?;
    Some(match troubles.len() {
        0 => format!("Messages may be missing, because {}.", first.error),
        others => format!("Messages of {} partitions may be missing. For one, {}.", others + 1, first.error),
    })
}

/// The offsets between two positions, for each partition that has some.
fn ranges(one: &Position, other: &Position) -> Vec<Value> {
    let ranges = (one.first_partition..).zip(one.offsets.iter().zip(&other.offsets));
    let ranges = ranges.filter(|(_, (one, other))| one != other).map(|(partition, (one, other))| {
        json!({ "partition": partition, "from": one.min(other).to_string(), "to": one.max(other).to_string() })
    });
    ranges.collect()
}

/// The whole value of one message, as a file.
pub(super) async fn download(call: &Call<'_>) -> Result<Response, Refusal> {
    let mut reader = Reader::open(&call.console.api, &request(call, call.text("offset"))?).await?;
    reader.fill().await?;
    match reader.take_item() {
        Some((_, Item::Message(record))) if record.offset.to_string() == call.text("offset") => {
            let name = format!("attachment; filename=\"message-{}.bin\"", record.offset);
            let headers =
                [(header::CONTENT_TYPE, "application/octet-stream".to_owned()), (header::CONTENT_DISPOSITION, name)];
            Ok((headers, record.value).into_response())
        }
        _ => Err(reader
            .trouble()
            .cloned()
            .unwrap_or_else(|| Refusal::new(Code::NotFound, "the message is not there any more"))),
    }
}

pub(super) fn text_of(position: &Position) -> String {
    let mut text = Vec::new();
    position.write(&mut text);
    String::from_utf8_lossy(&text).into_owned()
}
