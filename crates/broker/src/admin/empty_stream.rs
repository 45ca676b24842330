//! Removes all messages of a stream, from any server.

use std::collections::BTreeMap;
use std::ops::Range;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use liftbridge_auth::Authorized;
use liftbridge_metadata_raft::{Command, PartitionName, Rejection, Stream, TrimPartition};
use liftbridge_types::{Offset, PartitionId};

use crate::broker::AdminCalls;
use crate::errors::EmptyError;
use crate::requests::EmptyStream;

/// How many partitions wait for the metadata at once.
const TRIMS_AT_ONCE: usize = 32;

impl AdminCalls<'_> {
    /// The offsets that readers can get in each partition whose leader answers. It resumes no partition.
    pub async fn readable_offsets(
        self,
        _request: &Authorized<()>,
        stream: &Stream,
    ) -> BTreeMap<PartitionId, Range<Offset>> {
        let ranges = self.node.ask_committed(stream.numbered_partitions().map(|(id, _)| (stream.id, id)).collect());
        ranges.await.into_iter().map(|((_, partition), offsets)| (partition, offsets)).collect()
    }

    /// Removes the messages that readers can get now, and returns the number of their offsets. Those offsets are
    /// committed, and no open transaction is among them. So only their ends must come from the leaders.
    ///
    /// # Errors
    /// See [`EmptyError`].
    pub async fn empty_stream(self, request: Authorized<EmptyStream>) -> Result<u64, EmptyError> {
        let EmptyStream { name } = request.into_request();
        if self.broker.is_servers_stream(&name) {
            return Err(EmptyError::Reserved);
        }
        let agreed = self.broker.kafka().awaited_stream(&name).await.ok_or(EmptyError::NotFound)?;
        let mut ranges = self.readable_offsets(&Authorized::internal(()), &agreed).await;
        if let Some((partition, _)) = agreed.numbered_partitions().find(|(id, _)| !ranges.contains_key(id)) {
            return Err(EmptyError::NoLeader { partition });
        }
        ranges.retain(|_, offsets| !offsets.is_empty());
        let counts = ranges.iter().map(|(partition, offsets)| self.node.count_of(&name, *partition, offsets));
        let count = counts.fold(0, u64::saturating_add);
        let trim = |(partition, offsets): (PartitionId, Range<Offset>)| {
            let partition = PartitionName { stream: agreed.name.clone(), stream_id: agreed.id, partition };
            self.broker.reach(Command::TrimPartition(TrimPartition { partition, start: offsets.end }))
        };
        let trims = stream::iter(Vec::from_iter(ranges.into_iter().map(trim))).buffer_unordered(TRIMS_AT_ONCE);
        let known = |rejection: &_| matches!(rejection, Rejection::StreamNotFound).then_some(EmptyError::NotFound);
        trims.try_collect().await.map(|()| count).map_err(|error| error.translate(EmptyError::Metadata, known))
    }
}
