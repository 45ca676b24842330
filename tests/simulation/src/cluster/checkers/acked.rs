//! Rule: a message that was acknowledged under `ALL` is never lost, never changed, and never at another offset,
//! whichever server leads.

use std::collections::BTreeMap;

use liftbridge_types::{LeaderEpoch, Offset};

use super::{Contents, Kept, Verdict, check_kept};
use crate::cluster::words::PartitionKey;

/// All messages that were acknowledged under `ALL`.
#[derive(Debug, Default)]
pub(in crate::cluster) struct AckedMessages {
    partitions: BTreeMap<PartitionKey, Kept>,
    duplicates: BTreeMap<PartitionKey, Kept>,
    count: usize,
}

impl AckedMessages {
    /// Notes an acknowledgement.
    pub(in crate::cluster) fn on_ack(
        &mut self,
        partition: PartitionKey,
        epoch: LeaderEpoch,
        offset: Offset,
        value: &[u8],
    ) -> Verdict {
        self.count += 1;
        let before = self.partitions.entry(partition).or_default().insert(offset, (epoch, value.to_vec()));
        match before {
            None => Ok(()),
            Some((epoch, _)) => {
                Err(format!("offset {offset} of {partition} was acknowledged before, in epoch {epoch}"))
            }
        }
    }

    /// Notes the answer that a message is stored already. It promises as much as an acknowledgement.
    pub(in crate::cluster) fn on_duplicate(
        &mut self,
        partition: PartitionKey,
        epoch: LeaderEpoch,
        offset: Offset,
        value: &[u8],
    ) {
        self.duplicates.entry(partition).or_default().entry(offset).or_insert_with(|| (epoch, value.to_vec()));
    }

    /// Checks a log when its server begins to lead in epoch `before`, or at the end of the run (`None`): it must
    /// have all messages.
    pub(in crate::cluster) fn check(
        &self,
        partition: PartitionKey,
        contents: &Contents,
        before: Option<LeaderEpoch>,
    ) -> Verdict {
        if let Some(kept) = self.duplicates.get(&partition) {
            check_kept(kept, contents, before, &format!("of {partition}, named to a duplicate"))?;
        }
        let Some(kept) = self.partitions.get(&partition) else { return Ok(()) };
        check_kept(kept, contents, before, &format!("of {partition}, acknowledged under ALL"))
    }

    /// The number of acknowledged messages.
    pub(in crate::cluster) fn count(&self) -> usize {
        self.count
    }
}
