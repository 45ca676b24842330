//! Rule: the decided end of a log never passes its high watermark. It does not go back while the log is open, nor at a
//! later leader that has committed all of its log.

use std::collections::BTreeMap;

use liftbridge_types::{LeaderEpoch, Offset};

use super::Verdict;
use crate::cluster::replica::Sight;
use crate::cluster::words::PartitionKey;

/// The last decided end of each log, and of each leadership.
#[derive(Debug, Default)]
pub(in crate::cluster) struct DecidedEnds {
    shown: BTreeMap<(u64, PartitionKey), Offset>,
    led: BTreeMap<PartitionKey, BTreeMap<LeaderEpoch, Offset>>,
}

impl DecidedEnds {
    /// A log that was closed may have forgotten its high watermark.
    pub(in crate::cluster) fn on_opened(&mut self, server: u64, partition: PartitionKey) {
        self.shown.remove(&(server, partition));
    }

    pub(in crate::cluster) fn on_shown(&mut self, server: u64, partition: PartitionKey, sight: &Sight) -> Verdict {
        let (end, high_watermark) = (sight.decided.decided_end, sight.high_watermark);
        let mut least = self.shown.insert((server, partition), end).unwrap_or_default().min(high_watermark);
        if sight.leads && high_watermark == sight.log_end {
            let led = self.led.entry(partition).or_default();
            least = led.range(..sight.leader_epoch).map(|(_, end)| *end).fold(least, Offset::max);
            led.insert(sight.leader_epoch, end);
        }
        if (least..=high_watermark).contains(&end) {
            return Ok(());
        }
        Err(format!(
            "{partition} on server {server} is decided to {end}, after {least}, and committed to {high_watermark}"
        ))
    }
}
