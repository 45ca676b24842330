//! Reads for clients that keep no subscription, and name an offset with every request.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_commitlog::{Batch, LogView, TimeGoal, TimeSearch, TimedOffset};
use liftbridge_types::{LeaderEpoch, Offset};

use crate::archive_reads::ReadClient;
use crate::pacing::Effort;
use crate::partition::{Partition, TimeNotes};
use crate::read::delivery::Form;
use crate::read::read_budget::ReadShare;
use crate::read::reader::{Read, ReadFailure, Reader};
use crate::read::visibility::{readable_end, without_hidden};
use crate::requests::Isolation;
use crate::state::StateSnapshot;

/// How often a search by time begins anew because the border between the tiers has moved.
const SEARCHES_MAX: usize = 8;
/// How long a read waits for the index of a stream with removals. Its client may have other partitions to read.
const INDEX_WAIT: Duration = Duration::from_millis(100);

/// Committed batches. They count against the server's memory for reads until this is dropped.
#[derive(Debug, Default)]
pub struct ReadBatches {
    /// Whole batches as they are stored, without expired records. The first may begin before the requested offset.
    pub batches: Vec<Batch>,
    /// Whether there are none because they are on their way from the archive. See [`Partition::wait_for_block`].
    pub is_on_its_way: bool,
    pub(super) share: Option<ReadShare>,
}

impl ReadBatches {
    /// Whether the memory for reads had room for them. If not, the caller should read no more for the same answer.
    pub fn had_room(&self) -> bool {
        self.share.is_some()
    }
}

/// Which records a read returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadContent {
    /// Those that a consumer with this isolation sees.
    Visible(Isolation),
    /// Those that a copy in another cluster needs: the decided ones, even if they have expired. Those delete keys. It
    /// also gets removal records, and the removed messages that the log still has.
    ForCopy,
}

/// The request of [`Partition::read_or_wait`].
#[derive(Clone, Copy, Debug)]
pub struct WaitingRead<'a> {
    /// The first offset that is wanted. The client's archived blocks before it are freed.
    pub start: Offset,
    /// About the most bytes to return.
    pub bytes_max: usize,
    /// The reader for which the archive holds blocks.
    pub client: ReadClient,
    /// The user whose memory for reads the batches take.
    pub owner: Option<&'a Owner>,
    /// Which records to return.
    pub content: ReadContent,
    /// How long to wait for the archive. With zero, the read only starts the download.
    pub archive_timeout: Duration,
}

/// The answer of [`Partition::read_or_wait`].
#[derive(Debug)]
pub enum ReadOutcome<G> {
    /// The batches were on the disk or in memory. The caller gets its guards back.
    Ready(ReadBatches, G),
    /// They were in the archive, and may have arrived by now. The caller reads again.
    Waited,
}

impl Partition {
    /// Batches from the one that has `start` on: at least one if there is any, and up to about `bytes_max` bytes. Does
    /// not wait for new ones, nor for those that have left the disk. The caller reports how far it got with
    /// [`Self::pass_blocks`].
    pub async fn read_batches(
        self: &Arc<Self>,
        start: Offset,
        bytes_max: usize,
        client: ReadClient,
        owner: Option<&Owner>,
        isolation: Isolation,
    ) -> Result<ReadBatches, ReadFailure> {
        let content = ReadContent::Visible(isolation);
        if !self.is_ready_for(content).await? {
            return Ok(ReadBatches::default());
        }
        Self::read_once(self.reader_for(Some(client), owner, content)?, start, bytes_max, content).await
    }

    /// The read of queues and links. It returns the batches, or waits for them if only the archive has them.
    ///
    /// `guards` are locks or memory that the caller has taken for the batches. They are dropped before a wait, so
    /// that a slow archive holds up no other reader.
    ///
    /// # Errors
    /// When the log cannot be read here, or the archive is needed and has an outage.
    pub async fn read_or_wait<G>(
        self: &Arc<Self>,
        request: WaitingRead<'_>,
        guards: G,
    ) -> Result<ReadOutcome<G>, ReadFailure> {
        let WaitingRead { start, bytes_max, client, owner, content, archive_timeout } = request;
        self.pass_blocks(start, client);
        if !self.is_ready_for(content).await? {
            return Ok(ReadOutcome::Waited);
        }
        let read = Self::read_once(self.reader_for(Some(client), owner, content)?, start, bytes_max, content).await?;
        if !read.is_on_its_way {
            return Ok(ReadOutcome::Ready(read, guards));
        }

        drop(guards);
        if !archive_timeout.is_zero() {
            let _ = tokio::time::timeout(archive_timeout, self.wait_for_block(start, client)).await;
        }
        match self.archive_outage() {
            Some(outage) => Err(ReadFailure::Archive(outage)),
            None => Ok(ReadOutcome::Waited),
        }
    }

