//! Refuses requests that some server of the cluster would not understand.

use liftbridge_metadata_raft::{CLUSTER_LEVEL, PRODUCERS_LEVEL};

use crate::broker::Broker;
use crate::errors::LevelNotReached;

impl Broker {
    /// Checks that the cluster can have idempotent producers, message ids and atomic batches.
    ///
    /// # Errors
    /// When some server is too old for them.
    pub fn check_producers_level(&self) -> Result<(), LevelNotReached> {
        self.check_level(PRODUCERS_LEVEL)
    }

    /// An older server that found an unknown command in its log would stop, so the command must not get there.
    pub(crate) fn check_level(&self, needed: u32) -> Result<(), LevelNotReached> {
        let state = self.node.member.metadata.state();
        if needed <= state.feature_level().max(CLUSTER_LEVEL) {
            return Ok(());
        }
        let old = state.brokers().iter().filter(|(_, broker)| broker.feature_level < needed);
        Err(LevelNotReached { needed, old_servers: old.map(|(id, _)| id.as_str().to_owned()).collect() })
    }
}
