//! Counts the messages and bytes that go into and out of each partition, and decides which partitions have lines of
//! their own on the metrics page. `metrics` has the names.
//!
//! A page with a line for each of 40,000 partitions is megabytes long. So a server with many partitions shows their
//! sum instead. The counts of partitions that are gone stay in that sum, so that the total over all lines never
//! goes back.

use std::ops::AddAssign;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

/// From this many partitions on, `auto` shows only their sum.
const NAMED_PARTITIONS_MAX: usize = 2000;

/// Which streams have metrics of their own (`metrics.streams`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StreamMetrics {
    /// All streams. Traffic and replication lag are only included until the server first keeps 2,000 partitions.
    #[default]
    Auto,
    /// All streams, however many there are.
    All,
    /// No streams: only sums are shown.
    None,
}

/// Counts at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TrafficCounts {
    /// Messages appended.
    pub messages_in: u64,
    /// Their keys, values and headers, in bytes.
    pub bytes_in: u64,
    /// Messages handed to subscribers.
    pub messages_out: u64,
    /// Their keys, values and headers, in bytes.
    pub bytes_out: u64,
}

impl AddAssign for TrafficCounts {
    fn add_assign(&mut self, more: Self) {
        self.messages_in += more.messages_in;
        self.bytes_in += more.bytes_in;
        self.messages_out += more.messages_out;
        self.bytes_out += more.bytes_out;
    }
}

#[derive(Debug, Default)]
struct Counters {
    messages_in: AtomicU64,
    bytes_in: AtomicU64,
    messages_out: AtomicU64,
    bytes_out: AtomicU64,
}

impl Counters {
    fn add(&self, more: TrafficCounts) {
        self.messages_in.fetch_add(more.messages_in, Ordering::Relaxed);
        self.bytes_in.fetch_add(more.bytes_in, Ordering::Relaxed);
        self.messages_out.fetch_add(more.messages_out, Ordering::Relaxed);
        self.bytes_out.fetch_add(more.bytes_out, Ordering::Relaxed);
    }

    fn take(&self) -> TrafficCounts {
        TrafficCounts {
            messages_in: self.messages_in.swap(0, Ordering::Relaxed),
            bytes_in: self.bytes_in.swap(0, Ordering::Relaxed),
            messages_out: self.messages_out.swap(0, Ordering::Relaxed),
            bytes_out: self.bytes_out.swap(0, Ordering::Relaxed),
        }
    }

    fn read(&self) -> TrafficCounts {
        TrafficCounts {
            messages_in: self.messages_in.load(Ordering::Relaxed),
            bytes_in: self.bytes_in.load(Ordering::Relaxed),
            messages_out: self.messages_out.load(Ordering::Relaxed),
            bytes_out: self.bytes_out.load(Ordering::Relaxed),
        }
    }
}

/// The traffic of a server.
#[derive(Debug)]
pub struct NodeTraffic {
    streams: StreamMetrics,
    partition_count: AtomicUsize,
    /// Whether the server ever had too many partitions. If it showed them singly again, their sum would go back.
    had_many: AtomicBool,
    /// The counts of partitions that are gone.
    former: Counters,
}

impl NodeTraffic {
    /// No traffic yet.
    pub fn new(streams: StreamMetrics) -> Arc<Self> {
        let (partition_count, had_many) = (AtomicUsize::new(0), AtomicBool::new(false));
        Arc::new(Self { streams, partition_count, had_many, former: Counters::default() })
    }

    /// Whether streams have any metrics of their own.
    pub fn names_streams(&self) -> bool {
        self.streams != StreamMetrics::None
    }

    /// Whether single partitions have lines on the metrics page.
    pub fn names_partitions(&self) -> bool {
        match self.streams {
            StreamMetrics::All => true,
            StreamMetrics::None => false,
            StreamMetrics::Auto => !self.had_many.load(Ordering::Relaxed),
        }
    }

    /// The counts of partitions that are gone.
    pub fn former(&self) -> TrafficCounts {
        self.former.read()
    }
}

/// The traffic of one partition.
#[derive(Debug)]
pub struct PartitionTraffic {
    node: Arc<NodeTraffic>,
    counters: Counters,
}

impl PartitionTraffic {
    /// No traffic yet.
    pub fn new(node: &Arc<NodeTraffic>) -> Self {
        if node.partition_count.fetch_add(1, Ordering::Relaxed) + 1 >= NAMED_PARTITIONS_MAX {
            node.had_many.store(true, Ordering::Relaxed);
        }
        Self { node: Arc::clone(node), counters: Counters::default() }
    }

    /// Counts messages that were appended.
    pub(crate) fn came_in(&self, messages: u64, bytes: u64) {
        self.counters.messages_in.fetch_add(messages, Ordering::Relaxed);
        self.counters.bytes_in.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Counts messages that were handed to a subscriber.
    pub fn went_out(&self, messages: u64, bytes: u64) {
        self.counters.messages_out.fetch_add(messages, Ordering::Relaxed);
        self.counters.bytes_out.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Moves the counts of a deleted partition to the server's sum. Readers may hold the partition itself for a
    /// while longer.
    pub(crate) fn end(&self) {
        self.node.former.add(self.counters.take());
    }

    /// The counts so far.
    pub fn read(&self) -> TrafficCounts {
        self.counters.read()
    }
}

impl Drop for PartitionTraffic {
    fn drop(&mut self) {
        self.end();
        self.node.partition_count.fetch_sub(1, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counts_of_a_removed_partition_stay_in_the_sum() {
        let node = NodeTraffic::new(StreamMetrics::Auto);
        let partition = PartitionTraffic::new(&node);
        partition.came_in(2, 20);
        partition.went_out(1, 10);
        let counts = TrafficCounts { messages_in: 2, bytes_in: 20, messages_out: 1, bytes_out: 10 };
        assert_eq!((partition.read(), node.former()), (counts, TrafficCounts::default()));
        partition.end();
        assert_eq!((partition.read(), node.former()), (TrafficCounts::default(), counts));
        drop(partition);
        assert_eq!(node.former(), counts);
    }

    #[test]
    fn many_partitions_are_shown_as_a_sum_from_then_on() {
        for (streams, expected) in [
            (StreamMetrics::Auto, [true, false, false]),
            (StreamMetrics::All, [true; 3]),
            (StreamMetrics::None, [false; 3]),
        ] {
            let node = NodeTraffic::new(streams);
            let few: Vec<_> = (1..NAMED_PARTITIONS_MAX).map(|_| PartitionTraffic::new(&node)).collect();
            let with_few = node.names_partitions();
            let one_more = PartitionTraffic::new(&node);
            let with_many = node.names_partitions();
            drop((few, one_more));
            assert_eq!([with_few, with_many, node.names_partitions()], expected, "{streams:?}");
        }
    }
}
