//! What a partition tells about its producers and message ids.

use std::time::Duration;

use liftbridge_replication::ProducerSummary;
use liftbridge_types::{Offset, ProducerId};

/// Which producers to describe.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProducersQuery {
    /// This one.
    One(ProducerId),
    /// This many of those that have published last.
    Latest(usize),
}

/// The producers and message ids of one replica, at the end of its log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducersReport {
    /// Whether this replica leads, and is sure that it has every committed record.
    pub is_authoritative: bool,
    /// The end of the committed records.
    pub high_watermark: Offset,
    /// The producers that were asked for. The one that has published last comes first.
    pub producers: Vec<ProducerSummary>,
    /// The number of all producers.
    pub producer_count: usize,
    /// The number of message ids.
    pub id_count: usize,
    /// The stream's window for ids; zero = ids are not compared.
    pub window: Duration,
    /// As much of it as memory allows.
    pub kept_window: Duration,
}
