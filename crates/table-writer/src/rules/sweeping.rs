//! Decides which objects of a table may be deleted.
//!
//! An object goes an hour after a sweep has found that no snapshot needs it. That hour is for the queries that still
//! read an expired snapshot. It is elapsed time, so no clock can shorten it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_metadata_raft::TableObject;

/// The objects that sweeps have found unneeded.
#[derive(Debug)]
pub(crate) struct Unneeded {
    /// Each with the time of the first such sweep.
    since: BTreeMap<TableObject, Duration>,
    wait: Duration,
}

/// A snapshot needs this object, and the store does not have it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Missing(pub(crate) TableObject);

impl Unneeded {
    /// Objects stay for so long after they were found unneeded.
    pub(crate) fn new(wait: Duration) -> Self {
        Self { since: BTreeMap::new(), wait }
    }

    /// Notes what a sweep has found, and returns the objects to delete. Objects from
    /// `unsettled` on may yet be committed, by this writer or by a later one.
    ///
    /// # Errors
    /// When an object is lost. Then the unneeded ones may be the only copies of its rows.
    pub(crate) fn note(
        &mut self,
        stored: &BTreeSet<TableObject>,
        needed: &BTreeSet<TableObject>,
        unsettled: TableObject,
        now: Duration,
    ) -> Result<Vec<TableObject>, Missing> {
        if let Some(missing) = needed.difference(stored).next() {
            return Err(Missing(*missing));
        }
        let is_settled = |object: &&TableObject| (object.epoch, object.number) < (unsettled.epoch, unsettled.number);
        let with_time = |object: &TableObject| (*object, self.since.get(object).copied().unwrap_or(now));
        self.since = stored.difference(needed).filter(is_settled).map(with_time).collect();
        Ok(self.since.iter().filter(|(_, since)| **since + self.wait <= now).map(|(object, _)| *object).collect())
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_metadata_raft::TableObjectKind;

    use super::*;

    fn object(epoch: u64, number: u64) -> TableObject {
        TableObject { epoch, number, salt: 0, kind: TableObjectKind::Manifest }
    }

    #[test]
    fn an_object_goes_an_hour_after_it_was_found_settled_and_unneeded() {
        let stored = BTreeSet::from([object(1, 9), object(2, 0), object(2, 1), object(2, 5), object(3, 0)]);
        let mut unneeded = Unneeded::new(Duration::from_hours(1));
        let mut sweep = |minute, needed: &[_]| {
            unneeded.note(&stored, &needed.iter().copied().collect(), object(2, 5), Duration::from_mins(minute))
        };
        assert_eq!(sweep(0, &[object(2, 0), object(2, 1)]), Ok(vec![]));
        assert_eq!(sweep(60, &[object(2, 1)]), Ok(vec![object(1, 9)]));
        assert_eq!(sweep(61, &[object(2, 1)]), Ok(vec![object(1, 9)]));
        assert_eq!(sweep(120, &[object(2, 2)]), Err(Missing(object(2, 2))));
        assert_eq!(sweep(121, &[object(2, 1)]), Ok(vec![object(1, 9), object(2, 0)]));
    }
}
