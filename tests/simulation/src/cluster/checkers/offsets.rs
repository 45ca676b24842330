//! Rule: a log has each of its offsets once and in order, except for records that compaction has removed, and
//! uncommitted ones that an operator has given up. A message is stored at one offset only.

use std::collections::BTreeMap;

use liftbridge_types::Offset;

use super::{Contents, Verdict};
use crate::cluster::words::PartitionKey;

/// The offset of each acknowledged message, under any policy.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Offsets {
    acked: BTreeMap<Vec<u8>, (PartitionKey, Offset)>,
}

impl Offsets {
    /// Checks the offset of an acknowledged message. `stored` is the value at this offset in the leader's log, if
    /// it can be read.
    pub(in crate::cluster) fn on_ack(
        &mut self,
        partition: PartitionKey,
        offset: Offset,
        value: &[u8],
        stored: Option<&[u8]>,
    ) -> Verdict {
        if stored.is_some_and(|stored| stored != value) {
            return Err(format!("offset {offset} of {partition} is acknowledged and holds another message"));
        }
        match self.acked.insert(value.to_vec(), (partition, offset)) {
            None => Ok(()),
            Some((partition, offset)) => Err(format!("a message was acknowledged before, at {offset} of {partition}")),
        }
    }

    /// Checks a whole log. `is_gap` tells the offsets that an operator has given up.
    pub(in crate::cluster) fn check(
        partition: PartitionKey,
        contents: &Contents,
        is_gap: &dyn Fn(Offset) -> bool,
    ) -> Verdict {
        let mut values = BTreeMap::new();
        let mut next = contents.offsets.start;
        let mut records = contents.records.iter().peekable();
        while next < contents.offsets.end {
            if let Some((offset, value)) = records.next_if(|(offset, _)| *offset == next) {
                if let Some(before) = values.insert(value, offset) {
                    return Err(format!("{partition} has one message at {before} and at {offset}"));
                }
                next = next.next();
            } else if let Some(damaged) = contents.damaged.iter().find(|damaged| damaged.contains(&next)) {
                next = damaged.end;
            } else if contents.is_compacted || is_gap(next) {
                next = next.next();
            } else {
                return Err(format!("{partition} has no offset {next}: the log is {:?}", contents.offsets));
            }
        }
        match records.next() {
            None => Ok(()),
            Some((offset, _)) => Err(format!("{partition} has offset {offset} out of order or twice")),
        }
    }
}
