//! Turns a position that an operator names into an offset in each partition. Moves of groups and queues, the start of
//! a new queue and the trimming of a stream all come here, so a word means the same for each of them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use liftbridge_auth::Authorized;
use liftbridge_metadata_raft::{REPAIRS_LEVEL, Stream};
use liftbridge_partition::{Isolation, StartPosition};
use liftbridge_types::{LogPosition, NAME_BYTES_MAX, Offset, PartitionId, StreamId, StreamName};
use tokio::time::{Instant, sleep};

use crate::broker::ReadCalls;
use crate::errors::SeekError;
use crate::reports::CommittedOffsets;
use crate::requests::{Fetch, FetchGoal, Fetched};

/// In how many partitions a position is looked up at once.
const LOOKUPS_AT_ONCE: usize = 32;
/// How long the leaders of a stream may take to know its ends. New leaders need a moment.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Whether a move is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SeekMode {
    /// It is made.
    Apply,
    /// It is only planned. Nothing changes, and no paused partition is resumed.
    DryRun,
}

/// What is moved. They differ in what they make of the markers and aborted messages at the end of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ReaderKind {
    /// A consumer group. It stops after the newest message that is not aborted, as its own commits do.
    Group,
    /// A queue. It passes the markers too.
    Queue(Isolation),
    /// The start of the log, which a truncation moves. It passes aborted messages, because some readers get them.
    LogStart,
}

impl ReaderKind {
    fn passes_aborted(self) -> bool {
        matches!(self, Self::Queue(Isolation::ReadUncommitted) | Self::LogStart)
    }

    /// Where a move leads for which `position` has named the offset `wanted`. `log` has the ends for this reader.
    fn target(self, position: LogPosition, wanted: Offset, log: &CommittedOffsets, from: Option<Offset>) -> Offset {
        let target = match (self, position) {
            (Self::Group, LogPosition::End | LogPosition::Time(_)) => wanted.min(end_for(log, from)),
            // The last marker stays, so that a Kafka group that has read everything stays inside of the log.
            (Self::LogStart, LogPosition::End) => wanted.min(log.message_end),
            _ => wanted,
        };
        // From before the start, Kafka's consumers go where `auto.offset.reset` says. By default that is the end.
        target.max(log.start)
    }
}

/// A move, in each partition that it is planned for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Seek {
    pub(crate) reader: ReaderKind,
    pub(crate) to: LogPosition,
    pub(crate) mode: SeekMode,
}

impl Seek {
    fn may_look_up(self, stream: &Stream, partition: PartitionId) -> bool {
        self.mode == SeekMode::Apply || !lookup_resumes(stream, partition)
    }
}

/// The position of a reader in each of the partitions that it is moved in. `None` = it has none there.
pub(crate) type CurrentPositions = BTreeMap<PartitionId, Option<Offset>>;

/// The move of a reader in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionMove {
    /// The stream.
    pub stream: StreamName,
    /// Its id. The offsets mean nothing in a later stream with the same name.
    pub stream_id: StreamId,
    /// The partition.
    pub partition: PartitionId,
    /// The next message before the move. `None` = the reader has no position, and all messages wait for it.
    pub from: Option<Offset>,
    /// The next message after the move.
    pub to: Offset,
    /// How many messages a move forward passes.
    pub skipped: u64,
    /// How many messages a move backward passes.
    pub repeated: u64,
    /// The ends of the partition when the move was planned.
    pub(crate) log: CommittedOffsets,
}

/// All partitions of a stream, or the one that a request names.
pub(crate) fn chosen_partitions(stream: &Stream, only: Option<u32>) -> Result<Vec<PartitionId>, SeekError> {
    let all = stream.numbered_partitions().map(|(id, _)| id);
    let chosen: Vec<_> = all.filter(|id| only.is_none_or(|number| number == id.get())).collect();
    match only {
        Some(partition) if chosen.is_empty() => {
            Err(SeekError::NoPartition { stream: stream.name.clone(), partition, count: stream.partitions.len() })
        }
        _ => Ok(chosen),
    }
}

/// Where a move to the end leads. It never goes back: the reader may have passed the markers and aborted messages after
/// the newest message. A position beyond the log is from before a loss of messages, and does not count.
fn end_for(log: &CommittedOffsets, current: Option<Offset>) -> Offset {
    current.filter(|current| !log.ends_before(*current)).unwrap_or_default().max(log.message_end)
}

