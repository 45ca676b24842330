//! The ages of waiting reports. After the clock is set back, the time in the log alone would keep a report young until
//! the clock has caught up.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_queues::StreamPartition;
use liftbridge_types::{Offset, QueueSettings};
use tokio::time::Instant;

/// A report that retention removes is never forgotten, so the table needs a bound of its own.
const REPORTS_MAX: usize = QueueSettings::OPEN_MAX as usize;

#[derive(Default)]
pub(super) struct ReportAges(BTreeMap<ReportPosition, FirstSight>);

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ReportPosition {
    offset: Offset,
    stream_partition: StreamPartition,
}

struct FirstSight {
    at: Instant,
    age: Duration,
}

impl ReportAges {
    /// The age of a report. It grows at least as fast as time passes.
    pub(super) fn observe(
        &mut self,
        stream_partition: StreamPartition,
        offset: Offset,
        by_clock: Duration,
        now: Instant,
    ) -> Duration {
        if self.0.len() > REPORTS_MAX {
            self.0.pop_first();
        }
        let position = ReportPosition { offset, stream_partition };
        let first = self.0.entry(position).or_insert(FirstSight { at: now, age: by_clock });
        by_clock.max(first.age + now.duration_since(first.at))
    }

    pub(super) fn forget(&mut self, stream_partition: StreamPartition, offset: Offset) {
        self.0.remove(&ReportPosition { offset, stream_partition });
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{PartitionId, StreamId};

    use super::*;

    #[test]
    fn a_report_grows_older_although_the_clock_is_set_back() {
        let partition = StreamPartition { stream: StreamId::new(1), partition: PartitionId::default() };
        let seconds = Duration::from_secs;
        let began = Instant::now();
        let later = began + seconds(8);
        let mut ages = ReportAges::default();
        assert_eq!(ages.observe(partition, Offset::ZERO, seconds(2), began), seconds(2));
        assert_eq!(ages.observe(partition, Offset::ZERO, Duration::ZERO, later), seconds(10));
        assert_eq!(ages.observe(partition, Offset::new(1), Duration::ZERO, later), Duration::ZERO);
    }
}
