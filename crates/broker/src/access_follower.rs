//! The port through which the gate follows the agreed rules, users and quotas, and answers for work that has no
//! request.

use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use liftbridge_auth::{AccessState, Action, Identity, Owner};
use liftbridge_metadata_raft::QueueOwner;
use parking_lot::Mutex;
use tokio::sync::watch;

/// A change that the cluster has made without a request.
#[derive(Clone, Copy, Debug)]
pub struct Decision<'a> {
    /// Its name in the audit log.
    pub call: &'static str,
    /// Why it was made.
    pub reason: &'a str,
    /// What has changed.
    pub outcome: &'a str,
}

/// The part of a server that decides by the agreed state.
pub trait AccessFollower: Send + Sync {
    /// The state has changed. When this returns, every new decision uses it.
    fn on_state(&self, state: Arc<AccessState>);

    /// What the server decides by.
    fn access_status(&self) -> AccessStatus;

    /// Writes a decision of the cluster to the audit log.
    fn record_decision(&self, decision: Decision<'_>);

    /// Whether a client may read the schemas of a subject now.
    fn may_read_subject(&self, client: &Identity, subject: &str) -> bool;

    /// Whether a client may choose the subject against which a stream checks its messages.
    fn may_choose_subject(&self, client: &Identity, stream: &str) -> bool;

    /// The owner of a queue or a table as its store knows it now.
    fn principal_of(self: Arc<Self>, owner: QueueOwner) -> BoxFuture<'static, Result<Box<dyn Principal>, AbsentOwner>>;
}

/// Why nothing can be done for an owner.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AbsentOwner {
    /// It could no longer log in.
    Removed,
    /// Its store does not answer, for this reason.
    Unknown(String),
}

/// A user for whom the server copies or converts messages. Each answer follows the rules and quotas of its moment.
pub trait Principal: Send + Sync {
    /// Whose part of the pools the copies use.
    fn owner(&self) -> &Owner;

    /// Whether the user may do this to a stream.
    fn may(&self, action: Action, stream: &str) -> bool;

    /// Waits until the user's quotas let it publish.
    fn wait_for_quotas(&self) -> BoxFuture<'_, ()>;

    /// Counts a copy for the quotas and the audit log, like a message of the user.
    fn count_copy(&self, stream: &str, bytes: usize);

    /// Whether the user may read the schemas of a subject.
    fn may_read_subject(&self, subject: &str) -> bool;

    /// Counts bytes for the quota `fetch`. Returns how long the next read has to wait.
    fn count_read(&self, bytes: usize) -> Duration;
}

/// What a server decides by.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AccessStatus {
    /// The version of the agreed state that it uses.
    pub version: u64,
    /// The hash of its policy files, if it decides by those.
    pub policy_file: Option<String>,
    /// Why its audit log loses records, if it does.
    pub audit_trouble: Option<String>,
}

/// Passes each new state on to the follower.
#[derive(Default)]
pub(crate) struct AccessNotifier {
    /// The follower, and the revision that it has. The lock keeps the states in their order.
    pub(crate) follower: Mutex<Option<(Weak<dyn AccessFollower>, u64)>>,
    /// The version that the follower has.
    pub(crate) version: watch::Sender<u64>,
}

impl AccessNotifier {
    /// `None` while the server starts.
    pub(crate) fn follower(&self) -> Option<Arc<dyn AccessFollower>> {
        self.follower.lock().as_ref().and_then(|(follower, _)| follower.upgrade())
    }
}

impl fmt::Debug for AccessNotifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AccessNotifier").field("version", &*self.version.borrow()).finish_non_exhaustive()
    }
}
