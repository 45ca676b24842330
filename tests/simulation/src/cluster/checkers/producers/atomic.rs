//! Rule: a log has the messages of an atomic batch in a row, or none of them.

use liftbridge_types::Offset;

use super::{Records, Sent};
use crate::cluster::checkers::Verdict;

/// Checks the batches of a log that ends at `end`.
pub(in crate::cluster) fn check_atomic(records: &Records, end: Offset) -> Verdict {
    for (offset, record) in records.iter().filter(|(_, record)| record.sent.count > 1) {
        let Sent { number, index, count, .. } = record.sent;
        let first = offset.get().checked_sub(index).map(Offset::new);
        let Some(first) = first.filter(|first| first.plus(count) <= end) else {
            return Err(format!("the log has only a part of the batch of message {number} at {offset}"));
        };
        let mut row = records.range(first..first.plus(count));
        if let Some((other, _)) = row.find(|(at, other)| other.sent.number + index != number + at.since(first)) {
            return Err(format!("the batch of message {number} at {offset} is interrupted at {other}"));
        }
    }
    Ok(())
}