    /// Whether it is known which records a read has to leave out.
    async fn is_ready_for(self: &Arc<Self>, content: ReadContent) -> Result<bool, ReadFailure> {
        if content == ReadContent::ForCopy || self.knows_removals() {
            return Ok(true);
        }
        let learned = Box::pin(tokio::time::timeout(INDEX_WAIT, self.learn_removals())).await;
        Ok(learned.ok().transpose()?.is_some())
    }

    /// Without a `client`, the reader waits for the archive.
    pub(super) fn reader_for(
        self: &Arc<Self>,
        client: Option<ReadClient>,
        owner: Option<&Owner>,
        content: ReadContent,
    ) -> Result<Reader, ReadFailure> {
        let (seen, view) = self.readable()?;
        let mut reader = Reader::new(Arc::clone(self), view, seen.generation, owner.cloned());
        reader.client = client;
        reader.isolation = match content {
            ReadContent::Visible(isolation) => isolation,
            ReadContent::ForCopy => Isolation::ReadCommitted,
        };
        Ok(reader)
    }

    pub(super) async fn read_once(
        mut reader: Reader,
        start: Offset,
        bytes_max: usize,
        content: ReadContent,
    ) -> Result<ReadBatches, ReadFailure> {
        let span = start..readable_end(&reader.seen());
        while !span.is_empty() {
            let (batches, share) = match reader.read(span.clone(), Form::Stored { bytes_max }).await? {
                Read::Chunk(chunk) if content == ReadContent::ForCopy => chunk.into_stored(None)?,
                Read::Chunk(chunk) => chunk.into_stored(Some(&reader.visibility()))?,
                Read::Removed(_) => return Err(ReadFailure::OutOfRange),
                Read::OnItsWay => return Ok(ReadBatches { is_on_its_way: true, ..ReadBatches::default() }),
                Read::Again => continue,
            };
            // Retention has removed the first records meanwhile. The client must not skip them without a word.
            if start < reader.log_start() && batches.first().is_none_or(|first| first.header().base_offset > start) {
                return Err(ReadFailure::OutOfRange);
            }
            return Ok(ReadBatches { batches, is_on_its_way: false, share });
        }
        Ok(ReadBatches::default())
    }

    /// The end of what readers get now.
    pub fn readable_end(&self, isolation: Isolation) -> Offset {
        readable_end(&isolation.sees(self.published_state().seen()))
    }

    /// Batches from the local files with their expired records, and without aborted and hidden ones. See
    /// `ForwardReader::read`. The read counts as a step of background work.
    pub async fn read_stored(
        self: &Arc<Self>,
        view: &LogView,
        offsets: Range<Offset>,
        bytes_max: usize,
    ) -> Result<Vec<Batch>, ReadFailure> {
        let _step = self.context.server.pacer.step_at_once(Effort::Disk);
        let read = self.look_in_files(view, move |view| view.reader(offsets.start).read(offsets.end, bytes_max));
        match Isolation::ReadCommitted.screen(view, read.await?) {
            Err(removed) if removed.end <= view.log_start() => Ok(Vec::new()),
            Err(offsets) => Err(self.on_undecided(offsets)),
            Ok(batches) => Ok(without_hidden(batches, &self.published_state().hidden())?),
        }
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
        let generation = seen.generation;
        let leadership = seen.leadership;
        let end = seen.high_watermark;
        let notes = {
            let mut noted = self.time_notes.lock();
            noted.take_if(|notes| notes.generation != generation || notes.leadership != leadership);
            Arc::clone(&noted.get_or_insert_with(|| TimeNotes { generation, leadership, times: Arc::default() }).times)
        };
        loop {
            let notes = Arc::clone(&notes);
            let step = self.look_in_files(view, move |view| notes.lock().search(view, goal, end));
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
        self.look_in_files(&view, move |view| view.end_of_epoch(epoch, seen.log_end)).await
    }

    /// The bytes of its log. 0 while the log is closed.
    pub fn stored_bytes(&self) -> u64 {
        self.readable().map_or(0, |(_, view)| view.size_bytes())
    }
}
