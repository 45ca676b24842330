//! An operator's calls that name positions in a stream. The server finds the offsets, as it does for HTTP.

use std::collections::BTreeMap;

use liftbridge_proto::v1;
use liftbridge_types::{LogPosition, Offset, PartitionId};

use crate::client::Client;
use crate::cluster::OperationsClient;
use crate::error::CallError;

/// Where a group moves to.
#[derive(Clone, Debug)]
#[must_use]
pub struct GroupSeek(v1::SeekGroupRequest);

impl GroupSeek {
    /// To a position in all partitions of these streams.
    pub fn new(streams: impl IntoIterator<Item = impl Into<String>>, to: LogPosition) -> Self {
        let streams = streams.into_iter().map(Into::into).collect();
        Self(v1::SeekGroupRequest { streams, to: to.to_string(), ..Default::default() })
    }

    /// Only in this partition of each stream.
    pub fn partition(self, partition: PartitionId) -> Self {
        Self(v1::SeekGroupRequest { partition: Some(partition.get()), ..self.0 })
    }

    /// For a group of Kafka's clients.
    pub fn kafka(self) -> Self {
        Self(v1::SeekGroupRequest { kafka: true, ..self.0 })
    }

    /// Only plans the move.
    pub fn dry_run(self) -> Self {
        Self(v1::SeekGroupRequest { dry_run: true, ..self.0 })
    }
}

/// The position of a group in a partition, or the start of the partition, before and after a change.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionMove {
    /// The stream.
    pub stream: String,
    /// The partition.
    pub partition: PartitionId,
    /// The offset before. `None` if the group had no position.
    pub from: Option<Offset>,
    /// The offset afterwards.
    pub to: Offset,
    /// How many messages a move forward passes.
    pub skipped: u64,
    /// How many messages a move backward passes.
    pub repeated: u64,
}

/// How far a reader is behind in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartitionLag {
    /// The offset after the newest message.
    pub end: Offset,
    /// The messages that wait. `None` if the position is beyond the end of the partition.
    pub messages: Option<u64>,
}

impl Client {
    /// Moves a group without members. A group that does not exist is created.
    ///
    /// # Errors
    /// When the group has members, or an offset is beyond the end of a partition. A cluster below feature level 16
    /// answers with [`Code::Unimplemented`](crate::Code::Unimplemented).
    pub async fn seek_group(&self, group: &str, GroupSeek(seek): GroupSeek) -> Result<Vec<PartitionMove>, CallError> {
        let request = v1::SeekGroupRequest { group: group.to_owned(), ..seek };
        let call = |mut it: OperationsClient, request| async move { it.seek_group(request).await };
        self.router().call_any(request, call).await.map(|(answer, _)| moves_of(answer))
    }

    /// The lag of a reader whose next messages are at these offsets. In a partition without a position, all messages
    /// wait. A partition whose leader does not answer is left out.
    ///
    /// # Errors
    /// When there is no such stream. A cluster below feature level 16 answers with
    /// [`Code::Unimplemented`](crate::Code::Unimplemented).
    pub async fn measure_lag(
        &self,
        stream: &str,
        positions: &BTreeMap<PartitionId, Offset>,
    ) -> Result<BTreeMap<PartitionId, PartitionLag>, CallError> {
        let positions = positions.iter().map(|(partition, offset)| (partition.get(), offset.get())).collect();
        let request = v1::MeasureLagRequest { stream: stream.to_owned(), positions };
        let call = |mut it: OperationsClient, request| async move { it.measure_lag(request).await };
        let (answer, _) = self.router().call_any(request, call).await?;
        let lag = |v1::PartitionLag { partition, end, messages }| {
            Some((PartitionId::new(partition)?, PartitionLag { end: Offset::new(end), messages }))
        };
        Ok(answer.lags.into_iter().filter_map(lag).collect())
    }

    /// Removes all messages before a position for good, in one partition or in all. [`LogPosition::End`] empties them.
    /// The end is that of some moment during the call, so messages that are published meanwhile may go too.
    ///
    /// # Errors
    /// When there is no such partition, one has no leader, or a transaction is open before the position.
    pub async fn trim_stream(
        &self,
        stream: &str,
        partition: Option<PartitionId>,
        before: LogPosition,
    ) -> Result<Vec<PartitionMove>, CallError> {
        let partition = partition.map(PartitionId::get);
        let request = v1::TrimStreamRequest { stream: stream.to_owned(), partition, before: before.to_string() };
        let call = |mut it: OperationsClient, request| async move { it.trim_stream(request).await };
        self.router().call_any(request, call).await.map(|(answer, _)| moves_of(answer))
    }
}

fn moves_of(answer: v1::PartitionMoves) -> Vec<PartitionMove> {
    let read = |v1::PartitionMove { stream, partition, from, to, skipped, repeated }| {
        let partition = PartitionId::new(partition)?;
        Some(PartitionMove { stream, partition, from: from.map(Offset::new), to: Offset::new(to), skipped, repeated })
    };
    answer.moves.into_iter().filter_map(read).collect()
}
