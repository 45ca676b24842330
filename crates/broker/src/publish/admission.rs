//! The one way into a partition on this broker, for single messages, forwarded messages and batches.

use std::sync::Arc;

use liftbridge_partition::{Partition, PublishError};

use crate::cluster::ClusterMember;
use crate::streams::{PublishGuard, Purpose};

impl PublishGuard<'_> {
    /// The replica that takes the publisher's messages now. It is borrowed from this guard, so a transfer of the
    /// leadership waits until the messages are handed over.
    ///
    /// # Errors
    /// [`PublishError::NotLeader`] if the messages have to wait or go to another broker, and
    /// [`PublishError::Readonly`].
    pub(super) fn replica(&self, purpose: Purpose, member: &ClusterMember) -> Result<&Arc<Partition>, PublishError> {
        let partition = self.partition();
        let replica = partition.replica_for(purpose).ok_or(PublishError::NotLeader)?;
        // The replica may have begun to lead after the leaving broker listed the partitions that it waits for.
        if replica.is_replicated() && member.is_leaving() {
            return Err(PublishError::NotLeader);
        }
        // The replica may learn of this later. If it is paused, it must not be resumed for these messages.
        if partition.is_readonly() {
            return Err(PublishError::Readonly { partition: partition.route().partition });
        }
        Ok(replica)
    }
}
