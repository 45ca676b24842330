//! Rule: messages that a client has sent together are committed in their order, also if they were forwarded or their
//! leader has changed.

use std::collections::BTreeMap;

use liftbridge_types::Offset;

use super::Verdict;
use crate::cluster::words::PartitionKey;

/// The offsets of the requests that were acknowledged under `ALL`, for each burst.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Bursts(BTreeMap<(PartitionKey, u64), BTreeMap<u64, Offset>>);

impl Bursts {
    /// Checks an acknowledgement. A burst has the number of its first request.
    pub(in crate::cluster) fn on_ack(
        &mut self,
        partition: PartitionKey,
        burst: u64,
        request: u64,
        offset: Offset,
    ) -> Verdict {
        let acked = self.0.entry((partition, burst)).or_default();
        acked.insert(request, offset);
        if acked.values().is_sorted() {
            return Ok(());
        }
        Err(format!("{partition} has stored the requests of one client in another order: {acked:?}"))
    }
}
