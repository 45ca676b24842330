//! Rule: the messages of a process are stored in the order of their sequences. A process stores nothing behind a
//! message of a later process with its name.

use std::collections::BTreeMap;

use super::Records;
use crate::cluster::checkers::Verdict;

/// Checks the order of sequences, and with `is_fenced` that of epochs.
pub(in crate::cluster) fn check_order(records: &Records, is_fenced: bool) -> Verdict {
    let (mut sequences, mut epochs) = (BTreeMap::new(), BTreeMap::new());
    for (offset, mark) in records.iter().filter_map(|(offset, record)| Some((offset, record.sent.mark?))) {
        if let Some(last) = sequences.insert((mark.producer, mark.epoch), mark.sequence)
            && !mark.sequence.is_after(last)
        {
            return Err(format!("{mark} is stored at {offset}, behind sequence {last}"));
        }
        if let Some(last) = epochs.insert(mark.producer, mark.epoch).filter(|last| is_fenced && *last > mark.epoch) {
            return Err(format!("{mark} is stored at {offset}, behind a message of epoch {last}"));
        }
    }
    Ok(())
}
