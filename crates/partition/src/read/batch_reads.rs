//! Reads for clients that keep no subscription, and name an offset with every request.

use std::ops::Range;
use std::sync::Arc;

use liftbridge_auth::Owner;
use liftbridge_commitlog::{Batch, ClientTimes, LogView, ReadError, TimeGoal, TimeSearch, TimedOffset};
use liftbridge_types::{LeaderEpoch, Offset};
use parking_lot::Mutex;

use crate::archive_reads::ReadClient;
use crate::errors::SubscribeError;
use crate::partition::Partition;
use crate::read::delivery::{Hidden, READ_BYTES_MODEST, tombstones_from};
use crate::read::read_budget::ReadShare;
use crate::state::StateSnapshot;
use crate::turn::PeerEvent;

/// How often a search by time begins anew because the border between the tiers has moved.
const SEARCHES_MAX: usize = 8;

/// Committed batches. They count against the server's memory for reads until this is dropped.
#[derive(Debug, Default)]
pub struct ReadBatches {
    /// Whole batches as they are stored, without expired records. The first may begin before the requested offset.
    pub batches: Vec<Batch>,
    /// Whether there are none because they are on their way from the archive. See [`Partition::wait_for_block`].
    pub is_on_its_way: bool,
    share: Option<ReadShare>,
}

impl ReadBatches {
    /// Whether the memory for reads had room for them. If not, the caller should read no more for the same answer.
    pub fn had_room(&self) -> bool {
        self.share.is_some()
    }
}

/// Why a read has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadFailure {
    /// The log is not open here.
    #[error(transparent)]
    Closed(#[from] SubscribeError),
    /// The batches are damaged here, and another replica is about to lead.
    #[error("the stored messages are being repaired")]
    Healing,
    /// The batches are damaged, and no replica has them.
    #[error("offsets {0:?} are damaged on disk")]
    Damaged(Range<Offset>),
    /// The storage has failed.
    #[error("{0}")]
    Storage(String),
}

/// The notes for lookups by time, with the log and the leadership that they are about.
pub(crate) type TimeNotes = Option<((u64, u64), Arc<Mutex<ClientTimes>>)>;

impl Partition {
    /// Committed batches from the one that has `start` on: at least one if there is any, and up to about `bytes_max`
    /// bytes. Waits neither for new ones nor for the archive. The caller reports how far it got with
    /// [`Self::pass_blocks`].
    pub async fn read_batches(
        self: &Arc<Self>,
        start: Offset,
        bytes_max: usize,
        client: ReadClient,
        owner: Option<&Owner>,
    ) -> Result<ReadBatches, ReadFailure> {
        let (seen, view) = self.readable()?;
        let tombstones_from = tombstones_from(self.published_state(), &view);
        let (mut end, server) = (seen.high_watermark, &self.context.server);
        let (batches, share) = if let Some(batches) = view.read_tail(start, end, bytes_max) {
            let share = server.read_budget.share(owner, batches.iter().map(|batch| batch.bytes().len()).sum());
            let count = if share.is_some() { batches.len() } else { 1 };
            (batches.into_iter().take(count).collect(), share)
        } else {
            let share = server.read_budget.share(owner, bytes_max);
            let bytes = if share.is_some() { bytes_max } else { READ_BYTES_MODEST };
            let Some(batches) = self.read_either_tier(&view, start, &mut end, bytes, client).await? else {
                return Ok(ReadBatches { is_on_its_way: true, ..ReadBatches::default() });
            };
            (batches, share)
        };
        let hidden = Hidden::now(&self.context, &view, tombstones_from);
        let visible =
            |batch: Batch| batch.part(&(Offset::ZERO..end))?.map(|part| hidden.taken_out_of(part)).transpose();
        let batches: Result<Vec<_>, _> = batches.into_iter().map(visible).filter_map(Result::transpose).collect();
        Ok(ReadBatches {
            batches: batches.map_err(|error| ReadFailure::Storage(error.to_string()))?,
            is_on_its_way: false,
            share,
        })
    }

    /// Reads the files, or else the archive. Lowers `end` to the end of an archived block. `None` = it is on its way.
    async fn read_either_tier(
        self: &Arc<Self>,
        view: &LogView,
        start: Offset,
        end: &mut Offset,
        bytes_max: usize,
        client: ReadClient,
    ) -> Result<Option<Vec<Batch>>, ReadFailure> {
        let local = match start < view.log_start() && self.archive_with(view, start).is_some() {
            true => Ok(Vec::new()),
            false => self.read_stored(view, start..*end, bytes_max).await,
        };
        // The files may have been removed during the read, and then the reader has skipped their records.
        let is_missing =
            start < view.log_start() || matches!(local, Err(ReadFailure::Damaged(_) | ReadFailure::Healing));
        if !is_missing || self.archive_with(view, start).is_none() {
            return local.map(Some);
        }
        let Some(block) = self.block_at_hand(view, start, client) else { return Ok(None) };
        *end = block.offsets.end.min(*end);
        block.take(start, false, bytes_max).map(Some).map_err(ReadFailure::Damaged)
    }

