//! Removes the beginning of a partition on request. This file checks the request and has the change committed. Each
//! replica then trims its own log.

use std::sync::Arc;

use liftbridge_auth::{Authorized, Owner};
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft as metadata;
use liftbridge_metadata_raft::{Command, Rejection};
use liftbridge_partition::{Partition, StartPosition};
use liftbridge_transactions::ListNames;
use liftbridge_types::Offset;

use crate::broker::AdminCalls;
use crate::errors::{NotAgreed, TrimError};
use crate::publish::producer_of;
use crate::reports::CommittedOffsets;
use crate::requests::{TrimPartition, TrimPoint};
use crate::streams::Inflow;

impl AdminCalls<'_> {
    /// Removes all records before an offset from a partition. Only the leader can do that, because it knows what is
    /// committed. When this returns, subscribers of the leader no longer see the removed records. The other replicas
    /// follow as soon as they learn of the change. Returns the offset at which the partition begins. It is higher
    /// than requested if the partition already began later.
    ///
    /// # Errors
    /// See [`TrimError`].
    #[boxed]
    pub async fn trim_partition(self, request: Authorized<TrimPartition>) -> Result<Offset, TrimError> {
        let (client, TrimPartition { stream, partition, before }) = request.into_parts();
        if self.broker.is_servers_stream(&stream) {
            return Err(TrimError::Reserved);
        }
        if self.broker.agreed(&stream).is_some_and(|stream| is_trimmed_only_by_link(&stream)) {
            return Err(TrimError::Mirror);
        }
        let (partition, agreed) = self.broker.agreed_partition(&stream, partition).ok_or(TrimError::NotFound)?;
        // This broker leads nothing before its partitions are open.
        let leader = agreed.leader.filter(|leader| *leader != self.node.member.id || self.node.member.has_opened());
        let leader = leader.ok_or(TrimError::NoLeader)?;
        let replica = self.node.replicas.streams.replica(partition.stream_id, partition.partition);
        let Some(replica) = replica.filter(|_| leader == self.node.member.id) else {
            let address = self.address_of(&leader);
            return Err(TrimError::NotLeader { leader, address });
        };
        if matches!(before, TrimPoint::Time(_)) && replica.is_pausing() {
            self.resume_to_look_up(&partition).await?;
        }
        let start = first_kept(&replica, before).await?;
        self.check_decided(&replica, start, client).await?;
        let command = Command::TrimPartition(metadata::TrimPartition::new(partition, start));
        self.broker.reach(command).await.map_err(refused)?;
        Ok(replica.status().log_start)
    }

    /// The refusal names only a transaction of the client itself.
    async fn check_decided(
        self,
        replica: &Partition,
        start: Offset,
        of_client: Option<Owner>,
    ) -> Result<(), TrimError> {
        let log = CommittedOffsets::of(&replica.status());
        if !log.splits_transaction_at(start) {
            return Ok(());
        }
        let name = match replica.open_transactions().first() {
            Some(oldest) => {
                self.name_of(producer_of(oldest).id, &ListNames { of_client, ..ListNames::default() }).await
            }
            None => None,
        };
        Err(TrimError::NotDecided { decided_end: log.decided_end, name: name.map(|it| it.name) })
    }

    /// Resumes a paused partition, as a publish does. Its files are needed to find the offset of a time.
    async fn resume_to_look_up(self, partition: &metadata::PartitionName) -> Result<(), TrimError> {
        let stream = self
            .node
            .replicas
            .streams
            .get_with_id(&partition.stream, partition.stream_id)
            .ok_or(TrimError::NotFound)?;
        self.broker.streams().resume(&stream, partition.partition).await.map_err(refused)
    }
}

/// A link never copies an offset again, so what a client removed from a mirror would be missing after a failover.
pub(super) fn is_trimmed_only_by_link(stream: &metadata::Stream) -> bool {
    Inflow::of(&stream.overrides.topic_configs) == Some(Inflow::Link)
}

/// The offset of the first record to keep, if all records before it are committed.
async fn first_kept(replica: &Arc<Partition>, before: TrimPoint) -> Result<Offset, TrimError> {
    let start = match before {
        TrimPoint::Offset(start) => start,
        TrimPoint::Time(time) => replica.find(StartPosition::Timestamp(time)).await.map_err(TrimError::Lookup)?,
    };
    let high_watermark = replica.status().high_watermark;
    if start > high_watermark { Err(TrimError::NotCommitted { start, high_watermark }) } else { Ok(start) }
}

fn refused(error: NotAgreed) -> TrimError {
    error.translate(TrimError::Metadata, |rejection| match rejection {
        Rejection::StreamNotFound | Rejection::PartitionNotFound => Some(TrimError::NotFound),
        _ => None,
    })
}
