//! What the cluster's metadata says about producers.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_types::{ProducerEpoch, ProducerId, Stamp};

/// What all partitions of a server go by, besides their logs.
#[derive(Clone, Debug, Default)]
pub struct AgreedProducers {
    /// Whether every server can read batches that announce message ids. Until then, ids are not compared.
    pub compares_ids: bool,
    /// The newest epoch of each producer with a name. `None` = the name has another id by now.
    pub epochs: Arc<BTreeMap<ProducerId, Option<ProducerEpoch>>>,
}

impl AgreedProducers {
    /// Whether a later process has opened the name of this producer. So a partition refuses the former process even
    /// before the later one publishes there.
    pub(crate) fn fences(&self, stamp: &Stamp) -> bool {
        self.epochs.get(&stamp.producer).is_some_and(|newest| newest.is_none_or(|newest| stamp.epoch < newest))
    }
}
