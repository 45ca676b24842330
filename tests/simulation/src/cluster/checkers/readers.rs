//! Rule: a message that a consumer has read is never lost or changed.

use std::collections::BTreeMap;

use liftbridge_types::{LeaderEpoch, Offset};

use super::{Contents, Kept, Verdict, check_kept};
use crate::cluster::words::PartitionKey;

/// All messages that consumers have read.
#[derive(Debug, Default)]
pub(in crate::cluster) struct ReadMessages {
    partitions: BTreeMap<PartitionKey, Kept>,
}

impl ReadMessages {
    /// Notes a message that a consumer has read. Its server knew of leadership `epoch`.
    pub(in crate::cluster) fn on_read(
        &mut self,
        partition: PartitionKey,
        epoch: LeaderEpoch,
        offset: Offset,
        value: &[u8],
    ) -> Verdict {
        let seen = self.partitions.entry(partition).or_default();
        let (first, before) = seen.entry(offset).or_insert_with(|| (epoch, value.to_vec()));
        *first = (*first).min(epoch);
        if before == value { Ok(()) } else { Err(format!("offset {offset} of {partition} is read twice and differs")) }
    }

    /// Checks a log when its server begins to lead in epoch `before`, or at the end of the run (`None`): it must
    /// have all messages.
    pub(in crate::cluster) fn check(
        &self,
        partition: PartitionKey,
        contents: &Contents,
        before: Option<LeaderEpoch>,
    ) -> Verdict {
        let Some(kept) = self.partitions.get(&partition) else { return Ok(()) };
        check_kept(kept, contents, before, &format!("of {partition}, read by a consumer"))
    }
}