    /// Batches from the local files as they are stored, with their expired records. See `ForwardReader::read`.
    pub async fn read_stored(
        self: &Arc<Self>,
        view: &LogView,
        offsets: Range<Offset>,
        bytes_max: usize,
    ) -> Result<Vec<Batch>, ReadFailure> {
        self.read_files(view, move |view| view.reader(offsets.start).read(offsets.end, bytes_max)).await
    }

    /// Finds a committed record by the time that Kafka's consumers see. Cancel safe: the next lookup goes on.
    pub async fn find_by_client_time(self: &Arc<Self>, goal: TimeGoal) -> Result<Option<TimedOffset>, ReadFailure> {
        for _ in 0..SEARCHES_MAX {
            let (seen, view) = self.readable()?;
            let local_start = view.log_start();
            let found = self.search_both_tiers(&seen, &view, goal).await?;
            // Neither search has seen the records of files that left the disk in between.
            if view.log_start() == local_start || self.before_files(&view).is_none() {
                return Ok(found);
            }
        }
        Err(ReadFailure::Storage("files have left the disk during each search by time: try again".to_owned()))
    }

    async fn search_both_tiers(
        self: &Arc<Self>,
        seen: &StateSnapshot,
        view: &LogView,
        goal: TimeGoal,
    ) -> Result<Option<TimedOffset>, ReadFailure> {
        let cold = match self.before_files(view) {
            Some((pointer, archive)) => archive.find_client_time(pointer, goal).await.map_err(ReadFailure::Storage)?,
            None => None,
        };
        if cold.is_some() && goal != TimeGoal::Latest {
            return Ok(cold);
        }
        // Only another leader can replace committed records.
        let (about, end) = ((seen.generation, seen.leadership), seen.high_watermark);
        let notes = {
            let mut noted = self.time_notes.lock();
            noted.take_if(|(known, _)| *known != about);
            Arc::clone(&noted.get_or_insert_with(|| (about, Arc::default())).1)
        };
        loop {
            let notes = Arc::clone(&notes);
            let step = self.read_files(view, move |view| notes.lock().search(view, goal, end));
            if let TimeSearch::Done(found) = step.await? {
                return Ok(cold.filter(|cold| found.is_none_or(|found| found.time <= cold.time)).or(found));
            }
        }
    }

    /// See [`LogView::end_of_epoch`]. Looks at the whole log, committed or not.
    pub async fn end_of_epoch(
        self: &Arc<Self>,
        epoch: LeaderEpoch,
    ) -> Result<(Option<LeaderEpoch>, Offset), ReadFailure> {
        let (seen, view) = self.readable()?;
        self.read_files(&view, move |view| view.end_of_epoch(epoch, seen.log_end)).await
    }

    /// The bytes of its log. 0 while the log is closed.
    pub fn stored_bytes(&self) -> u64 {
        self.readable().map_or(0, |(_, view)| view.size_bytes())
    }

    async fn read_files<T: Send + 'static>(
        self: &Arc<Self>,
        view: &LogView,
        read: impl FnOnce(&LogView) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, ReadFailure> {
        self.touch();
        let (permit, view) = (self.context.server.admit_read().await, view.clone());
        let read = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            read(&view)
        });
        match read.await.map_err(|error| ReadFailure::Storage(error.to_string()))? {
            Ok(found) => Ok(found),
            Err(error) => Err(self.on_read_error(error)),
        }
    }

    /// Logs the error, and starts a repair if it is damage.
    pub(crate) fn on_read_error(self: &Arc<Self>, error: ReadError) -> ReadFailure {
        let (stream, partition) = (&self.route().stream, self.route().partition);
        match error {
            ReadError::Deleted => SubscribeError::NotFound.into(),
            ReadError::Storage(error) => {
                tracing::error!(%stream, %partition, %error, "could not read a log");
                ReadFailure::Storage(error.to_string())
            }
            ReadError::Damaged { offsets, file, file_position } => {
                self.context.server.metrics.damaged_reads.increment(1);
                tracing::error!(%stream, %partition, start = %offsets.start, end = %offsets.end, file, file_position,
                    "stored messages are damaged");
                self.hear(PeerEvent::Damage { offsets: offsets.clone() });
                if self.is_healing() { ReadFailure::Healing } else { ReadFailure::Damaged(offsets) }
            }
        }
    }
}
