//! Messages: a page of a search, the live view, and one whole value.

use std::convert::Infallible;
use std::mem::take;
use std::time::Duration;

use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::{StreamExt as _, stream};
use liftbridge_broker::{Decoding, Record, record_bytes};
use liftbridge_schemas::Decoded;
use liftbridge_types::{SchemaName, TimeText, Timestamp};
use memchr::memmem;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout_at};

use super::call::Call;
use crate::parameters::header_text;
use crate::read::{BackwardReader, Item, Position, ReadRequest, Reader, Taken};
use crate::refusal::{Code, Refusal};

/// A page is full at this many messages, or bytes.
const PAGE_MESSAGES_MAX: usize = 100;
const PAGE_BYTES_TARGET: usize = 512 * 1024;
/// The same for the pages that go back from the end.
const NEWEST_MESSAGES_MAX: usize = 50;
/// A search stops after reading this many bytes, or after this time. The page can go on from there.
const SEARCH_BYTES_MAX: usize = 64 * 1024 * 1024;
const SEARCH_TIME_MAX: Duration = Duration::from_secs(2);
/// How much of a message is shown.
const VALUE_BYTES_MAX: usize = 64 * 1024;
const NAME_BYTES_MAX: usize = 1024;
const HEADERS_MAX: usize = 64;
/// The live view sends this many messages a second, and counts the others.
const LIVE_MESSAGES_PER_SECOND: usize = 50;
/// The least time between two events of the live view.
const EVENT_INTERVAL: Duration = Duration::from_millis(200);
/// After this time without a message, the live view sends its position. That keeps proxies from closing it.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);

/// The conditions of a search. An empty one is always met.
struct Filter {
    key: String,
    /// In lower case.
    text: Vec<u8>,
    header: String,
}

impl Filter {
    fn of(call: &Call<'_>) -> Self {
        let [key, text, header] = ["key", "text", "header"].map(|name| call.text(name).to_owned());
        Self { key, text: lower_case(text.as_bytes()), header }
    }

    /// The view of a message that passes. The text is searched in the decoded value, if there is one.
    fn view(&self, partition: u32, record: &Record, decoding: Option<&Decoding>) -> Option<Value> {
        let decode = || decoding?.decode(record);
        let decoded = if self.text.is_empty() { None } else { decode() };
        let searched = if let Some(Ok(decoded)) = &decoded { decoded.json.as_bytes() } else { &record.value };
        if !self.passes(record) || !self.has_text(searched) {
            return None;
        }
        let mut view = view(partition, record);
        match decoded.or_else(decode) {
            Some(Ok(Decoded { schema_id, json, .. })) => {
                (view["schema_id"], view["decoded"]) = (schema_id.into(), bytes(json.as_bytes(), VALUE_BYTES_MAX));
            }
            // Most streams have no schema, and that is no error.
            Some(Err(reason)) if SchemaName::id_in(&record.value).is_some() => view["decode_error"] = reason.into(),
            _ => {}
        }
        Some(view)
    }

    fn has_text(&self, value: &[u8]) -> bool {
        self.text.is_empty() || memmem::find(&lower_case(value), &self.text).is_some()
    }

    fn passes(&self, record: &Record) -> bool {
        let (name, value) =
            self.header.split_once('=').map_or((&*self.header, None), |(name, value)| (name, Some(value)));
        let mut headers = record.headers.iter();
        (self.key.is_empty() || record.key.as_deref() == Some(self.key.as_bytes()))
            && (name.is_empty() || headers.any(|it| it.name == name && value.is_none_or(|value| it.value == value)))
    }
}

/// Bytes that are not UTF-8 stay as they are.
fn lower_case(bytes: &[u8]) -> Vec<u8> {
    if bytes.is_ascii() {
        return bytes.to_ascii_lowercase();
    }
    let mut lower = Vec::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars().flat_map(char::to_lowercase) {
            // Greek has two small letters for one capital sigma.
            let letter = if letter == 'ς' { 'σ' } else { letter };
            lower.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
        }
        lower.extend_from_slice(chunk.invalid());
    }
    lower
}

fn request(call: &Call<'_>, from: &str) -> Result<ReadRequest, Refusal> {
    ReadRequest::new(call.head, call.text("stream"), call.number("partition")?, from)
}

async fn open(call: &Call<'_>, from: &str) -> Result<Reader, Refusal> {
    Reader::open(&call.console.api, &request(call, from)?).await
}

/// The messages that a search has found so far.
struct Page {
    filter: Filter,
    messages: Vec<Found>,
    bytes: usize,
    deadline: Instant,
}

