//! Rule: a server acknowledges under `ALL`, confirms to a leader and shows to readers only records that are durable
//! on its own disk. This applies if the log is synced before each acknowledgement.

use liftbridge_types::Offset;

use super::Verdict;
use crate::cluster::words::{PartitionKey, Vouching};

/// Checks a promise of a server that it has everything before `end`. Its disk has the records before `durable_end`.
pub(in crate::cluster) fn check_vouched(
    server: u64,
    partition: PartitionKey,
    vouching: Vouching,
    end: Offset,
    durable_end: Offset,
) -> Verdict {
    if end <= durable_end {
        return Ok(());
    }
    Err(format!(
        "server {server} vouches for {partition} to {end} ({vouching:?}), and its medium has it to {durable_end}"
    ))
}
