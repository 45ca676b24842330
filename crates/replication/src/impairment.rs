//! What the metadata says against a broker as an in-sync replica. It holds for all partitions of that broker.

use std::collections::BTreeMap;
use std::sync::Arc;

use liftbridge_types::BrokerId;

/// Why a broker is not wanted among the in-sync replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Impairment {
    /// Its syncs take long, and every commit would wait for them.
    SlowDisk,
    /// Its syncs do not return.
    HungDisk,
    /// The network link between this server and it is broken, or comes and goes.
    Unreachable,
    /// It is fenced, so the controller would refuse it.
    Fenced,
}

/// The brokers that have an impairment. All leaders on a server share one map.
pub type Impairments = Arc<BTreeMap<BrokerId, Impairment>>;
