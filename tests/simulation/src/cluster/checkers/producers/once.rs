//! Rule: a message is stored at most once, however often it is sent. That holds also after retention or compaction
//! has removed the first copy.

use std::collections::BTreeMap;

use super::Records;
use crate::cluster::checkers::Verdict;

/// Checks that no message has two offsets.
pub(in crate::cluster) fn check_once(records: &Records) -> Verdict {
    let mut offsets = BTreeMap::new();
    for (offset, record) in records {
        if let Some(first) = offsets.insert(record.sent.number, offset) {
            return Err(format!("a message is stored at {first} and again at {offset}: {:?}", record.sent));
        }
    }
    Ok(())
}
