//! Begins a subscription: finds the partition, resumes it if needed, and checks a consumer group's member.

use std::sync::Arc;

use liftbridge_auth::{Authorized, Owner};
use liftbridge_boxed::boxed;
use liftbridge_partition::{MetadataUnavailable, StartPosition, SubscribeError};
use liftbridge_types::PartitionId;

use crate::broker::ReadCalls;
use crate::errors::NotAgreed;
use crate::read::subscription::{GroupReading, Subscription};
use crate::requests::Subscribe;
use crate::streams::Purpose;

impl ReadCalls<'_> {
    /// Begins a subscription.
    ///
    /// # Errors
    /// See [`SubscribeError`].
    #[boxed]
    pub async fn subscribe(self, request: Authorized<Subscribe>) -> Result<Subscription, SubscribeError> {
        let (owner, request) = request.into_parts();
        self.subscribe_for(owner.as_ref(), request).await
    }

    pub(crate) async fn subscribe_for(
        self,
        owner: Option<&Owner>,
        Subscribe { stream, partition, start, stop, isolation, reverse, resume, read_isr_replica, group }: Subscribe,
    ) -> Result<Subscription, SubscribeError> {
        if !self.node.member.lifecycle.is_running() {
            return Err(SubscribeError::ShuttingDown);
        }
        let disk = Arc::clone(&self.node.member.disk);
        if disk.is_out_of_service() {
            return Err(SubscribeError::NotLeader);
        }
        self.node.replicas.hear_of_stream(&stream).await;
        let unknown = if self.node.member.has_opened() { SubscribeError::NotFound } else { SubscribeError::NotLeader };
        let stream = self.node.replicas.streams.get(&stream).ok_or(unknown)?;
        let id = PartitionId::from_wire(partition).ok_or(SubscribeError::NotFound)?;
        let partition = stream.partition(id).ok_or(SubscribeError::NotFound)?;
        let leading = partition.wait_for_certain_replica().await;
        if leading.is_none() && read_isr_replica && group.is_some() {
            return Err(SubscribeError::GroupOnReplica);
        }
        let replica = leading.or_else(|| partition.replica_for(Purpose::ReadInSync).filter(|_| read_isr_replica));
        let replica = replica.ok_or(SubscribeError::NotLeader)?;
        let pauses_itself = stream.settings.auto_pause_time.is_some();
        if let Some(reader) = &group {
            self.broker.groups().check_assigned(reader, (&stream, id)).await?;
        }
        if resume {
            self.broker.streams().resume_all(&stream).await;
        }
        if replica.is_pausing() {
            // Existing clients do not ask to resume. For a consumer group the partition is resumed all the same if
            // it has paused automatically. If an operator has paused it, the group has to wait.
            if !(resume || group.is_some() && self.node.replicas.has_paused_itself(stream.name.as_str(), id)) {
                return Err(SubscribeError::Paused);
            }
            self.broker.streams().resume(&stream, id).await.map_err(resume_refused)?;
        }
        let Some(reader) = group else {
            return Ok(Subscription::new(replica.subscribe_for(owner, start, stop, reverse, isolation).await?, disk));
        };
        let (start, moved_to) = match reverse {
            true => (start, None),
            false => {
                let beginning = self.broker.groups().begin_reading(&reader, (&stream, id), replica, start, owner);
                let (next, moved_to) = beginning.await?;
                (StartPosition::Offset(i64::try_from(next.get()).unwrap_or(i64::MAX)), moved_to)
            }
        };
        let subscription = replica.subscribe_for(owner, start, stop, reverse, isolation).await?;
        let place = self.node.group_readers.take((stream.id, id), &stream.name, reader.clone())?;
        // The group may have changed while its position was looked up. If it changes after this check, the reader
        // loses its place.
        if !reader.is_assigned(&self.node.member.metadata.state(), stream.name.as_str(), id) {
            return Err(SubscribeError::NotAssigned);
        }
        // Another broker may lead the partition by now, and another member may have subscribed there. If the
        // leadership moves after this check, the reader loses its place.
        partition.leading_replica().ok_or(SubscribeError::NotLeader)?;
        Ok(Subscription::for_group(subscription, disk, GroupReading { place, moved_to, pauses_itself }))
    }
}

fn resume_refused(error: NotAgreed) -> SubscribeError {
    let unavailable = |reason| match reason {
        MetadataUnavailable::ShuttingDown => SubscribeError::ShuttingDown,
        other => SubscribeError::Resume(other),
    };
    error.translate_deletion(unavailable, SubscribeError::NotFound)
}
