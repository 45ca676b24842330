//! Rule: a message id is not stored twice within its window.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_types::{Offset, Timestamp};

use super::Records;
use crate::cluster::checkers::Verdict;

/// The ids that a partition has to remember.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster) struct IdWindow {
    /// For how long.
    pub(in crate::cluster) time: Duration,
    /// A user may have had the messages before this offset removed.
    pub(in crate::cluster) start: Offset,
}

/// Checks the times between messages with the same id.
pub(in crate::cluster) fn check_ids(records: &Records, window: IdWindow) -> Verdict {
    let mut newest = BTreeMap::new();
    for (offset, record) in records.range(window.start..) {
        let Some(id) = record.sent.id else { continue };
        if let Some((first, time)) = newest.insert(id, (offset, record.time))
            && record.time.since(time) < window.time
        {
            let later = record.time.since(time);
            return Err(format!("id {id} is stored at {first}, and {later:?} later again at {offset}"));
        }
    }
    Ok(())
}

/// Checks that a replica knows at least as many ids as still count at `now`.
pub(in crate::cluster) fn check_id_count(count: usize, records: &Records, window: IdWindow, now: Timestamp) -> Verdict {
    let with_id = records.range(window.start..).filter(|(_, record)| record.sent.id.is_some());
    let needed = with_id.filter(|(_, record)| now.since(record.time) < window.time).count();
    if count < needed { Err(format!("it knows {count} ids, and {needed} are within their window")) } else { Ok(()) }
}
