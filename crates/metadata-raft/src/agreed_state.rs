//! The committed state, shared between raft's thread and readers, with the index that belongs to it.

use parking_lot::{MappedRwLockReadGuard, Mutex, RwLock, RwLockReadGuard};

use crate::cluster_state::ClusterState;
use crate::log_index::LogIndex;
use crate::raft_status::RaftProgress;

/// A state and the last entry it contains.
#[derive(Debug)]
struct Agreed {
    state: ClusterState,
    index: LogIndex,
}

/// The state that all threads read and only raft's thread changes.
#[derive(Debug)]
pub(crate) struct AgreedState {
    agreed: RwLock<Agreed>,
    pub(crate) progress: Mutex<RaftProgress>,
}

impl AgreedState {
    /// Shares a state that contains all entries up to `index`.
    pub(crate) fn new(state: ClusterState, index: LogIndex) -> Self {
        Self { agreed: RwLock::new(Agreed { state, index }), progress: Mutex::default() }
    }

    /// The state. No entry is applied while the caller holds the returned guard.
    pub(crate) fn read(&self) -> MappedRwLockReadGuard<'_, ClusterState> {
        RwLockReadGuard::map(self.agreed.read(), |agreed| &agreed.state)
    }

    /// Calls `look` with the state. Returns its result and the last entry in the state.
    pub(crate) fn look<T>(&self, look: impl FnOnce(&ClusterState) -> T) -> (LogIndex, T) {
        let agreed = self.agreed.read();
        (agreed.index, look(&agreed.state))
    }

    /// Applies the entry at `index` to the state by calling `change`.
    pub(crate) fn change<T>(&self, index: LogIndex, change: impl FnOnce(&mut ClusterState) -> T) -> T {
        let mut agreed = self.agreed.write();
        agreed.index = index;
        change(&mut agreed.state)
    }
}
