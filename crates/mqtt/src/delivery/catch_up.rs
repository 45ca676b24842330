//! One step of a session that is behind: it skips what the index rules out, or reads some records.

use std::sync::Arc;

use liftbridge_broker::Fetched;
use liftbridge_mqtt_state::Filter;

use super::mailbox::MAILBOX_BYTES_MAX;
use super::tail::Tail;
use super::topic_index::{BlockBuilder, Query, Step};
use super::topic_partition::LoggedMessage;
use crate::metrics::CATCH_UP_RECORDS;

const READ_RECORDS_MAX: u32 = 4096;

/// What a step has found.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) messages: Vec<Arc<LoggedMessage>>,
    /// The next position. It is before the last one if the log has lost its end.
    pub(super) next: u64,
    /// The offsets that were removed, and may have had something for the session.
    pub(super) missed: u64,
}

/// The error says why the session waits.
pub(super) async fn catch_up(tail: Arc<Tail>, position: u64, filters: Arc<[Filter]>) -> Result<Found, String> {
    let query = Query::new(&filters);
    let step_now = || tail.index.read().step_at(position, &query);
    let mut step = step_now();
    let mut _scan = None;
    if matches!(step, Step::Scan(_)) {
        let turn = tail.scans.acquire().await;
        step = step_now();
        _scan = matches!(step, Step::Scan(_)).then_some(turn);
    }
    let end = match step {
        Step::Skip(next) => return Ok(Found { next, ..Found::default() }),
        Step::Read(end) | Step::Scan(end) => end,
    };
    let _read = tail.reads.acquire().await;
    let count = u32::try_from(end - position).unwrap_or(u32::MAX).min(READ_RECORDS_MAX);
    let fetched = tail.partition.read_for_session(position, count).await?;
    metrics::counter!(CATCH_UP_RECORDS).increment(fetched.records.len() as u64);
    if fetched.start.get() != position {
        let next = fetched.start.get().min(end);
        return Ok(Found { messages: Vec::new(), next, missed: next.saturating_sub(position) });
    }
    if fetched.next == fetched.start && fetched.next < fetched.high_watermark {
        return Err(tail.partition.trouble("its messages have not come from the archive yet"));
    }
    if matches!(step, Step::Scan(_)) {
        add_to_index(&tail, &fetched);
    }
    let mut found = Found { next: fetched.next.get(), ..Found::default() };
    let mut bytes = 0;
    for message in fetched.records.iter().filter_map(|record| tail.partition.message_for(&filters, record)) {
        if bytes >= MAILBOX_BYTES_MAX {
            found.next = message.place.offset;
            break;
        }
        bytes += message.memory_bytes;
        found.messages.push(message);
    }
    Ok(found)
}

fn add_to_index(tail: &Tail, fetched: &Fetched) {
    let mut blocks = BlockBuilder::new(fetched.start.get());
    for record in &fetched.records {
        if let Some(block) = blocks.push(record.offset.get(), tail.partition.topic_of(record).as_deref()) {
            tail.add_to_index(block);
        }
    }
    tail.add_to_index(blocks.finish(fetched.next.get()));
}
