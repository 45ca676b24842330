//! The port through which the gate follows the agreed rules, users and quotas.

use std::fmt;
use std::sync::{Arc, Weak};

use liftbridge_auth::{AccessState, Identity};
use parking_lot::Mutex;
use tokio::sync::watch;

/// The part of a server that decides by the agreed state.
pub trait AccessFollower: Send + Sync {
    /// The state has changed. When this returns, every new decision uses it.
    fn on_state(&self, state: Arc<AccessState>);

    /// What the server decides by.
    fn standing(&self) -> AccessStanding;

    /// Whether a client may read the schemas of a subject now.
    fn may_read_subject(&self, client: &Identity, subject: &str) -> bool;
}

/// What a server decides by.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessStanding {
    /// The version of the agreed state that it uses.
    pub version: u64,
    /// The hash of its policy files, if it decides by those.
    pub policy_file: Option<String>,
    /// Why its audit log loses records, if it does.
    pub audit_trouble: Option<String>,
}

/// Passes each new state on to the follower.
#[derive(Default)]
pub(crate) struct AccessNews {
    /// The follower, and the revision that it has. The lock keeps the states in their order.
    pub(crate) follower: Mutex<Option<(Weak<dyn AccessFollower>, u64)>>,
    /// The version that the follower has.
    pub(crate) version: watch::Sender<u64>,
}

impl AccessNews {
    /// `None` while the server starts.
    pub(crate) fn follower(&self) -> Option<Arc<dyn AccessFollower>> {
        self.follower.lock().as_ref().and_then(|(follower, _)| follower.upgrade())
    }
}

impl fmt::Debug for AccessNews {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AccessNews").field("version", &*self.version.borrow()).finish_non_exhaustive()
    }
}
