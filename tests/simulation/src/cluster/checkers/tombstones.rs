//! Rules for a compacted stream that removes its tombstones: a deleted key never returns, a tombstone stays for the
//! delete retention, and the value of a key that was not deleted stays for ever.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_types::Offset;

use crate::read_back::Seen;

/// The last committed record of a key.
#[derive(Clone, Copy, Debug)]
struct Newest {
    offset: Offset,
    /// When it was committed, if it is a tombstone.
    deleted_at: Option<Duration>,
}

/// How many of the deleted keys still have their tombstone in a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::cluster) struct TombstoneCounts {
    pub(in crate::cluster) left: u64,
    pub(in crate::cluster) removed: u64,
}

/// The keys of one partition. Only tombstones have an empty value there.
#[derive(Debug, Default)]
pub(in crate::cluster) struct DeletedKeys {
    newest: BTreeMap<Bytes, Newest>,
}

impl DeletedKeys {
    pub(in crate::cluster) fn on_committed(&mut self, record: &Seen, now: Duration) {
        if self.newest.get(&record.key).is_none_or(|known| known.offset < record.offset) {
            let newest = Newest { offset: record.offset, deleted_at: record.value.is_empty().then_some(now) };
            self.newest.insert(record.key.clone(), newest);
        }
    }

    /// Checks the records of a log that has committed `offsets`. Only tombstones from before `due` may be gone.
    pub(in crate::cluster) fn check(
        &self,
        records: &[Seen],
        offsets: &Range<Offset>,
        due: Duration,
    ) -> Result<TombstoneCounts, String> {
        let last = BTreeMap::from_iter(records.iter().map(|record| (&record.key, record.offset)));
        let mut counts = TombstoneCounts::default();
        for (key, Newest { offset, deleted_at }) in self.newest.iter().filter(|(_, it)| offsets.contains(&it.offset)) {
            match (last.get(key), deleted_at) {
                (Some(found), _) if found >= offset => counts.left += u64::from(deleted_at.is_some()),
                (_, None) => return Err(format!("the value of the key {key:?} at offset {offset} is lost")),
                (Some(found), Some(_)) => {
                    return Err(format!(
                        "a deleted key returns: {key:?} is at offset {found}, and was deleted at {offset}"
                    ));
                }
                (None, Some(at)) if *at > due => {
                    return Err(format!("the tombstone at offset {offset}, from {at:?}, is removed too early"));
                }
                (None, Some(_)) => counts.removed += 1,
            }
        }
        Ok(counts)
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{LeaderEpoch, Timestamp};

    use super::*;

    /// Judges a log that has these of three records: a value, its tombstone from second 5, and another key's value.
    fn judge(kept: &[usize], due_secs: u64) -> Result<TombstoneCounts, String> {
        let records = [(0, "a", "1"), (1, "a", ""), (2, "b", "2")].map(|(offset, key, value)| Seen {
            offset: Offset::new(offset),
            epoch: LeaderEpoch::new(1),
            time: Timestamp::EPOCH,
            key: Bytes::from(key),
            value: value.into(),
            batch: Offset::ZERO..Offset::new(3),
        });
        let mut keys = DeletedKeys::default();
        records.iter().for_each(|record| keys.on_committed(record, Duration::from_secs(5)));
        let kept = Vec::from_iter(kept.iter().map(|index| records[*index].clone()));
        keys.check(&kept, &(Offset::ZERO..Offset::new(3)), Duration::from_secs(due_secs))
    }

    #[test]
    fn a_tombstone_may_go_only_after_its_value_and_its_time() {
        assert_eq!(judge(&[0, 1, 2], 0), Ok(TombstoneCounts { left: 1, removed: 0 }));
        assert_eq!(judge(&[2], 5), Ok(TombstoneCounts { left: 0, removed: 1 }));
        assert!(judge(&[2], 4).unwrap_err().contains("too early"));
        assert!(judge(&[0, 2], 5).unwrap_err().contains("a deleted key returns"));
        assert!(judge(&[1], 5).unwrap_err().contains("is lost"));
    }
}
