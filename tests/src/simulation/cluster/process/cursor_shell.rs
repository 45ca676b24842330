//! Runs the machine of the cursors with one record at a time for each cursor.

use std::collections::HashSet;

use bytes::Bytes;
use liftbridge_commitlog::Record;
use liftbridge_groups::cursors::{Circumstances, CursorError, Cursors, PartitionExtent, SetCursor};
use liftbridge_keeper::Machine;
use liftbridge_types::{Message, Offset, PartitionId};

#[derive(Clone, Copy, Debug)]
pub(super) struct LedLog {
    pub(super) leadership: u64,
    pub(super) log_end: Offset,
    pub(super) high_watermark: Offset,
}

#[derive(Debug)]
pub(super) struct CursorKeeper {
    pub(super) cursors: Cursors,
    next: Offset,
    began: Option<LedLog>,
    turns: HashSet<Bytes>,
}

impl CursorKeeper {
    pub(super) fn new(partition: PartitionId) -> Self {
        Self { cursors: Cursors::new(partition), next: Offset::ZERO, began: None, turns: HashSet::new() }
    }

    pub(super) fn committed(&mut self, log: LedLog) -> Option<Offset> {
        let began = self.began.insert(self.began.filter(|began| began.leadership == log.leadership).unwrap_or(log));
        (log.high_watermark >= began.log_end).then_some(log.high_watermark)
    }

    pub(super) fn next(&self) -> Offset {
        self.next
    }

    pub(super) fn take_in(&mut self, records: &[Record]) {
        records.iter().for_each(|record| self.cursors.replay(record).expect("cursors skip no record"));
    }

    pub(super) fn reach(&mut self, end: Offset) {
        self.next = self.next.max(end);
    }

    pub(super) fn pass_damage(&mut self, end: Offset) {
        self.reach(end);
        self.cursors.on_damage(end);
    }

    pub(super) fn take_turn(&mut self, key: &Bytes) -> bool {
        self.turns.insert(key.clone())
    }

    pub(super) fn end_turn(&mut self, key: &Bytes) {
        self.turns.remove(key);
    }

    pub(super) fn decide(
        &mut self,
        set: &SetCursor,
        extent: Option<&PartitionExtent>,
        around: &Circumstances<'_>,
    ) -> Result<Option<Message>, CursorError> {
        self.cursors.set(set, extent, around)?;
        self.cursors.rewind();
        Ok(self.cursors.effects().records.pop())
    }
}
