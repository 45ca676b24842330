//! `GET /v1/queues/{queue}/dead`: a page of the dead letters that wait for a replay.

use std::time::Duration;

use axum::http::request::Parts;
use liftbridge_broker::{
    DeadLetterCursor, DeadLetterFilter, Decoding, StoredDeadLetter, named_streams, record_copy, record_memory_bytes,
};
use liftbridge_pool::Claim;
use liftbridge_queues::Reason;
use liftbridge_types::{Offset, PartitionId};
use serde::Serialize;
use serde_json::value::RawValue;
use tokio::time::Instant;

use crate::context::Caller;
use crate::login::Requester;
use crate::parameters::Parameters;
use crate::read::{DecodedValues, StreamRecord, Values, decode_first, write_message};
use crate::refusal::Refusal;

pub(super) const REASONS: &str = "`tries`, `rejected` or `report`";
pub(super) const CURSORS: &str = "`next` of an earlier answer";

const LETTERS_DEFAULT: usize = 100;
const LETTERS_MAX: u64 = 1000;
/// A page is full at this size.
const PAGE_BYTES_TARGET: usize = 1024 * 1024;
/// How long a page looks for more letters. Most messages of a dead letter stream may belong to other queues.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(2);

/// Which letters a page has.
pub(crate) struct LetterQuery {
    filter: DeadLetterFilter,
    from: DeadLetterCursor,
    limit: usize,
    values: Values,
}

/// The oldest letters from a position on.
pub(crate) struct LetterPage {
    pub(crate) letters: Vec<StoredDeadLetter>,
    /// One value for each letter.
    pub(crate) decoded: DecodedValues,
    /// `None` at the end.
    pub(crate) next: Option<DeadLetterCursor>,
    memory: Claim,
}

#[derive(Serialize)]
pub(super) struct LetterList {
    letters: Vec<LetterRow<Box<RawValue>>>,
    next: Option<String>,
}

/// A letter in an answer. The API and the console have different forms of its message.
#[derive(Serialize)]
pub(crate) struct LetterRow<M> {
    /// With `offset`, its position in the dead letter stream.
    partition: u32,
    offset: u64,
    original: Original,
    tries: u16,
    reason: &'static str,
    error: String,
    message: M,
}

#[derive(Serialize)]
struct Original {
    stream: String,
    partition: u32,
    offset: u64,
}

impl LetterQuery {
    pub(crate) fn parse(mut parameters: Parameters) -> Result<Self, Refusal> {
        let reason = parameters.value("reason", REASONS, Reason::named)?;
        let limit = parameters.number("limit", 1..=LETTERS_MAX)?.and_then(|limit| limit.try_into().ok());
        Ok(Self {
            filter: DeadLetterFilter { reason, ..DeadLetterFilter::default() },
            from: parameters.value("from", CURSORS, parse_cursor)?.unwrap_or_default(),
            limit: limit.unwrap_or(LETTERS_DEFAULT),
            values: Values::given(&mut parameters)?.unwrap_or(Values::Decoded),
        })
    }
}

impl LetterPage {
    pub(crate) async fn read(caller: &Caller, head: &Parts, queue: &str, query: &LetterQuery) -> Result<Self, Refusal> {
        let memory = Requester::of(head).gate_session()?.with_allowance(caller.gate.claim());
        let mut page = Self { letters: Vec::new(), decoded: DecodedValues::default(), next: Some(query.from), memory };
        page.fill(caller, queue, query).await?;
        if query.values == Values::Decoded {
            Box::pin(page.decode(caller, queue)).await?;
        } else {
            page.decoded.values.resize_with(page.letters.len(), Default::default);
        }
        Ok(page)
    }

    async fn fill(&mut self, caller: &Caller, queue: &str, query: &LetterQuery) -> Result<(), Refusal> {
        let deadline = Instant::now() + SEARCH_TIME_MAX;
        let mut bytes = 0;
        while let Some(from) = self.next
            && Instant::now() < deadline
        {
            let part = caller.gate.dead_letters(&caller.broker, queue, query.filter, from).await?;
            self.next = part.next;
            for mut letter in part.letters {
                if self.letters.len() == query.limit || bytes >= PAGE_BYTES_TARGET {
                    self.next = Some(cursor_at(&letter));
                    return Ok(());
                }
                bytes += record_memory_bytes(&letter.record);
                if !self.memory.try_resize(bytes) {
                    return Err(self.memory.refuse().into());
                }
                // The record would keep the whole part in memory.
                letter.record = record_copy(&letter.record);
                self.letters.push(letter);
            }
        }
        Ok(())
    }

