//! Sets some limits of a quota and removes others, as the console's form and Kafka's `AlterClientQuotas` ask for.

use liftbridge_auth::{AccessChange, Action, Holder, Limit, Quota};
use liftbridge_boxed::boxed;
use liftbridge_broker::{Broker, Classified, ErrorKind};

use crate::administration::{AccessError, Changed};
use crate::caller::Caller;
use crate::needs::Need;

/// What becomes of the limits of one holder. The other limits stay.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QuotaChanges {
    /// The new values.
    pub set: Quota,
    /// The limits that go. They need not be set.
    pub removed: Vec<Limit>,
}

impl Caller {
    /// Changes the quota of a holder. Returns the last change that was made, if any was needed.
    ///
    /// # Errors
    /// See [`AccessError`]. The request can be repeated.
    #[boxed]
    pub async fn change_quota(
        &self,
        broker: &Broker,
        holder: Holder,
        changes: QuotaChanges,
    ) -> Result<Option<Changed>, AccessError> {
        self.confirm(&Need::on_cluster(Action::ManageQuotas))?;
        let mut last = None;
        // New limits come first, so that a failure in between leaves no client without a limit.
        if changes.set != Quota::default() {
            last = Some(self.change_access(broker, AccessChange::PutQuota(holder.clone(), changes.set)).await?);
        }
        // One at a time, because the cluster refuses a whole removal if one of its limits is not set.
        for limit in changes.removed {
            match self.change_access(broker, AccessChange::RemoveQuota(holder.clone(), vec![limit])).await {
                Err(AccessError::NotAgreed(error)) if error.class().kind == ErrorKind::NotFound => {}
                changed => last = Some(changed?),
            }
        }
        Ok(last)
    }
}
