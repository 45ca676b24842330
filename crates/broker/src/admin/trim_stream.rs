//! Removes the oldest messages of a stream, or all of them, from any server.

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{Command, PartitionName, Rejection, TrimPartition};

use super::trim_partition::is_trimmed_only_by_link;
use crate::broker::AdminCalls;
use crate::errors::{SeekError, TrimStreamError};
use crate::read::{PartitionMove, ReaderKind, Seek, SeekMode, chosen_partitions};
use crate::requests::TrimStream;

/// How many partitions wait for the metadata at once.
const TRIMS_AT_ONCE: usize = 32;

impl AdminCalls<'_> {
    /// Moves the start of each partition to a position, after it has checked all of them. The ends that the leaders
    /// have named only grow, so no leader needs to check again.
    ///
    /// # Errors
    /// See [`TrimStreamError`].
    #[boxed]
    pub async fn trim_stream(self, request: Authorized<TrimStream>) -> Result<Vec<PartitionMove>, TrimStreamError> {
        let TrimStream { name, partition, before } = request.into_request();
        if self.broker.is_servers_stream(&name) {
            return Err(TrimStreamError::Reserved);
        }
        let stream = self.broker.reading().stream_named(&name).await?;
        if is_trimmed_only_by_link(&stream) {
            return Err(TrimStreamError::Mirror);
        }
        let partitions = chosen_partitions(&stream, partition)?.into_iter().map(|id| (id, None)).collect();
        let seek = Seek { reader: ReaderKind::LogStart, to: before, mode: SeekMode::Apply };
        let mut moves = self.broker.reading().plan_moves(&stream, &partitions, seek).await?;
        let mut trims = Vec::new();
        for planned in &mut moves {
            planned.from = Some(planned.log.start);
            if planned.log.splits_transaction_at(planned.to) {
                return Err(TrimStreamError::NotDecided { partition: planned.partition });
            }
            if planned.to > planned.log.start {
                let partition =
                    PartitionName { stream: stream.name.clone(), stream_id: stream.id, partition: planned.partition };
                trims.push(self.broker.reach(Command::TrimPartition(TrimPartition::new(partition, planned.to))));
            }
        }
        let trimmed: Result<(), _> = stream::iter(trims).buffer_unordered(TRIMS_AT_ONCE).try_collect().await;
        let deleted = |rejection: &Rejection| {
            matches!(rejection, Rejection::StreamNotFound).then(|| SeekError::NoStream(name.clone()).into())
        };
        trimmed.map_err(|error| error.translate(TrimStreamError::Metadata, deleted))?;
        Ok(moves)
    }
}
