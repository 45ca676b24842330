//! An open log with everything that exists only while it is open, and what a shortage of space or files means for
//! publishers.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::{AppendError, CommitLog, Damage, PendingSync, Shortage, SyncPolicy};
use liftbridge_subject_index::OffsetSet;
use liftbridge_types::{BrokerId, LeaderEpoch, Offset};

use crate::context::PartitionContext;
use crate::errors::PublishError;
use crate::read::TailShare;
use crate::state::failure::LogFailed;
use crate::state::index_file::IndexFile;
use crate::state::log_producers::LogProducers;
use crate::write::{BatchSpans, BatchWait, CommitTimes, PendingReplies, WaitingForRoom};

/// A sync that runs outside of the turns.
#[derive(Debug)]
pub(crate) struct SyncUnderWay {
    pub(crate) sync: Arc<PendingSync>,
    /// In the clock's elapsed time.
    pub(crate) asked_at: Duration,
}

/// An open log and the state that belongs to it, whatever role this broker has.
#[derive(Debug)]
pub(crate) struct OpenLog {
    /// The partition that the log belongs to.
    pub(crate) context: Arc<PartitionContext>,
    pub(crate) log: CommitLog,
    pub(crate) producers: LogProducers,
    pub(crate) index_file: IndexFile,
    /// The messages that the running pass of compaction erases.
    pub(crate) erasing: OffsetSet,
    /// The followers that have reported an empty log, each with its end.
    pub(crate) empty_followers: Vec<(BrokerId, Offset)>,
    pub(crate) pending: PendingReplies,
    pub(crate) waiting_for_room: WaitingForRoom,
    /// Which publishers the next turn waits for.
    pub(crate) batch_wait: BatchWait,
    /// When each uncommitted batch was appended.
    pub(crate) commit_times: CommitTimes,
    pub(crate) spans: BatchSpans,
    /// The sync that runs outside of the turns, until its outcome is there.
    pub(crate) sync_under_way: Option<SyncUnderWay>,
    /// Whether records came during the last sync, and the next one is yet to begin. If a checkpoint syncs them
    /// meanwhile, the role must still be told.
    pub(crate) is_sync_deferred: bool,
    /// Whether the journal's files may have messages of this log, as entries or as old bytes.
    pub(crate) has_journaled: bool,
    /// How long the last sync took.
    pub(crate) sync_time: Duration,
    /// Offsets that were durable and cannot be read any more. A follower fetches them from its leader.
    pub(crate) damaged: Damage,
    /// Why the leader has resigned and must not use the log any more. The partition goes offline at the end of the
    /// cycle, or else of the event.
    pub(crate) failure: Option<LogFailed>,
    /// This log's share of the memory for the tails of all logs.
    pub(crate) tail: TailShare,
    /// How many batches of the leader's last messages claimed that earlier records are durable while they were not
    /// yet durable here.
    pub(crate) claims_settled: u32,
    /// Whether the files are as a clean stop leaves them.
    pub(crate) parked: bool,
    /// What the last append ran out of, unless there has been room since.
    pub(crate) shortage: Option<Shortage>,
    /// When this broker last asked for another leader, because it lacks room or has damaged records; in the clock's
    /// elapsed time.
    pub(crate) leader_move_asked_at: Option<Duration>,
}

impl OpenLog {
    /// Creates the state for a log that was just opened.
    pub(crate) fn new(
        context: Arc<PartitionContext>,
        log: CommitLog,
        producers: LogProducers,
        damaged: Damage,
    ) -> Self {
        let tail = context.server.tails.share();
        Self {
            context,
            log,
            producers,
            index_file: IndexFile::default(),
            erasing: OffsetSet::default(),
            empty_followers: Vec::new(),
            pending: PendingReplies::default(),
            waiting_for_room: WaitingForRoom::default(),
            batch_wait: BatchWait::default(),
            commit_times: CommitTimes::default(),
            spans: BatchSpans::default(),
            sync_under_way: None,
            is_sync_deferred: false,
            has_journaled: false,
            sync_time: Duration::ZERO,
            damaged,
            failure: None,
            tail,
            claims_settled: 0,
            parked: true,
            shortage: None,
            leader_move_asked_at: None,
        }
    }

    /// Forces the log to the medium and measures how long that takes.
    pub(crate) fn sync(&mut self) -> Result<Offset, AppendError> {
        let server = &self.context.server;
        let before = server.clock.elapsed();
        let synced = self.log.sync();
        self.note_sync_time(server.clock.elapsed().saturating_sub(before));
        synced
    }

    /// Syncs the records that were confirmed without a sync, after a failure. If that is not possible, they may be
    /// lost, and the log is in doubt.
    pub(crate) fn sync_or_doubt(&mut self) {
        if self.log.durable_end() < stable_end(&self.log) && self.log.sync().is_err() {
            self.context.doubt_log();
        }
    }

    /// Notes how long a sync took.
    pub(crate) fn note_sync_time(&mut self, took: Duration) {
        self.sync_time = took;
        self.context.server.metrics.log_sync_seconds.record(took.as_secs_f64());
        self.context.server.metrics.stages.sync.record(took);
    }

    /// Whether records were written that the sync policy does not count as durable yet.
    pub(crate) fn awaits_sync(&self) -> bool {
        stable_end(&self.log) < self.log.log_end()
    }

    /// Whether records were written that are not on the medium yet.
    pub(crate) fn has_unsynced(&self) -> bool {
        self.log.durable_end() < self.log.log_end()
    }

    /// Shows which offsets cannot be read, and notes them in the log for the next start.
    pub(crate) fn show_damage(&mut self) {
        self.context.published_state.show_damage(&self.damaged);
        self.context.warn_unless_noted(self.log.note_damage(&self.damaged));
    }

