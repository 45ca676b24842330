//! Tests of whole partitions, on volumes in memory, with a clock that only moves when the test moves it.

mod compacting;
mod explain;
mod full_disk;
mod indexing;
mod lifecycle;
mod pacing;
mod producers;
mod publishing;
mod read_ahead;
mod reading;
mod replicas;
mod scrubbing;
mod syncing;
mod tiers;
mod transactions;
mod upkeep;
