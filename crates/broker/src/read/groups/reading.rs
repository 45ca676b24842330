//! Beginning to read for a consumer group: which member may read a partition, and from which message. If two
//! members want the same partition, [`super::readers`] decides.

use std::sync::Arc;

use liftbridge_auth::Owner;
use liftbridge_groups::cursors::PositionCorrection;
use liftbridge_metadata_raft::LogIndex;
use liftbridge_partition::{Partition, StartPosition, SubscribeError};
use liftbridge_types::{Offset, PartitionId};

use super::CATCHING_UP_TIMEOUT;
use crate::broker::GroupCalls;
use crate::peers::calls::StoredPosition;
use crate::requests::GroupReader;
use crate::streams::LocalStream;

impl GroupCalls<'_> {
    /// Refuses a consumer that is not a member of the group, or that does not have to read the partition. If the
    /// consumer names a later epoch than this server knows, this waits for it: the server may be behind the group's
    /// coordinator.
    pub(crate) async fn check_assigned(
        self,
        reader: &GroupReader,
        (stream, partition): (&LocalStream, PartitionId),
    ) -> Result<(), SubscribeError> {
        // The epoch of a group is the index of the change that made it.
        self.node.member.agreement.catch_up_to(LogIndex::new(reader.epoch.get()), CATCHING_UP_TIMEOUT).await;
        let is_assigned = reader.is_assigned(&self.node.member.metadata.state(), stream.name.as_str(), partition);
        is_assigned.then_some(()).ok_or(SubscribeError::NotAssigned)
    }

    /// Decides where a group begins to read, and has that stored as its position. Returns the first message, and
    /// the same again if the consumer asked for another one.
    ///
    /// A consumer that names no offset did not find a position. Another member may have begun since, so the group
    /// then goes on from its stored position. Existing clients also name no offset when they reconnect before their
    /// first message.
    pub(crate) async fn begin_reading(
        self,
        reader: &GroupReader,
        (stream, partition): (&LocalStream, PartitionId),
        replica: &Arc<Partition>,
        start: StartPosition,
        owner: Option<&Owner>,
    ) -> Result<(Offset, Option<Offset>), SubscribeError> {
        let begins_at = |goes_on_at| {
            let group = reader.group.clone();
            PositionCorrection { group, stream: stream.id, partition, log_end: None, goes_on_at, owner: owner.cloned() }
        };
        let (asked, next) = match start {
            StartPosition::Offset(asked) => {
                let asked = u64::try_from(asked).map_or(Offset::ZERO, Offset::new);
                (asked, asked)
            }
            _ => {
                let asked = replica.find(start).await?;
                match self.broker.cursors().correct_position(begins_at(asked)).await {
                    StoredPosition::Next(next) => (asked, next),
                    StoredPosition::Nowhere => (asked, asked),
                    StoredPosition::Unknown => return Err(SubscribeError::PositionNotKept),
                }
            }
        };
        if next > replica.published_state().seen().log_end {
            let next = self.corrected_start(next, begins_at(next), (stream, partition), replica).await?;
            return Ok((next, Some(next)));
        }
        if matches!(start, StartPosition::Offset(_)) {
            // The consumer knows its position, so it may read on even if the position cannot be stored.
            self.broker.cursors().correct_position(begins_at(next)).await;
        }
        Ok((next, Some(next).filter(|next| *next != asked)))
    }

    /// Decides where a group begins that wants to begin beyond the end of the partition. That is its stored
    /// position, if the partition goes that far. Otherwise the messages that the group has read are lost: a replica
    /// without them was elected, or a server has lost its files. Then the group begins where this leadership began,
    /// because it does not know the messages from there on.
    ///
    /// A leader that was replaced and does not know it never gets here. While this broker counts as in sync, its
    /// successor commits nothing that this broker does not have.
    async fn corrected_start(
        self,
        asked: Offset,
        beginning: PositionCorrection,
        (stream, partition): (&LocalStream, PartitionId),
        replica: &Arc<Partition>,
    ) -> Result<Offset, SubscribeError> {
        let seen = replica.published_state().seen();
        if !seen.leads || replica.is_lapsed() {
            return Err(SubscribeError::NotLeader);
        }
        let (log_end, goes_on_at) = (seen.log_end, seen.led_from);
        let group = beginning.group.clone();
        let correction = PositionCorrection { log_end: Some(log_end), goes_on_at, ..beginning };
        let next = match self.broker.cursors().correct_position(correction).await {
            StoredPosition::Next(next) => next.min(log_end),
            StoredPosition::Nowhere => goes_on_at,
            StoredPosition::Unknown => return Err(SubscribeError::PositionNotKept),
        };
        tracing::warn!(%group, stream = %stream.name, %partition, %asked, %log_end, %next,
            "a consumer group wants to read on beyond the end of a partition: the messages that it read there are lost");
        Ok(next)
    }
}