    /// Call this before a batch with a stamp or a message id is appended.
    pub(crate) fn prepare_remembered(&mut self) -> Result<(), AppendError> {
        self.producers.prepare_append(&mut self.log, &mut self.damaged)
    }

    /// Call this after the log was cut or emptied.
    pub(crate) fn follow_log_end(&mut self) -> Result<(), AppendError> {
        self.forget_indexed_from(self.log.log_end());
        self.producers.follow_log_end(&mut self.log, &mut self.damaged)
    }

    /// See [`CommitLog::give_up_end`]. The producers of the lost records are forgotten.
    pub(crate) fn give_up_end(&mut self, lost: Range<Offset>, epoch: LeaderEpoch) -> Result<(), AppendError> {
        let start = lost.start;
        // First the producers, or a crash in between would let lost messages pass for stored when they are sent again.
        self.producers.forget_from(start, &mut self.log, &mut self.damaged)?;
        self.log.give_up_end(lost, epoch)?;
        self.forget_indexed_from(start);
        self.damaged.truncate(start);
        Ok(())
    }

    /// See [`CommitLog::give_up`]. The ids of the lost records are forgotten first, as in [`Self::give_up_end`].
    pub(crate) fn give_up(&mut self, lost: &Damage) -> Result<(), AppendError> {
        self.forget_lost_ids(lost)?;
        lost.ranges().iter().try_for_each(|offsets| self.log.give_up(offsets.clone()))?;
        self.damaged = self.damaged.without(lost);
        Ok(())
    }

    /// The log no longer has the messages from this offset on, and will use their offsets again.
    fn forget_indexed_from(&mut self, end: Offset) {
        if let Some(indexing) = self.context.indexing.get() {
            indexing.forget_from(end, &self.context.published_state);
            self.context.published_state.limit_visible_start(end);
            self.index_file.forget_from(&self.context, end);
        }
    }

    /// Call this before messages are given up. Then they are not counted, and can be published again with their ids.
    pub(crate) fn forget_lost_ids(&mut self, lost: &Damage) -> Result<(), AppendError> {
        if let Some((indexing, first)) = self.context.indexing.get().zip(lost.first()) {
            indexing.forget_from(first.start, &self.context.published_state);
            self.index_file.remove(&self.context);
        }
        self.producers.forget_lost_ids(lost, &mut self.log, &mut self.damaged)
    }

    /// Stores the producers and message ids before `committed`, so that they outlast their batches.
    pub(crate) fn save_producers(&mut self, committed: Offset) -> Result<(), AppendError> {
        self.producers.save(&mut self.log, &mut self.damaged, committed)
    }

    /// Stores the subject index of a JetStream stream, if reading the log instead would take long.
    pub(crate) fn maybe_save_index(&mut self, committed: Offset) -> Result<(), AppendError> {
        if self.index_file.is_due(&self.context) {
            self.log.checkpoint(committed)?;
            self.index_file.write(&self.context, &self.log);
        }
        Ok(())
    }

    /// Stores the subject index of a log that has had no append since it was parked.
    pub(crate) fn rest_index(&mut self) {
        self.index_file.rest(&self.context, &self.log);
    }

    /// Stores what is derived from a parked log, and frees the memory of producers and message ids.
    pub(crate) fn rest(&mut self, committed: Offset) -> Result<(), AppendError> {
        self.rest_index();
        self.producers.rest(&mut self.log, &mut self.damaged, committed)
    }

    /// Removes the files that the log has released.
    pub(crate) fn remove_released(&mut self) {
        let route = &self.context.route;
        if let Err(error) = self.log.remove_released() {
            tracing::warn!(stream = %route.stream, partition = %route.partition, %error,
                "could not remove old segments: trying again at the next cleaning");
        }
    }

    /// An append succeeded.
    pub(crate) fn on_appended(&mut self) {
        self.parked = false;
        self.on_room();
    }

    /// As far as this broker knows, there is room to append again.
    pub(crate) fn on_room(&mut self) {
        let route = &self.context.route;
        if self.shortage.take().is_some() {
            tracing::info!(stream = %route.stream, partition = %route.partition,
                "there is room again: publishing goes on");
        }
    }

    /// The next append is expected to run out of this.
    pub(crate) fn expect_shortage(&mut self, shortage: Shortage) {
        self.shortage.get_or_insert(shortage);
        self.context.server.settler.erase_at_once();
    }

    /// What appends run out of now, as far as this broker knows.
    pub(crate) fn shortage(&self) -> Option<Shortage> {
        self.shortage
    }

    /// An append ran out of something.
    pub(crate) fn on_shortage(&mut self, shortage: Shortage) {
        if self.shortage.replace(shortage) == Some(shortage) {
            return;
        }
        // The journal holds both space and open files.
        self.context.server.settler.erase_at_once();
        let (reason, route) = (refusal_for(shortage), &self.context.route);
        tracing::error!(stream = %route.stream, partition = %route.partition, %reason,
            "publishes are refused until then");
    }
}

impl Drop for OpenLog {
    fn drop(&mut self) {
        // The log is deleted, or can be from now on without being opened again.
        if self.has_journaled {
            self.context.server.settler.erase_soon();
        }
    }
}

/// The error that publishers get for a shortage.
pub(crate) fn refusal_for(shortage: Shortage) -> PublishError {
    match shortage {
        Shortage::Space => PublishError::DiskFull,
        Shortage::Files => PublishError::FilesExhausted,
    }
}

/// The end of the records that count as being on stable storage, under the stream's sync policy.
pub(crate) fn stable_end(log: &CommitLog) -> Offset {
    match log.sync_policy() {
        SyncPolicy::Commit => log.durable_end(),
        SyncPolicy::Interval(_) | SyncPolicy::Never => log.log_end(),
    }
}
