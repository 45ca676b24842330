//! The state before some offset as bytes, for the file `producers` and for a replica that begins with an empty log.
//! Numbers are little-endian.
//!
//! ```text
//! version            u8    1
//! producer count     u32
//!   id               u64
//!   last time        i64   nanoseconds since 1970
//!   run count        u32   at least 1
//!     offset         u64   ascending; no two runs of the state overlap
//!     first sequence u32
//!     message count  u16   at least 1
//!     epoch          u16
//! id count           u32
//!   hash             16 bytes
//!   offset           u64   ascending
//!   time             i64   never less than the one before
//! ```
//!
//! A doubt is stored as a producer with a reserved id and one message.

use std::collections::BTreeSet;

use liftbridge_types::{Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

use crate::producers::doubts::{Doubt, Lack};
use crate::producers::message_ids::{IdHash, StoredId};
use crate::producers::runs::{Origin, Run};
use crate::producers::{ProducerSummary, Producers};

/// Stored on disk: never reuse a number.
const VERSION: u8 = 1;
const ID_BYTES: usize = 32;

impl Producers {
    /// Encodes the state of the records before `end`. Producers and ids take about `bytes_max` each at most: the oldest
    /// ones are left out.
    pub fn encode_before(&self, end: Offset, bytes_max: usize) -> Vec<u8> {
        let (mut producers, mut producer_count) = (Vec::new(), 0);
        let stand_ins = Lack::ALL.into_iter().filter_map(|lack| {
            let Doubt { offset, time } = self.table.doubts.get(lack)?;
            let run = Run { offset, first: Sequence::ZERO, count: 1, epoch: ProducerEpoch::default() };
            Some(ProducerSummary { id: lack.stand_in(), last_time: time, runs: vec![run] })
        });
        for producer in stand_ins.chain(self.table.summaries()) {
            let runs: Vec<Run> = producer.runs.iter().filter_map(|run| run.before(end)).collect();
            if producers.len() >= bytes_max {
                break;
            }
            if !runs.is_empty() {
                producers.extend(producer.id.get().to_le_bytes());
                producers.extend(producer.last_time.as_nanos().to_le_bytes());
                producers.extend(count_bytes(runs.len()));
                runs.iter().for_each(|run| encode_run(run, &mut producers));
                producer_count += 1;
            }
        }
        let ids = self.ids.newest_before(end, bytes_max / ID_BYTES);
        let mut bytes = [&[VERSION][..], &count_bytes(producer_count), &producers, &count_bytes(ids.len())].concat();
        bytes.reserve_exact(ids.len() * ID_BYTES);
        for StoredId { hash, offset, time } in ids {
            bytes.extend_from_slice(&hash.0);
            bytes.extend_from_slice(&offset.get().to_le_bytes());
            bytes.extend_from_slice(&time.as_nanos().to_le_bytes());
        }
        bytes
    }

    /// Decodes the state of the records before `end`. `None` if the bytes are no such state.
    pub fn decode(bytes: &[u8], end: Offset, salt: u64) -> Option<Self> {
        let (mut state, mut cursor) = (Self::new(salt), Cursor(bytes));
        cursor.take().filter(|version| *version == [VERSION])?;
        let mut starts = Vec::new();
        let mut known = BTreeSet::new();
        for _ in 0..cursor.u32()? {
            let id = Some(ProducerId::stored(cursor.u64()?)).filter(|id| known.insert(*id))?;
            let (last_time, mut previous_end) = (cursor.time()?, Offset::ZERO);
            for _ in 0..cursor.u32().filter(|count| *count > 0)? {
                let run = cursor.run().filter(|run| previous_end <= run.offset && run.end() <= end)?;
                previous_end = run.end();
                if let Some(lack) = Lack::of_stand_in(id) {
                    state.table.doubts.add(lack, Doubt { offset: run.offset, time: last_time });
                    continue;
                }
                starts.push((run.offset, run.end()));
                state.table.add(id, run, last_time, Origin::EncodedState);
            }
        }
        starts.sort_unstable();
        if starts.iter().zip(starts.iter().skip(1)).any(|((_, end), (next, _))| next < end) {
            return None;
        }
        let (mut next_offset, mut newest) = (Offset::ZERO, Timestamp::MIN);
        for _ in 0..cursor.u32()? {
            let id =
                StoredId { hash: IdHash(cursor.take()?), offset: Offset::new(cursor.u64()?), time: cursor.time()? };
            if !(next_offset..end).contains(&id.offset) || id.time < newest {
                return None;
            }
            (next_offset, newest) = (id.offset.next(), id.time);
            state.ids.push(id);
        }
        cursor.0.is_empty().then_some(state)
    }
}

fn count_bytes(count: usize) -> [u8; 4] {
    u32::try_from(count).expect("the limit on memory allows far fewer").to_le_bytes()
}

fn encode_run(run: &Run, bytes: &mut Vec<u8>) {
    bytes.extend(run.offset.get().to_le_bytes());
    bytes.extend(run.first.get().to_le_bytes());
    bytes.extend(run.count.to_le_bytes());
    bytes.extend(run.epoch.get().to_le_bytes());
}

struct Cursor<'a>(&'a [u8]);

impl Cursor<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (taken, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*taken)
    }

    fn u32(&mut self) -> Option<u32> {
        self.take().map(u32::from_le_bytes)
    }

    fn u64(&mut self) -> Option<u64> {
        self.take().map(u64::from_le_bytes)
    }

    fn time(&mut self) -> Option<Timestamp> {
        self.take().map(i64::from_le_bytes).map(Timestamp::from_nanos)
    }

    fn run(&mut self) -> Option<Run> {
        let (offset, first) = (Offset::new(self.u64()?), Sequence::new(self.u32()?).ok()?);
        let (count, epoch) = (u16::from_le_bytes(self.take()?), u16::from_le_bytes(self.take()?));
        let run = Run { offset, first, count, epoch: ProducerEpoch::new(epoch.into()).ok()? };
        (count > 0 && run.end() < Offset::MAX).then_some(run)
    }
}
