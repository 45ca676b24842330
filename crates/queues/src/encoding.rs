//! The bytes of heads and pages, in `__queues` and between servers. Each number is an unsigned LEB128.
//!
//! ```text
//! id     queue  generation  stream  partition
//! head   id  leader epoch  term  write  confirmed  next offset  its epoch  8 totals
//! page   number  range ...
//! range  start in the page  count  attempts  unanswered attempts  first delivered at  phase
//! phase  0 (available)  |  1 (waiting)  due  delay  |  2 (dead-lettering)  reason  at  error
//! text   length  UTF-8
//! ```
//!
//! Times are milliseconds since 1970. All tags are persisted, never reuse one. `store/record` has the records.

use std::sync::Arc;

use liftbridge_coordinator::Millis;
use liftbridge_types::{LeaderEpoch, Offset, PartitionId, StreamId};
use thiserror::Error;

use crate::state::{FinalFailure, Head, Page, PendingRange, Phase, Reason, StateId, StreamPartition, Totals};

const AVAILABLE: u64 = 0;
const WAITING: u64 = 1;
const DEAD_LETTERING: u64 = 2;

/// The bytes are not what this version writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("`{field}` of a queue's state is missing or out of range")]
pub struct Malformed {
    /// The first wrong field.
    pub field: &'static str,
}

pub(crate) fn put(bytes: &mut Vec<u8>, numbers: impl IntoIterator<Item = u64>) {
    for mut number in numbers {
        while number >= 0x80 {
            bytes.push(number.to_le_bytes()[0] | 0x80);
            number >>= 7;
        }
        bytes.push(number.to_le_bytes()[0]);
    }
}

pub(crate) fn put_text(bytes: &mut Vec<u8>, text: &str) {
    put(bytes, [text.len() as u64]);
    bytes.extend_from_slice(text.as_bytes());
}

/// The bytes that are not read yet.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn number<T: TryFrom<u64>>(&mut self, field: &'static str) -> Result<T, Malformed> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = *self.0.split_off_first().ok_or(Malformed { field })?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return T::try_from(number).map_err(|_| Malformed { field });
            }
        }
        Err(Malformed { field })
    }

    pub(crate) fn text(&mut self, field: &'static str) -> Result<&'a str, Malformed> {
        let length: usize = self.number(field)?;
        self.0.split_off(..length).and_then(|bytes| str::from_utf8(bytes).ok()).ok_or(Malformed { field })
    }
}

fn time(time: Millis) -> u64 {
    time.try_into().unwrap_or(0)
}

impl StateId {
    pub(crate) fn write(&self, bytes: &mut Vec<u8>) {
        put(
            bytes,
            [
                self.queue,
                self.generation,
                self.stream_partition.stream.get(),
                self.stream_partition.partition.get().into(),
            ],
        );
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let queue = reader.number("queue")?;
        let generation = reader.number("generation")?;
        let stream = StreamId::new(reader.number("stream")?);
        let partition = PartitionId::new(reader.number("partition")?).ok_or(Malformed { field: "partition" })?;
        Ok(Self { queue, generation, stream_partition: StreamPartition { stream, partition } })
    }
}

impl Head {
    /// Its bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.id.write(&mut bytes);
        put(&mut bytes, [self.leader_epoch.get(), self.term, self.write, self.confirmed]);
        put(&mut bytes, [self.next_offset.get(), self.next_offset_epoch.get()]);
        put(&mut bytes, self.totals.to_numbers());
        bytes
    }

    /// The head with these bytes.
    ///
    /// # Errors
    /// See [`Malformed`].
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        Self::read(&mut Reader(bytes))
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let id = StateId::read(reader)?;
        let leader_epoch = LeaderEpoch::new(reader.number("leader epoch")?);
        let term = reader.number("term")?;
        let write = reader.number("write")?;
        let confirmed = reader.number("confirmed")?;
        let next_offset = Offset::new(reader.number("next offset")?);
        let next_offset_epoch = LeaderEpoch::new(reader.number("next offset epoch")?);
        let mut totals = Totals::default().to_numbers();
        for total in &mut totals {
            *total = reader.number("total")?;
        }
        Ok(Self {
            id,
            leader_epoch,
            term,
            write,
            confirmed,
            next_offset,
            next_offset_epoch,
            totals: Totals::from_numbers(totals),
        })
    }
}

impl Page {
    /// Its bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let first = Self::span(self.number).start;
        put(&mut bytes, [self.number]);
        for pending in &self.pending {
            // A message in flight is stored as it was before this delivery. So a change of leader uses up no attempt.
            let tries = match pending.phase {
                Phase::InFlight { .. } => pending.tries.saturating_sub(1),
                _ => pending.tries,
            };
            let start = pending.offsets.start.since(first);
            put(
                &mut bytes,
                [
                    start,
                    pending.count(),
                    tries.into(),
                    pending.unanswered_tries.into(),
                    time(pending.first_delivered_at),
                ],
            );
            match &pending.phase {
                Phase::Available | Phase::InFlight { .. } => put(&mut bytes, [AVAILABLE]),
                Phase::Waiting { due, delay } => put(&mut bytes, [WAITING, time(*due), time(*delay)]),
                Phase::DeadLettering { final_failure, .. } => {
                    put(&mut bytes, [DEAD_LETTERING, final_failure.reason as u64, time(final_failure.at)]);
                    put_text(&mut bytes, &final_failure.error);
                }
            }
        }
        bytes
    }

    /// The page with these bytes.
    ///
    /// # Errors
    /// See [`Malformed`].
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader(bytes);
        let mut page = Self { number: reader.number("page")?, pending: Vec::new() };
        let span = Self::span(page.number);
        while !reader.0.is_empty() {
            let start = span.start.plus(reader.number("start")?);
            let offsets = start..start.plus(reader.number("count")?);
            let follows = page.pending.last().is_none_or(|before| before.offsets.end <= start);
            if !follows || offsets.is_empty() || offsets.end > span.end {
                return Err(Malformed { field: "range" });
            }
            let tries = reader.number("tries")?;
            let unanswered_tries = reader.number("unanswered attempts")?;
            let first_delivered_at = reader.number("first delivered at")?;
            page.pending.push(PendingRange {
                offsets,
                tries,
                unanswered_tries,
                first_delivered_at,
                serial: 0,
                phase: read_phase(&mut reader)?,
            });
        }
        Ok(page)
    }
}

fn read_phase(reader: &mut Reader<'_>) -> Result<Phase, Malformed> {
    Ok(match reader.number("phase")? {
        AVAILABLE => Phase::Available,
        WAITING => Phase::Waiting { due: reader.number("due")?, delay: reader.number("delay")? },
        DEAD_LETTERING => {
            let reason = *Reason::ALL.get(reader.number::<usize>("reason")?).ok_or(Malformed { field: "reason" })?;
            let final_failure =
                FinalFailure { reason, at: reader.number("at")?, error: reader.text("error")?.to_owned() };
            Phase::DeadLettering { final_failure: Arc::new(final_failure), write: 0 }
        }
        _ => return Err(Malformed { field: "phase" }),
    })
}
