//! Rule: all servers apply the same changes in the same order, and have the same state after that.

use std::collections::BTreeMap;

use liftbridge_metadata_raft::{Applied, ClusterEvent, ClusterState, LogIndex};

use super::Verdict;

/// The change at each index, from the first server that applied it.
#[derive(Debug, Default)]
pub(in crate::cluster) struct AgreedOrder {
    changes: BTreeMap<u64, String>,
    /// The index up to which each server has applied the metadata since its last start.
    applied: BTreeMap<u64, LogIndex>,
}

impl AgreedOrder {
    /// Notes a change that a server applied.
    pub(in crate::cluster) fn on_applied(&mut self, server: u64, applied: &Applied) -> Verdict {
        let Applied { index, events } = applied;
        let before = self.applied.insert(server, *index).unwrap_or_default();
        let is_replaced = *events == [ClusterEvent::Replaced];
        // A state that was sent as a whole may have to be stored twice if the disk is full.
        if *index < before || (*index == before && !is_replaced) {
            return Err(format!("server {server} applies {index} after {before}"));
        }
        if is_replaced {
            return Ok(());
        }
        let shown = format!("{events:?}");
        let first = self.changes.entry(index.get()).or_insert_with(|| shown.clone());
        if *first == shown {
            return Ok(());
        }
        Err(format!("server {server} applies {shown} at {index}, where another one applied {first}"))
    }

    /// Forgets a server whose process has ended.
    pub(in crate::cluster) fn forget(&mut self, server: u64) {
        self.applied.remove(&server);
    }

    /// Compares two servers that have applied the same index.
    pub(in crate::cluster) fn check_states(one: (u64, &ClusterState), other: (u64, &ClusterState)) -> Verdict {
        if one.1 == other.1 {
            return Ok(());
        }
        Err(format!("servers {} and {} applied the same and differ: {:?} and {:?}", one.0, other.0, one.1, other.1))
    }
}
