//! Holds a position back until the mirrors have the messages that were committed with it.
//!
//! A job reads `orders`, writes `invoices`, and commits both in one transaction. If its position were here and its
//! invoices were not, it would never make them after a takeover. So the source reads the position first, and then the
//! ends of `invoices`. The position is stored here once the mirror has reached those ends.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_broker::{Outputs, Positions};

/// The end of each partition, by the name of its stream in the source.
pub(crate) type Ends = BTreeMap<String, Vec<u64>>;

/// The positions of one group in one answer of the source.
#[derive(Clone)]
pub(crate) struct Snapshot {
    /// Later answers have higher numbers, from 1 on.
    pub(crate) answer: u64,
    pub(crate) positions: Positions,
    pub(crate) output_ends: Arc<Ends>,
}

impl Snapshot {
    fn outputs_in<'a>(&'a self, mirrors: &'a Ends) -> Vec<&'a String> {
        match &self.positions.outputs {
            Outputs::Streams(names) => names.iter().filter(|name| mirrors.contains_key(*name)).collect(),
            Outputs::Any => mirrors.keys().collect(),
        }
    }

    /// An output whose mirror is not known to have all messages yet.
    fn missing_output(&self, mirrors: &Ends) -> Option<String> {
        let is_here = |name: &String| {
            let Some((theirs, own)) = self.output_ends.get(name).zip(mirrors.get(name)) else { return false };
            theirs.iter().enumerate().all(|(partition, end)| end <= own.get(partition).unwrap_or(&0))
        };
        self.outputs_in(mirrors).into_iter().find(|name| !is_here(name)).cloned()
    }
}

/// The snapshots of one group in one stream.
#[derive(Default)]
pub(crate) struct HeldPositions {
    /// The mirror of a busy stream is always behind the newest snapshot, so an older one is kept until it is reached.
    waiting: Option<Snapshot>,
    /// The newest one that may be stored.
    pub(crate) released: Option<Snapshot>,
}

impl HeldPositions {
    /// Releases what the `mirrors` allow. They have an entry for each stream that the link copies or is about to copy;
    /// no position waits for another one. Returns the output for which `newest` waits.
    pub(crate) fn advance(&mut self, newest: Snapshot, mirrors: &Ends) -> Option<String> {
        let Some(missing) = newest.missing_output(mirrors) else {
            *self = Self { waiting: None, released: Some(newest) };
            return None;
        };
        if let Some(reached) = self.waiting.take_if(|older| older.missing_output(mirrors).is_none()) {
            self.released = Some(reached);
        }
        // A snapshot that lacks the ends of an output would wait for ever.
        let can_be_reached =
            |it: &Snapshot| it.outputs_in(mirrors).iter().all(|name| it.output_ends.contains_key(*name));
        if !self.waiting.as_ref().is_some_and(can_be_reached) {
            self.waiting = Some(newest);
        }
        Some(missing)
    }
}
