//! The server copies the failed messages of a queue for its owner. So each copy needs the owner's rights at that
//! moment, and counts for the owner's quotas. Without a right the copy waits, and nothing is dropped.

use std::sync::Arc;

use liftbridge_auth::{Action, Authorized};
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{QUEUE_OWNERS_LEVEL, Queue, QueueOwner};
use liftbridge_queues::{QueueError, retry_stream};

use super::targets_of;
use crate::access_follower::{AbsentOwner, Principal};
use crate::broker::QueueCalls;

/// Give a queue another owner.
#[derive(Clone, Debug)]
pub struct GiveQueue {
    /// The queue.
    pub queue: Arc<Queue>,
    /// Its new owner.
    pub owner: QueueOwner,
}

/// A queue whose owner lacks a right for its copies.
#[derive(Clone, Debug)]
pub struct BlockedQueue {
    /// The queue.
    pub queue: Arc<Queue>,
    /// What the owner lacks, and what an operator can do.
    pub reason: String,
}

/// A right that the owner of a queue needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyRight {
    /// `Subscribe` or `Publish`.
    pub action: Action,
    /// The stream that is read or written.
    pub stream: String,
}

/// The rights for all copies of a queue. One that drops its failed messages needs none.
pub fn rights_for_copies(queue: &Queue) -> Vec<CopyRight> {
    let targets = targets_of(queue);
    if targets.is_empty() {
        return Vec::new();
    }
    let retries = queue.settings().reports.then(|| retry_stream(queue.name.as_str()));
    let sources = queue.streams.keys().map(ToString::to_string).chain(retries);
    let reads = sources.map(|stream| CopyRight { action: Action::Subscribe, stream });
    reads.chain(targets.into_iter().map(|stream| CopyRight { action: Action::Publish, stream })).collect()
}

/// The user for whom a copy is made. `None` for a queue without an owner.
pub(super) struct OnBehalf(pub(super) Option<Box<dyn Principal>>);

impl OnBehalf {
    pub(super) fn check(&self, action: Action, stream: &str) -> Result<(), String> {
        let Some(user) = self.0.as_ref().filter(|user| !user.may(action, stream)) else { return Ok(()) };
        let name = user.owner().user_name().unwrap_or("anonymous").escape_debug();
        Err(format!(
            "`{name}` lacks `{action}` on `{stream}` for the copies of the queue: add that right, or choose another \
             owner with `queues give`"
        ))
    }
}

impl QueueCalls<'_> {
    /// Whether copies need the rights of their owners. Until an upgrade is final, operators can still prepare for that.
    pub(super) fn checks_owners(self) -> bool {
        self.node.member.metadata.state().feature_level() >= QUEUE_OWNERS_LEVEL
    }

    async fn on_behalf_of(self, owner: Option<QueueOwner>) -> Result<OnBehalf, String> {
        let Some(owner) = owner else { return Ok(OnBehalf(None)) };
        let gate = self.node.access.follower().ok_or("the server is starting")?;
        let name = owner.name().escape_debug();
        let user = gate.principal_of(owner.clone()).await.map_err(|absent| match absent {
            AbsentOwner::Removed => format!("the owner `{name}` of the queue can no longer log in: run `queues give`"),
            AbsentOwner::Unknown(reason) => format!("the owner `{name}` of the queue cannot be looked up: {reason}"),
        });
        Ok(OnBehalf(Some(user?)))
    }

    /// Lets the server read one message of `source` for a copy. The wait for the owner's quotas comes before the read,
    /// so a copy that waits takes no memory.
    pub(super) async fn admit_copy(self, queue: &Queue, source: &str) -> Result<OnBehalf, String> {
        let owner = if self.checks_owners() { queue.owner() } else { None };
        let on_behalf = self.on_behalf_of(owner).await?;
        if let Some(user) = &on_behalf.0 {
            user.wait_for_quotas().await;
        }
        on_behalf.check(Action::Subscribe, source)?;
        Ok(on_behalf)
    }

    /// Checks that the owner of a queue has the rights for all its copies, whatever the feature level.
    ///
    /// # Errors
    /// The first right that it lacks.
    #[boxed]
    pub async fn check_owner(self, queue: &Queue) -> Result<(), String> {
        tokio::task::consume_budget().await;
        let mut rights = rights_for_copies(queue);
        // A share group keeps the names of deleted topics.
        rights.retain(|right| right.action == Action::Publish || self.broker.agreed(&right.stream).is_some());
        if rights.is_empty() {
            return Ok(());
        }
        let on_behalf = self.on_behalf_of(queue.owner()).await?;
        rights.iter().try_for_each(|right| on_behalf.check(right.action, &right.stream))
    }

    /// Why copies of a queue have to wait now, if its owner is the cause.
    pub(super) async fn owner_trouble(self, queue: &Queue) -> Option<String> {
        if self.checks_owners() { self.check_owner(queue).await.err() } else { None }
    }

    /// The queues whose copies wait, or will wait once the upgrade is final.
    #[boxed]
    pub async fn blocked(self) -> Vec<BlockedQueue> {
        let mut blocked = Vec::new();
        for queue in self.all() {
            if let Err(reason) = self.check_owner(&queue).await {
                blocked.push(BlockedQueue { queue, reason });
            }
        }
        blocked
    }

    /// Commits a new owner.
    ///
    /// # Errors
    /// When that owner lacks a right, or the queue has just changed.
    #[boxed]
    pub async fn give(self, request: Authorized<GiveQueue>) -> Result<Arc<Queue>, QueueError> {
        self.broker.check_level(QUEUE_OWNERS_LEVEL).map_err(|error| QueueError::Invalid(error.to_string()))?;
        let GiveQueue { queue, owner } = request.into_request();
        let mut queue = Arc::unwrap_or_clone(queue);
        queue.assigned_owner = Some(owner);
        self.check_owner(&queue).await.map_err(QueueError::Invalid)?;
        self.commit(queue).await?.ok_or_else(|| QueueError::unavailable("another client is changing the queue"))
    }
}