struct Found {
    time: Timestamp,
    view: Value,
}

impl Page {
    fn new(call: &Call<'_>) -> Self {
        Self { filter: Filter::of(call), messages: Vec::new(), bytes: 0, deadline: Instant::now() + SEARCH_TIME_MAX }
    }

    fn has_room(&self, messages_max: usize) -> bool {
        self.messages.len() < messages_max && self.bytes < PAGE_BYTES_TARGET
    }

    /// Adds the message if it passes the filter.
    fn offer(&mut self, partition: u32, record: &Record, decoding: Option<&Decoding>) {
        if let Some(view) = self.filter.view(partition, record, decoding) {
            let decoded_bytes = view["decoded"]["base64"].as_str().map_or(0, str::len);
            self.bytes += record_bytes(record).min(VALUE_BYTES_MAX * 3) + decoded_bytes;
            self.messages.push(Found { time: record.time, view });
        }
    }

    fn into_views(self) -> Vec<Value> {
        self.messages.into_iter().map(|found| found.view).collect()
    }
}

/// The next messages that pass the filter, and the offsets that were searched. `from=end` searches backward.
pub(super) async fn search(call: &Call<'_>) -> Result<Value, Refusal> {
    if call.text("from") == "end" {
        return search_backward(call).await;
    }
    let mut reader = open(call, call.text("from")).await?;
    reader.stop_at_present_end();
    let (start, mut page) = (reader.position().clone(), Page::new(call));
    let (mut read_bytes, mut is_at_end) = (0, false);
    while page.has_room(PAGE_MESSAGES_MAX) && read_bytes < SEARCH_BYTES_MAX {
        match reader.take_item() {
            Some((partition, Item::Message(record))) => {
                read_bytes += record_bytes(&record);
                page.offer(partition, &record, reader.decoding());
            }
            Some((_, Item::Gap(_))) => {}
            None if Instant::now() >= page.deadline => break,
            None => match timeout_at(page.deadline, reader.fill()).await.unwrap_or(Ok(true))? {
                true => {}
                false => {
                    is_at_end = reader.trouble().is_none();
                    break;
                }
            },
        }
    }
    page.messages.sort_by_key(|found| found.time);
    Ok(json!({
        "messages": page.into_views(), "searched": ranges(&start, reader.position()), "start": text_of(&start),
        "next": text_of(reader.position()), "at_end": is_at_end, "trouble": reader.trouble().map(|it| &it.error),
    }))
}

/// The newest messages of all partitions together, the newest first. `before` takes the `next` of the last page.
async fn search_backward(call: &Call<'_>) -> Result<Value, Refusal> {
    let before = call.text("before");
    if !before.is_empty() && Position::parse(before).is_none() {
        return Err(Refusal::bad_parameter("`before` must be the `next` of an earlier page"));
    }
    let request = request(call, if before.is_empty() { "new" } else { before })?;
    let mut reader = BackwardReader::open(&call.console.api, &request).await?;
    let (start, mut page) = (reader.end(), Page::new(call));
    while page.has_room(NEWEST_MESSAGES_MAX)
        && reader.window_bytes() < SEARCH_BYTES_MAX
        && Instant::now() < page.deadline
        && let Ok(next) = timeout_at(page.deadline, reader.next()).await
        && let Some(Taken { partition, record, decoding }) = next?
    {
        page.offer(partition, &record, decoding);
    }
    let (next, trouble) = (reader.position(), trouble_of(&reader, &start));
    // Only a look at the next message tells whether there is another page.
    let trouble_count = reader.troubles().len();
    let is_at_end = matches!(timeout_at(page.deadline, reader.next()).await, Ok(Ok(None)))
        && reader.troubles().len() == trouble_count;
    Ok(json!({
        "messages": page.into_views(), "searched": ranges(&next, &start),
        "start": text_of(&start), "next": text_of(&next), "at_end": is_at_end, "trouble": trouble,
    }))
}

/// What the user must know about a page that began at `start`.
fn trouble_of(reader: &BackwardReader, start: &Position) -> Option<String> {
    let mut troubles = reader.troubles();
    let Some(first) = troubles.next() else {
        let slow = reader.next_partition().filter(|_| reader.position() == *start);
        return slow.map(|partition| format!("Partition {partition} was not read in time."));
    };
    Some(match troubles.len() {
        0 => format!("Messages may be missing, because {}.", first.error),
        others => format!("Messages of {} partitions may be missing. For one, {}.", others + 1, first.error),
    })
}

