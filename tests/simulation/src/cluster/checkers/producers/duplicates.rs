//! Rule: the answer "duplicate" names an offset at which this message is committed, or one with its id.

use std::collections::BTreeMap;
use std::ops::Range;

use liftbridge_broker::Duplicate;
use liftbridge_types::Offset;

use super::Records;
use crate::cluster::checkers::Verdict;
use crate::cluster::parcel::Parcel;
use crate::cluster::words::PartitionKey;

/// What an answer says about the record at an offset.
#[derive(Clone, Copy, Debug)]
enum Claim {
    IsMessage(u64),
    HasId(Option<u64>),
}

/// All such answers under `ALL`.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Duplicates {
    partitions: BTreeMap<PartitionKey, Vec<(Offset, Claim)>>,
}

impl Duplicates {
    /// Notes the answer that a parcel is stored already, from `offset` on.
    pub(in crate::cluster) fn on_answer(
        &mut self,
        partition: PartitionKey,
        parcel: &Parcel,
        offset: Offset,
        duplicate: Duplicate,
    ) {
        let claims = parcel.messages.iter().zip(0..).map(|((_, id), index)| {
            let claim =
                if duplicate.is_by_id() { Claim::HasId(*id) } else { Claim::IsMessage(parcel.number() + index) };
            (offset.plus(index), claim)
        });
        self.partitions.entry(partition).or_default().extend(claims);
    }

    /// Checks the answers against the committed records.
    pub(in crate::cluster) fn check(&self, partition: PartitionKey, committed: &Records) -> Verdict {
        for (offset, claim) in self.partitions.get(&partition).into_iter().flatten() {
            let Some(record) = committed.get(offset) else { continue };
            let is_true = match claim {
                Claim::IsMessage(number) => record.sent.number == *number,
                Claim::HasId(id) => id.is_some() && record.sent.id == *id,
            };
            if !is_true {
                return Err(format!("a duplicate was answered with {offset}: {claim:?}, but it is {:?}", record.sent));
            }
        }
        Ok(())
    }

    /// The number of messages that got such an answer.
    pub(in crate::cluster) fn count(&self) -> usize {
        self.partitions.values().map(Vec::len).sum()
    }
}

/// Checks that a server answers a duplicate only after it has committed the first copy.
pub(in crate::cluster) fn check_committed_first(offsets: &Range<Offset>, committed_end: Offset) -> Verdict {
    if offsets.end <= committed_end {
        return Ok(());
    }
    Err(format!("a duplicate is answered with {offsets:?}, and the log is committed only to {committed_end}"))
}