/// A lookup resumes its partition. If the stream was paused with `resume_all`, it resumes the other ones too.
fn lookup_resumes(stream: &Stream, partition: PartitionId) -> bool {
    if stream.resume_all {
        return stream.partitions.iter().any(|other| other.paused);
    }
    stream.partition(partition).is_some_and(|own| own.paused)
}

impl ReadCalls<'_> {
    /// The stream with this name. Waits a moment for one that was just created at another server.
    pub(crate) async fn stream_named(self, name: &str) -> Result<Arc<Stream>, SeekError> {
        self.node.replicas.hear_of_stream(name).await;
        self.broker.agreed(name).ok_or_else(|| SeekError::NoStream(name.chars().take(NAME_BYTES_MAX).collect()))
    }

    /// The ends of those partitions whose leaders answer in time. It resumes no partition.
    pub(crate) async fn committed_offsets(
        self,
        stream: StreamId,
        partitions: &[PartitionId],
    ) -> BTreeMap<PartitionId, CommittedOffsets> {
        let deadline = self.broker.end_of(LEADER_TIMEOUT);
        let mut logs = BTreeMap::new();
        loop {
            let unknown = partitions.iter().filter(|id| !logs.contains_key(*id)).map(|id| (stream, *id)).collect();
            let answers = self.node.ask_committed(unknown).await;
            logs.extend(answers.into_iter().map(|((_, partition), log)| (partition, log)));
            if logs.len() >= partitions.len() || Instant::now() >= deadline {
                return logs;
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Plans the move of a reader in some partitions of a stream. It fails as a whole, so that a caller changes all
    /// partitions or none.
    pub(crate) async fn plan_moves(
        self,
        stream: &Stream,
        current: &CurrentPositions,
        seek: Seek,
    ) -> Result<Vec<PartitionMove>, SeekError> {
        let partitions: Vec<PartitionId> = current.keys().copied().collect();

        let logs = self.committed_offsets(stream.id, &partitions).await;
        let mut moves = Vec::with_capacity(partitions.len());
        for (&partition, &from) in current {
            let log =
                logs.get(&partition).ok_or_else(|| SeekError::NoLeader { stream: stream.name.clone(), partition })?;
            moves.push(self.plan_move(stream, partition, *log, from, seek));
        }
        stream::iter(moves).buffered(LOOKUPS_AT_ONCE).try_collect().await
    }

    async fn plan_move(
        self,
        stream: &Stream,
        partition: PartitionId,
        mut log: CommittedOffsets,
        from: Option<Offset>,
        seek: Seek,
    ) -> Result<PartitionMove, SeekError> {
        let would_resume = lookup_resumes(stream, partition);
        let may_look_up = seek.may_look_up(stream, partition);
        let may_be_from_older_leader =
            log.high_watermark == log.visible_end && self.broker.check_level(REPAIRS_LEVEL).is_err();
        if may_be_from_older_leader && !would_resume {
            self.complete_ends(stream, partition, &mut log).await?;
        }

        let last = log.message_end.previous().unwrap_or_default();
        let wanted = match seek.to {
            LogPosition::Earliest => log.start,
            // The last offsets may have no message, as after a takeover. Only the leader's files can tell.
            LogPosition::Latest if may_look_up => {
                let has_open_transaction = log.decided_end < log.high_watermark;
                let isolation =
                    if has_open_transaction { Isolation::ReadUncommitted } else { Isolation::ReadCommitted };
                self.look_up(stream, partition, StartPosition::Latest, isolation).await?.start.min(last)
            }
            LogPosition::Latest => last,
            LogPosition::End => log.high_watermark,
            LogPosition::Offset(offset) if offset > log.high_watermark => {
                let end = log.high_watermark;
                return Err(SeekError::BeyondEnd { stream: stream.name.clone(), partition, offset, end });
            }
            LogPosition::Offset(offset) => offset,
            LogPosition::Time(_) if !may_look_up => return Err(SeekError::Paused(stream.name.clone())),
            // The time may lie in or behind an open transaction.
            LogPosition::Time(time) => {
                self.look_up(stream, partition, StartPosition::Timestamp(time), Isolation::ReadUncommitted).await?.start
            }
            other => return Err(SeekError::Invalid(format!("nothing can be moved to `{other}`"))),
        };
        let passes_newest = wanted.max(from.unwrap_or_default()) > log.message_end;
        let ends = if passes_newest && seek.reader.passes_aborted() {
            self.ends_with_aborted(stream, partition, log, seek).await
        } else {
            log
        };
        let to = seek.reader.target(seek.to, wanted, &ends, from);
        // A reader that is beyond the end has passed every message.
        let lag_at = |position| self.node.lag(stream.name.as_str(), partition, &ends, position).unwrap_or(0);
        let lag_before = lag_at(from);
        let lag_after = lag_at(Some(to));
        Ok(PartitionMove {
            stream: stream.name.clone(),
            stream_id: stream.id,
            partition,
            from,
            to,
            skipped: lag_before.saturating_sub(lag_after),
            repeated: lag_after.saturating_sub(lag_before),
            log,
        })
    }

    /// A leader of an older release names only the end of what a reader of committed messages gets. An open transaction
    /// would go unnoticed, and the offsets from there on would seem to be beyond the end.
    async fn complete_ends(
        self,
        stream: &Stream,
        partition: PartitionId,
        log: &mut CommittedOffsets,
    ) -> Result<(), SeekError> {
        let end_under = |isolation| self.look_up(stream, partition, StartPosition::NewOnly, isolation);
        // In this order, a message that arrives in between does not look like an open transaction.
        log.high_watermark = end_under(Isolation::ReadUncommitted).await?.high_watermark;
        log.decided_end = end_under(Isolation::ReadCommitted).await?.high_watermark.min(log.high_watermark);
        if log.decided_end < log.high_watermark {
            log.message_end = log.high_watermark;
        }
        Ok(())
    }

    /// The ends of a log for a reader that passes aborted messages too. No index has the newest of them, so the leader
    /// reads it. If it cannot, or a newer message has arrived, each offset before the last marker may have one.
    pub(crate) async fn ends_with_aborted(
        self,
        stream: &Stream,
        partition: PartitionId,
        log: CommittedOffsets,
        seek: Seek,
    ) -> CommittedOffsets {
        let mut message_end = log.aborted_end_max();
        if seek.may_look_up(stream, partition) {
            let newest = Fetch {
                stream: stream.name.clone(),
                stream_id: stream.id,
                partition,
                start: StartPosition::Latest,
                isolation: Isolation::ReadUncommitted,
                goal: FetchGoal::Few(1),
            };
            if let Ok(found) = self.fetch(Authorized::internal(newest)).await
                && found.start < log.high_watermark
            {
                let end = found.records.first().map_or(Offset::ZERO, |record| record.offset.next());
                message_end = end.max(log.message_end).min(log.high_watermark);
            }
        }
        CommittedOffsets { message_end, visible_end: log.decided_end, ..log }
    }

    /// Asks the leader where a read would begin, and how far it could go.
    async fn look_up(
        self,
        stream: &Stream,
        partition: PartitionId,
        start: StartPosition,
        isolation: Isolation,
    ) -> Result<Fetched, SeekError> {
        let goal = FetchGoal::Position;
        let fetch = Fetch { stream: stream.name.clone(), stream_id: stream.id, partition, start, isolation, goal };
        let found = self.fetch(Authorized::internal(fetch)).await;
        found.map_err(|error| SeekError::Lookup { partition, reason: error.to_string() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_move_to_the_end_goes_back_only_from_beyond_the_log() {
        let log =
            CommittedOffsets { message_end: Offset::new(5), high_watermark: Offset::new(7), ..Default::default() };
        let ends = [None, Some(3), Some(7), Some(8)].map(|current| end_for(&log, current.map(Offset::new)).get());
        assert_eq!(ends, [5, 5, 7, 5]);
    }

    #[test]
    fn emptying_spares_the_last_marker_even_if_the_newest_message_cannot_be_read() {
        let starts = [5, 6, 9].map(|end| {
            let high_watermark = Offset::new(end);
            let log = CommittedOffsets { message_end: Offset::new(5), high_watermark, ..Default::default() };
            let ends = CommittedOffsets { message_end: log.aborted_end_max(), ..log };
            ReaderKind::LogStart.target(LogPosition::End, high_watermark, &ends, None).get()
        });
        assert_eq!(starts, [5, 5, 8]);
    }
}
