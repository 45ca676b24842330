//! Reads a log as a subscriber does, and turns the batches into plain records.

use std::ops::Range;

use liftbridge_commitlog::{Batch, ForwardReader, LogView, ReadError, ReverseReader};
use liftbridge_types::{LeaderEpoch, Offset, Timestamp};

/// How many bytes to ask for at once. This is little, so that reading takes several steps.
const READ_BYTES: usize = 600;
/// How often a failed read is repeated. Each planned fault fails only one operation.
const TRIES: usize = 32;

/// A record that was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Seen {
    pub(super) offset: Offset,
    pub(super) epoch: LeaderEpoch,
    pub(super) time: Timestamp,
    pub(super) key: bytes::Bytes,
    pub(super) value: Vec<u8>,
    /// The offsets of its batch.
    pub(super) batch: Range<Offset>,
}

/// The records and damaged ranges that were found, in the order of reading.
#[derive(Clone, Debug, Default)]
pub(super) struct ReadBack {
    pub(super) seen: Vec<Seen>,
    pub(super) damaged: Vec<Range<Offset>>,
}

/// The description of an answer that a reader must never get.
pub(super) type Nonsense = String;

/// Reads all of `start..end` upward.
pub(super) fn read(view: &LogView, start: Offset, end: Offset) -> Result<ReadBack, Nonsense> {
    // The first batch may begin with records that are removed already.
    let start = start.max(view.log_start());
    let mut reader = view.reader(start);
    let mut found = ReadBack::default();
    while read_on(&mut reader, start, end, &mut found)? {}
    Ok(found)
}

/// Reads the next batches of `start..end` upward. Returns whether there may be more.
pub(super) fn read_on(
    reader: &mut ForwardReader,
    start: Offset,
    end: Offset,
    found: &mut ReadBack,
) -> Result<bool, Nonsense> {
    let before = reader.next_offset();
    match patiently(|| reader.read(end, READ_BYTES)) {
        Ok(batches) if batches.is_empty() => return Ok(false),
        Ok(batches) => {
            let records = batches.iter().map(records).collect::<Result<Vec<_>, _>>()?.concat();
            let from = before.max(start);
            found.seen.extend(records.into_iter().filter(|seen| seen.offset >= from && seen.offset < end));
        }
        Err(ReadError::Damaged { offsets, .. }) => found.damaged.push(offsets),
        Err(other) => return Err(format!("a read answers: {other}")),
    }
    if reader.next_offset() <= before {
        return Err(format!("a reader at {before} answers something and stays there"));
    }
    Ok(true)
}

/// Reads everything below `end` downward.
pub(super) fn read_reverse(view: &LogView, end: Offset) -> Result<ReadBack, Nonsense> {
    let mut reader: ReverseReader = view.reverse_reader(end);
    let mut found = ReadBack::default();
    loop {
        let before = reader.end();
        match patiently(|| reader.read(READ_BYTES)) {
            Ok(batches) if batches.is_empty() => return Ok(found),
            Ok(batches) => {
                for batch in &batches {
                    let mut records = records(batch)?;
                    records.retain(|seen| seen.offset < before);
                    found.seen.extend(records.into_iter().rev());
                }
            }
            Err(ReadError::Damaged { offsets, .. }) => found.damaged.push(offsets),
            Err(other) => return Err(format!("a reverse read answers: {other}")),
        }
        if reader.end() >= before {
            return Err(format!("a reverse reader at {before} answers something and stays there"));
        }
    }
}

/// The records from `start` on that are still in memory. `None` if the one at `start` is not.
pub(super) fn read_tail(view: &LogView, start: Offset, end: Offset) -> Result<Option<ReadBack>, Nonsense> {
    let Some(batches) = view.read_tail(start, end, READ_BYTES) else { return Ok(None) };
    let mut records = batches.iter().map(records).collect::<Result<Vec<_>, _>>()?.concat();
    records.retain(|seen| seen.offset >= start && seen.offset < end);
    Ok(Some(ReadBack { seen: records, damaged: Vec::new() }))
}

fn records(batch: &Batch) -> Result<Vec<Seen>, Nonsense> {
    let seen = |record: liftbridge_commitlog::Record| Seen {
        key: record.key.unwrap_or_default(),
        offset: record.offset,
        epoch: batch.header().leader_epoch,
        time: record.time,
        value: record.value.to_vec(),
        batch: batch.header().base_offset..batch.header().end_offset(),
    };
    let records: Result<Vec<Seen>, _> = batch.records().map(|record| record.map(seen)).collect();
    records.map_err(|error| format!("a batch that a reader verified holds nonsense: {error}"))
}

/// Repeats a read that fails because of the storage.
fn patiently<T>(mut read: impl FnMut() -> Result<T, ReadError>) -> Result<T, ReadError> {
    for _ in 1..TRIES {
        match read() {
            Err(ReadError::Storage(_)) => {}
            answer => return answer,
        }
    }
    read()
}
