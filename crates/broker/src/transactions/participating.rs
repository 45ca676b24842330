//! What the leader of a partition does for a coordinator: it votes, and writes markers.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_coordinator::CoordinatorRuntime;
use liftbridge_groups::{KeepsPositions, OutputIds};
use liftbridge_partition::PublishError;
use liftbridge_transactions::{ListNames, Marker, Outcome, Participant, Producer, TransactionError, partition_of_id};
use liftbridge_types::{PartitionId, Sequence, StreamId};
use tokio::time::timeout;

use super::coordinating::unavailable;
use crate::broker::TransactionCalls;
use crate::peers::calls::{Prepare, WriteMarkers};
use crate::streams::{CURSORS, GROUPS_OF_KAFKA, InternalStream, Target};

/// How long a leader waits for a commit. The coordinator asks again.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);

impl TransactionCalls<'_> {
    /// Whether all these partitions have committed the transaction's messages.
    pub(crate) async fn prepare_here(
        self,
        Prepare { producer, last_messages }: Prepare,
    ) -> Result<bool, TransactionError> {
        let votes =
            join_all(last_messages.into_iter().map(|(participant, last)| self.vote(participant, producer, last)));
        let votes = timeout(TIMEOUT, votes).await.map_err(|_| TransactionError::Unavailable)?;
        votes.into_iter().try_fold(true, |all, vote| Some(vote? && all)).ok_or(TransactionError::Unavailable)
    }

    /// `None` if this server cannot say.
    async fn vote(self, participant: Participant, producer: Producer, last: Sequence) -> Option<bool> {
        let target = self.target_of(participant)?;
        let state = self.broker.publishing().certain_leader(&target).await.ok()?.published_state();
        let (asked, view) = state.view();
        let (open, log_end) = view.map(|view| (view.transaction_of(producer.id.get()), view.log_end()))?;
        loop {
            let (changed, seen) = (pin!(state.changed()), state.seen());
            if !seen.leads || seen.leadership != asked.leadership {
                return None;
            }
            let is_whole = open.is_some_and(|open| (open.epoch, open.last_sequence) == (producer.epoch.get(), last));
            // Usually the client has its acks, and other producers' batches need not be waited for.
            let is_committed =
                || open.is_some_and(|open| state.view().1.is_some_and(|it| it.open_transactions().contains(&open)));
            if !is_whole || seen.high_watermark >= log_end || is_committed() {
                return Some(is_whole);
            }
            changed.await;
        }
    }

    /// Returns the participants that may still lack the marker.
    pub(crate) async fn write_markers_here(
        self,
        WriteMarkers { marker, participants, streams }: WriteMarkers,
    ) -> Vec<Participant> {
        let streams = Some(&streams).filter(|streams| !streams.is_empty());
        let missing = participants.into_iter().map(|participant| async move {
            let written = timeout(TIMEOUT, self.write_marker(participant, marker, streams)).await;
            (!matches!(written, Ok(Ok(())))).then_some(participant)
        });
        join_all(missing).await.into_iter().flatten().collect()
    }

    /// `streams` are those of all participants, if they have come with the marker.
    pub(super) async fn write_marker(
        self,
        participant: Participant,
        marker: Marker,
        streams: Option<&BTreeSet<StreamId>>,
    ) -> Result<(), PublishError> {
        let target = self.target_of(participant).ok_or(PublishError::NotLeader)?;
        let coordinators = &self.node.coordinators;
        let is = |table: InternalStream| target.stream.name.as_str() == table.name && self.node.member.owns(table.name);
        if is(CURSORS) {
            // This keeps out positions that come after their marker. A late marker does no harm to positions.
            let _ =
                target.partition.leading_replica().ok_or(PublishError::NotLeader)?.joins().admit_marker(&marker, false);
            Ok(self.end_positions(&coordinators.cursors, CURSORS, target.id, marker, streams).await?)
        } else if is(GROUPS_OF_KAFKA) {
            Ok(self.end_positions(&coordinators.kafka_groups, GROUPS_OF_KAFKA, target.id, marker, streams).await?)
        } else {
            self.broker.publishing().write_marker(&target, marker).await
        }
    }

    async fn end_positions<M: KeepsPositions>(
        self,
        coordinator: &CoordinatorRuntime<M>,
        table: InternalStream,
        partition: PartitionId,
        marker: Marker,
        streams: Option<&BTreeSet<StreamId>>,
    ) -> Result<(), TransactionError> {
        let outputs = match streams {
            _ if marker.outcome == Outcome::Abort => OutputIds::default(),
            Some(streams) => self.outputs_among(streams.iter().copied()),
            None => self.ask_outputs(marker).await?,
        };
        let is_deleted = |stream| self.node.is_stream_deleted(stream);
        let shard = self.broker.own_streams().kept(coordinator, table, partition).await.map_err(unavailable)?;
        shard.with(|positions| positions.end_transaction(&marker, &outputs, is_deleted)).await.map_err(unavailable)?;
        // Damage may hide a pending position that an absent replica has. It will lead, and needs the marker then.
        let (name, agreed) =
            self.broker.agreed_partition(table.name, partition.to_wire()).ok_or(TransactionError::Unavailable)?;
        let replica = self.node.replicas.streams.replica(name.stream_id, partition);
        let is_whole = replica.is_some_and(|replica| !replica.published_state().has_failed().1);
        (is_whole || agreed.isr.len() == agreed.replicas.len()).then_some(()).ok_or(TransactionError::Unavailable)
    }

    /// The tables of positions take part in a transaction, but they are not its outputs.
    fn outputs_among(self, streams: impl Iterator<Item = StreamId>) -> OutputIds {
        let tables = [CURSORS.name, GROUPS_OF_KAFKA.name].map(|name| self.broker.agreed(name).map(|table| table.id));
        streams.filter(|stream| !tables.contains(&Some(*stream))).collect()
    }

    /// A coordinator of any release lists the participants of a transaction until all have its marker. To assume any
    /// stream instead would leave each job that runs during an upgrade with unknown outputs for good.
    async fn ask_outputs(self, marker: Marker) -> Result<OutputIds, TransactionError> {
        let partition = partition_of_id(marker.producer.id);
        let by_id = ListNames { partition, id: Some(marker.producer.id), ..ListNames::default() };
        let Some(brief) = self.node.ask_coordinator(partition, by_id).await?.pop() else { return Ok(OutputIds::Any) };
        let by_name = ListNames { partition, name: Some(brief.name), ..ListNames::default() };
        let Some(name) = self.node.ask_coordinator(partition, by_name).await?.pop() else { return Ok(OutputIds::Any) };
        if name.writer.id != marker.producer.id || name.serial != marker.serial || !name.phase.is_under_way() {
            return Ok(OutputIds::Any);
        }
        Ok(self.outputs_among(name.participants.iter().map(|participant| participant.stream)))
    }

    pub(super) fn target_of(self, Participant { stream, partition: id }: Participant) -> Option<Target> {
        let stream = self.node.replicas.streams.get_by_id(stream)?;
        Some(Target { partition: Arc::clone(stream.partition(id)?), stream, id })
    }
}