    /// The letters whose decoded values do not fit are left to the next page.
    async fn decode(&mut self, caller: &Caller, queue: &str) -> Result<(), Refusal> {
        let queue = caller.broker.queues().find(queue).await?;
        let mut records = Vec::new();
        for StoredDeadLetter { route, record, letter, .. } in &self.letters {
            // A value without a schema id has the schema of its original's stream. Any publisher of the dead letter
            // stream can write a letter, so that name counts only if the stream belongs to the queue.
            let original = named_streams(&queue).find(|name| letter.has_body && *name == letter.origin.stream);
            records.push(StreamRecord { stream: original.unwrap_or(route.stream.as_str()), record });
        }
        self.decoded = decode_first(caller, &records, &self.memory, Decoding::decode_if_encoded).await?;
        if let Some(first_left) = self.letters.get(self.decoded.values.len()) {
            self.next = Some(cursor_at(first_left));
            self.letters.truncate(self.decoded.values.len());
        }
        Ok(())
    }
}

impl<M> LetterRow<M> {
    pub(crate) fn new(StoredDeadLetter { route, record, letter, .. }: StoredDeadLetter, message: M) -> Self {
        let origin = letter.origin;
        Self {
            partition: route.partition.get(),
            offset: record.offset.get(),
            original: Original {
                stream: origin.stream,
                partition: origin.partition.get(),
                offset: origin.offset.get(),
            },
            tries: letter.tries,
            reason: letter.reason.name(),
            error: letter.error,
            message,
        }
    }
}

pub(super) async fn list(
    caller: &Caller,
    head: &Parts,
    queue: &str,
    parameters: Parameters,
) -> Result<LetterList, Refusal> {
    let query = LetterQuery::parse(parameters)?;
    let page = LetterPage::read(caller, head, queue, &query).await?;
    let mut letters = Vec::new();
    for (letter, decoded) in page.letters.into_iter().zip(page.decoded.values) {
        let mut json = format!(r#"{{"partition":{}"#, letter.route.partition).into_bytes();
        write_message(&letter.record, &letter.route.partition_subject, query.values, decoded, &mut json);
        json.push(b'}');
        let message = serde_json::from_slice(&json).map_err(|_| Refusal::unavailable("a dead letter gives no JSON"))?;
        letters.push(LetterRow::new(letter, message));
    }
    Ok(LetterList { letters, next: page.next.map(cursor_text) })
}

fn cursor_at(letter: &StoredDeadLetter) -> DeadLetterCursor {
    DeadLetterCursor { partition: letter.route.partition, offset: letter.record.offset, end: None }
}

/// `PARTITION.OFFSET`, or `PARTITION.OFFSET.END`.
pub(crate) fn cursor_text(DeadLetterCursor { partition, offset, end }: DeadLetterCursor) -> String {
    match end {
        Some(end) => format!("{partition}.{offset}.{end}"),
        None => format!("{partition}.{offset}"),
    }
}

pub(super) fn parse_cursor(text: &str) -> Option<DeadLetterCursor> {
    let mut parts = text.splitn(3, '.');
    let partition = PartitionId::new(parts.next()?.parse().ok()?)?;
    let offset = checked_offset(parts.next()?.parse().ok()?)?;
    let end = match parts.next() {
        Some(end) => Some(checked_offset(end.parse().ok()?)?),
        None => None,
    };
    Some(DeadLetterCursor { partition, offset, end })
}

/// The offsets of a log have 63 bits.
pub(super) fn checked_offset(number: i64) -> Option<Offset> {
    u64::try_from(number).ok().map(Offset::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cursor_is_read_back_from_its_text_and_from_no_other() {
        for text in ["0.0", "3.17.40"] {
            assert_eq!(cursor_text(parse_cursor(text).unwrap()), text);
        }
        for text in ["", "5", "0.-1", "0.1.", "0.1.2.3", "0.18446744073709551615", "4294967295.0"] {
            assert_eq!(parse_cursor(text), None, "{text}");
        }
    }
}
