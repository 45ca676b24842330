//! Rule: a server deletes the files of a replica only if each committed message in them was allowed to go, or is on
//! another disk. That also holds for messages that an unclean election has given up.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use liftbridge_commitlog::{Rehearsal, Storage};
use liftbridge_types::{LeaderEpoch, Offset};

use crate::cluster::words::PartitionKey;

/// A message. After an unclean election, its offset alone may also be that of another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::cluster) struct Written {
    pub(in crate::cluster) offset: Offset,
    pub(in crate::cluster) epoch: LeaderEpoch,
}

/// The messages that a directory has, or that compaction has replaced there.
#[derive(Clone, Debug)]
pub(in crate::cluster) struct Holding {
    pub(in crate::cluster) offsets: Range<Offset>,
    pub(in crate::cluster) high_watermark: Offset,
    /// Each epoch with its first offset, ascending.
    epochs: Vec<(LeaderEpoch, Offset)>,
}

impl Holding {
    /// `None` if the directory has no messages, or cannot be read.
    pub(in crate::cluster) fn of(storage: &Arc<dyn Storage>) -> Option<Self> {
        let log = Rehearsal::of(storage).ok().filter(|log| !log.offsets().is_empty())?;
        Some(Self {
            offsets: log.offsets(),
            high_watermark: log.high_watermark(),
            epochs: log.leader_epochs().to_vec(),
        })
    }

    pub(in crate::cluster) fn has(&self, message: Written) -> bool {
        let epoch = self.epochs.iter().rfind(|(_, start)| *start <= message.offset).map(|(epoch, _)| *epoch);
        self.offsets.contains(&message.offset) && epoch == Some(message.epoch)
    }
}

/// All messages that a server has shown as committed.
#[derive(Debug, Default)]
pub(in crate::cluster) struct LastCopies {
    committed: BTreeMap<PartitionKey, BTreeSet<Written>>,
}

impl LastCopies {
    pub(in crate::cluster) fn on_committed(&mut self, partition: PartitionKey, message: Written) {
        self.committed.entry(partition).or_default().insert(message);
    }

    /// The committed messages in a directory.
    pub(in crate::cluster) fn committed_in(&self, partition: PartitionKey, holding: &Holding) -> Vec<Written> {
        self.committed.get(&partition).into_iter().flatten().copied().filter(|it| holding.has(*it)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_does_not_have_the_message_that_another_leader_wrote_at_its_offset() {
        let epochs = vec![(LeaderEpoch::new(1), Offset::ZERO), (LeaderEpoch::new(4), Offset::new(5))];
        let holding = Holding { offsets: Offset::new(2)..Offset::new(9), high_watermark: Offset::new(9), epochs };
        let has = |offset, epoch| holding.has(Written { offset: Offset::new(offset), epoch: LeaderEpoch::new(epoch) });
        assert!(has(4, 1) && has(5, 4));
        assert!(!has(5, 1) && !has(1, 1) && !has(9, 4));
    }
}