/// The offsets between two positions, for each partition that has some.
fn ranges(start: &Position, end: &Position) -> Vec<Value> {
    let ranges = (start.first_partition..).zip(start.offsets.iter().zip(&end.offsets));
    let ranges = ranges.filter(|(_, (from, to))| from < to).map(
        |(partition, (from, to))| json!({ "partition": partition, "from": from.to_string(), "to": to.to_string() }),
    );
    ranges.collect()
}

/// New messages as Server-Sent Events. The id of an event is the position after it, so the page resumes without a gap.
pub(super) async fn live(call: &Call<'_>) -> Result<Response, Refusal> {
    let (views, owner) = (&call.console.live_views, Some(call.caller.owner()));
    let place = views.try_take(owner, 1).ok_or_else(|| views.refuse(owner))?;
    let resumed = Some(header_text(&call.head.headers, "last-event-id")).filter(|id| !id.is_empty());
    let reader = open(call, resumed.unwrap_or(call.text("from"))).await?;
    let (filter, second) = (Filter::of(call), Instant::now());
    let mut live = Box::new(Live { reader, filter, second, taken: 0, messages: Vec::new(), skipped: 0 });
    let first = live.event();
    let rest = stream::unfold((live, place), async |(mut live, place)| {
        live.gather().await.ok()?;
        Some((live.event(), (live, place)))
    });
    let events =
        stream::iter([first]).chain(rest.take_until(call.console.api.lifetime.stopping.clone().cancelled_owned()));
    let headers = [("content-type", "text/event-stream"), ("x-accel-buffering", "no")];
    Ok((headers, Body::from_stream(events.map(Ok::<_, Infallible>))).into_response())
}

struct Live {
    reader: Reader,
    filter: Filter,
    /// When the present second began, and how many messages were taken in it.
    second: Instant,
    taken: usize,
    /// The content of the next event.
    messages: Vec<Value>,
    skipped: u64,
}

impl Live {
    /// Reads until the next event is due.
    async fn gather(&mut self) -> Result<(), Refusal> {
        let began = Instant::now();
        loop {
            let has_news = !self.messages.is_empty() || self.skipped > 0;
            let due = began + if has_news { EVENT_INTERVAL } else { HEARTBEAT_INTERVAL };
            // On a busy stream the wait is always ready, and would never time out.
            if Instant::now() >= due || timeout_at(due, self.reader.wait()).await.ok().transpose()?.is_none() {
                return Ok(());
            }
            self.take_items();
        }
    }

    fn take_items(&mut self) {
        if self.second.elapsed() >= Duration::from_secs(1) {
            (self.second, self.taken) = (Instant::now(), 0);
        }
        while let Some((partition, item)) = self.reader.take_item() {
            let Item::Message(record) = item else { continue };
            let is_shown = self.taken < LIVE_MESSAGES_PER_SECOND;
            if !is_shown && self.filter.text.is_empty() {
                self.skipped += u64::from(self.filter.passes(&record));
            } else if let Some(view) = self.filter.view(partition, &record, self.reader.decoding()) {
                self.taken += 1;
                if is_shown { self.messages.push(view) } else { self.skipped += 1 }
            }
        }
    }

    fn event(&mut self) -> String {
        let data = json!({ "messages": take(&mut self.messages), "skipped": take(&mut self.skipped) });
        format!("data: {data}\nid: {}\n\n", text_of(self.reader.position()))
    }
}

/// The whole value of one message, as a file.
pub(super) async fn download(call: &Call<'_>) -> Result<Response, Refusal> {
    let mut reader = open(call, call.text("offset")).await?;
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

fn bytes(bytes: &[u8], most: usize) -> Value {
    json!({ "base64": STANDARD.encode(&bytes[..bytes.len().min(most)]), "size": bytes.len() })
}

pub(super) fn view(partition: u32, record: &Record) -> Value {
    let headers =
        record.headers.iter().take(HEADERS_MAX).map(|it| [&it.name, &it.value].map(|part| bytes(part, NAME_BYTES_MAX)));
    json!({
        "partition": partition,
        "offset": record.offset.to_string(),
        "time": String::from_utf8_lossy(TimeText::from(record.time).as_bytes()),
        "key": record.key.as_ref().map(|key| bytes(key, NAME_BYTES_MAX)),
        "value": bytes(&record.value, VALUE_BYTES_MAX),
        "headers": Vec::from_iter(headers),
        "header_count": record.headers.len(),
    })
}

fn text_of(position: &Position) -> String {
    let mut text = Vec::new();
    position.write(&mut text);
    String::from_utf8_lossy(&text).into_owned()
}
