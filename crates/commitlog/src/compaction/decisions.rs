//! What transactions mean for a pass. Only committed records replace older ones, and aborted ones are removed.
//!
//! An abort marker stays for ever, and so does the newest marker of each producer: a replica that was offline may still
//! have the batches that they close.

use std::collections::BTreeMap;

use liftbridge_types::Offset;

use crate::batch::{Batch, BatchRole};
use crate::reader::LogView;
use crate::transactions::BatchOutcome;

/// The commit markers of further producers stay until a later pass.
const PRODUCERS_MAX: usize = 65_536;

#[derive(Debug)]
pub(crate) struct Decisions {
    view: LogView,
    /// The newest committed and durable marker of each producer.
    newest_markers: BTreeMap<u64, Offset>,
}

impl Decisions {
    pub(crate) fn of(view: LogView) -> Self {
        Self { view, newest_markers: BTreeMap::new() }
    }

    /// Takes in a committed and durable batch. Returns whether its records replace older ones.
    pub(crate) fn survey(&mut self, batch: &Batch) -> bool {
        if let Some(stamp) = batch.header().producer.filter(|_| batch.role().is_marker())
            && (self.newest_markers.len() < PRODUCERS_MAX || self.newest_markers.contains_key(&stamp.id))
        {
            self.newest_markers.insert(stamp.id, batch.header().base_offset);
        }
        self.is_committed(batch)
    }

    pub(crate) fn is_committed(&self, batch: &Batch) -> bool {
        self.view.outcome_of(batch) == BatchOutcome::Committed
    }

    pub(crate) fn is_aborted(&self, batch: &Batch) -> bool {
        self.view.outcome_of(batch) == BatchOutcome::Aborted
    }

    pub(crate) fn is_needless_marker(&self, batch: &Batch) -> bool {
        let Some(stamp) = batch.header().producer.filter(|_| batch.role() == BatchRole::Commit) else { return false };
        let offset = batch.header().base_offset;
        self.newest_markers.get(&stamp.id).is_some_and(|newest| *newest > offset)
            && !self.view.depends_on_marker(stamp.id, offset)
    }
}
