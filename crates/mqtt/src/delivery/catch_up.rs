//! One step of a session that is behind: it skips what the index rules out, or reads some records.

use std::cmp::Ordering;
use std::sync::Arc;

use liftbridge_broker::{Fetched, LogEnds};
use liftbridge_mqtt_state::EpochOffset;
use liftbridge_types::Offset;

use super::log_ends::LEADER_CHANGES;
use super::mailbox::MAILBOX_BYTES_MAX;
use super::routes::Cover;
use super::tail::Tail;
use super::topic_index::{BlockBuilder, Query, Step};
use super::topic_partition::Unreadable;
use crate::message::LoggedMessage;
use crate::metrics::CATCH_UP_RECORDS;

const READ_RECORDS_MAX: u32 = 4096;
/// So many reads may a session index in one turn, while it finds nothing. Every waiting session runs after each turn.
const SCANS_IN_A_ROW_MAX: usize = 16;

/// What a step has found.
#[derive(Debug, Default)]
pub(super) struct Found {
    pub(super) messages: Vec<Arc<LoggedMessage>>,
    /// The next position.
    pub(super) next: Offset,
    /// The offsets that were removed, and may have had something for the session.
    pub(super) missed: u64,
}

/// A session that is behind in one partition.
pub(super) struct CatchUp {
    pub(super) position: Offset,
    pub(super) seen: Option<EpochOffset>,
    pub(super) is_from_backup: bool,
    pub(super) cover: Arc<Cover>,
}

#[derive(Debug)]
pub(super) enum Outcome {
    Found(Found),
    /// The session has to adapt its offsets to the log of this leader first.
    NewLeader(LogEnds),
}

pub(super) async fn catch_up(tail: Arc<Tail>, session: CatchUp) -> Result<Outcome, Unreadable> {
    let trouble = |error| tail.partition.trouble(error);
    let Some(start) = tail.start.get() else {
        return Err(tail
            .trouble
            .lock()
            .clone()
            .unwrap_or_else(|| tail.partition.trouble("its leader has not answered yet")));
    };
    let epoch = session.seen.map(|seen| seen.epoch);
    match epoch.cmp(&Some(start.ends.epoch)) {
        Ordering::Equal => {}
        Ordering::Less if epoch == start.epoch_before => return Ok(Outcome::NewLeader(start.ends)),
        Ordering::Less => {
            let _read = tail.reads.acquire().await;
            return tail.partition.ends(session.seen).await.map(Outcome::NewLeader).map_err(trouble);
        }
        Ordering::Greater => return Err(leader_changes(&tail)),
    }
    if session.position == Offset::ZERO && !session.is_from_backup {
        let next = *tail.restored_end.get_or_try_init(|| tail.partition.restored_end()).await.map_err(trouble)?;
        if next > Offset::ZERO {
            return Ok(Outcome::Found(Found { next, ..Found::default() }));
        }
    }
    search(&tail, session.position, &session.cover).await.map(Outcome::Found)
}

fn leader_changes(tail: &Tail) -> Unreadable {
    // An earlier leader may answer for a while. This server's metadata says when another tail would do better.
    if tail.partition.broker.mqtt().leader_epoch(tail.partition.key) > tail.epoch() {
        tail.outdated.notify_one();
    }
    tail.partition.trouble(LEADER_CHANGES)
}

async fn search(tail: &Tail, position: Offset, cover: &Cover) -> Result<Found, Unreadable> {
    let query = Query::new(cover.filters());
    let step_at = |position| tail.index.read().step_at(position, &query);
    let is_scan = |step| matches!(step, Step::Scan(_));
    let mut step = step_at(position);
    let mut turn = None;
    if is_scan(step) {
        let permit = tail.scans.acquire().await;
        step = step_at(position);
        turn = is_scan(step).then_some(permit);
    }
    let mut found = take_step(tail, position, step, cover).await?;
    for _ in 1..SCANS_IN_A_ROW_MAX {
        let has_only_moved = found.next > position && found.messages.is_empty() && found.missed == 0;
        if turn.is_none() || !has_only_moved || Some(found.next) >= tail.next() {
            break;
        }
        // The session meets a failure again in its next step.
        match take_step(tail, found.next, step_at(found.next), cover).await {
            Ok(further) if further.next > found.next => found = further,
            _ => break,
        }
    }
    Ok(found)
}

async fn take_step(tail: &Tail, position: Offset, step: Step, cover: &Cover) -> Result<Found, Unreadable> {
    let end = match step {
        Step::Skip(next) => return Ok(Found { next, ..Found::default() }),
        Step::Read(end) | Step::Scan(end) => end,
    };
    let _read = tail.reads.acquire().await;
    let count = u32::try_from(end.since(position)).unwrap_or(u32::MAX).min(READ_RECORDS_MAX);
    let fetched = tail.partition.read_for_session(position, count).await?;
    metrics::counter!(CATCH_UP_RECORDS).increment(fetched.records.len() as u64);
    if fetched.leader_epoch != tail.epoch() {
        return Err(leader_changes(tail));
    }
    if fetched.start != position {
        let next = fetched.start.min(end);
        return Ok(Found { messages: Vec::new(), next, missed: next.since(position) });
    }
    if fetched.next == fetched.start && fetched.next < fetched.high_watermark {
        return Err(tail.partition.trouble("its messages have not come from the archive yet"));
    }
    if matches!(step, Step::Scan(_)) {
        add_to_index(tail, &fetched);
    }
    let mut found = Found { next: fetched.next, ..Found::default() };
    let mut bytes = 0;
    for message in fetched.records.iter().filter_map(|record| tail.partition.message_for(cover, record)) {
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
    let mut blocks = BlockBuilder::new(fetched.start);
    for record in &fetched.records {
        if let Some(block) = blocks.push(record.offset, tail.partition.topic_of(record).as_deref()) {
            tail.add_to_index(block);
        }
    }
    tail.add_to_index(blocks.finish(fetched.next));
}
