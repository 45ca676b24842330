//! Notes that a table lacks stamps of its log. While their producers may still repeat them, the leader refuses each
//! message that could be such a repetition.

use std::time::Duration;

use liftbridge_types::{Offset, ProducerId, Timestamp};

/// A producer that has published within this time may still repeat a message.
const BUSY_TIME: Duration = Duration::from_mins(15);

/// Why a table lacks stamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lack {
    /// A producer was forgotten to make room. Its first message would look like that of a new producer.
    Forgotten,
    /// Batches were removed before they were read into the table. They may have had any stamp and any id.
    Unread,
}

impl Lack {
    pub(super) const ALL: [Self; 2] = [Self::Forgotten, Self::Unread];

    /// The producer under which it is stored. Earlier releases take it for one that is silent.
    pub(super) fn stand_in(self) -> ProducerId {
        ProducerId::new(i64::MAX.unsigned_abs() - self as u64).expect("these are the highest ids")
    }

    pub(super) fn of_stand_in(id: ProducerId) -> Option<Self> {
        Self::ALL.into_iter().find(|lack| lack.stand_in() == id)
    }
}

/// The stamps that are lacking for one reason.
#[derive(Clone, Copy, Debug)]
pub(super) struct Doubt {
    /// The first message of a forgotten producer, or the last unread one.
    pub(super) offset: Offset,
    /// None of these messages is newer.
    pub(super) time: Timestamp,
}

/// The doubts of one table.
#[derive(Debug, Default)]
pub(super) struct Doubts([Option<Doubt>; 2]);

impl Doubts {
    pub(super) fn get(&self, lack: Lack) -> Option<Doubt> {
        self.0[lack as usize]
    }

    /// The doubt, if a producer may still repeat one of its messages.
    pub(super) fn present(&self, lack: Lack, now: Timestamp) -> Option<Doubt> {
        self.get(lack).filter(|doubt| !is_idle(doubt.time, now))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.iter().all(Option::is_none)
    }

    pub(super) fn add(&mut self, lack: Lack, Doubt { offset, time }: Doubt) {
        let known = self.0[lack as usize].get_or_insert(Doubt { offset, time });
        known.time = known.time.max(time);
        known.offset = if lack == Lack::Forgotten { known.offset.min(offset) } else { known.offset.max(offset) };
    }

    /// Drops the doubts that are too old to matter for a producer, and for an id that counts for `window`.
    pub(super) fn expire(&mut self, newest: Timestamp, window: Duration) {
        for doubt in &mut self.0 {
            doubt.take_if(|doubt| newest.since(doubt.time) >= BUSY_TIME.max(window));
        }
    }

    /// Drops the doubts about records at and after `end`.
    pub(super) fn truncate(&mut self, end: Offset) {
        for doubt in &mut self.0 {
            doubt.take_if(|doubt| doubt.offset >= end);
        }
    }
}

/// Whether a message of this time is not repeated any more. A time far ahead is from a clock that was wrong.
pub(super) fn is_idle(time: Timestamp, now: Timestamp) -> bool {
    now.since(time).max(time.since(now)) >= BUSY_TIME
}
