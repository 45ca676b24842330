//! The one reader of a partition. It gets the next batches of some offsets from the log's tail in memory, from its
//! files or from the archive, within the server's memory for reads.
//!
//! A subscription keeps a reader, and calls it in a loop. A client that names an offset with every request gets a new
//! one each time.

mod archive;
mod files;

use std::ops::Range;
use std::sync::Arc;

use liftbridge_auth::Owner;
use liftbridge_commitlog::{Batch, BatchError, LogView};
use liftbridge_types::Offset;

use crate::archive_reads::ReadClient;
use crate::errors::SubscribeError;
use crate::partition::Partition;
use crate::read::delivery::{Chunk, Form};
use crate::read::read_budget::ReadShare;
use crate::read::visibility::{Visibility, tombstones_from, without_hidden};
use crate::requests::Isolation;
use crate::state::StateSnapshot;
use archive::ArchiveUse;
use files::FileUse;

/// Why a read has no result.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadFailure {
    /// The log is not open here.
    #[error(transparent)]
    Closed(#[from] SubscribeError),
    /// The log does not have the offset, or no longer.
    #[error("the offset is not in the partition")]
    OutOfRange,
    /// The batches are damaged here, and another replica is about to lead.
    #[error("the stored messages are being repaired")]
    Healing,
    /// The batches are damaged, and no replica has them.
    #[error("offsets {0:?} are damaged on disk")]
    Damaged(Range<Offset>),
    /// The batches are in the archive, and the store does not answer.
    #[error("{0}")]
    Archive(String),
    /// The storage has failed.
    #[error("{0}")]
    Storage(String),
}

impl From<BatchError> for ReadFailure {
    fn from(error: BatchError) -> Self {
        Self::Storage(error.to_string())
    }
}

/// The result of one read.
#[derive(Debug)]
#[expect(clippy::large_enum_variant, reason = "nearly every read gives a chunk, and a box would cost an allocation")]
pub(super) enum Read {
    Chunk(Chunk),
    /// Retention has removed these offsets.
    Removed(Range<Offset>),
    /// The batches are on their way from the archive, and the client does not wait for them here.
    OnItsWay,
    /// The reader has waited for something, and the log may have changed meanwhile. Look at it, and read again.
    Again,
}

/// Reads one log of a partition.
#[derive(Debug)]
pub(super) struct Reader {
    pub(super) partition: Arc<Partition>,
    pub(super) view: LogView,
    /// Which of the partition's logs the view shows, see `StateSnapshot::generation`.
    pub(super) generation: u64,
    /// See [`tombstones_from`], before the first read.
    tombstones_from: Offset,
    /// Whose share of the memory it uses.
    owner: Option<Owner>,
    /// Set if it lasts only for one request of this client.
    pub(super) client: Option<ReadClient>,
    pub(super) isolation: Isolation,
    files: FileUse,
    archive: ArchiveUse,
}

impl Reader {
    pub(super) fn new(partition: Arc<Partition>, view: LogView, generation: u64, owner: Option<Owner>) -> Self {
        Self {
            tombstones_from: tombstones_from(partition.published_state(), &view),
            partition,
            view,
            generation,
            owner,
            client: None,
            isolation: Isolation::default(),
            files: FileUse::default(),
            archive: ArchiveUse::default(),
        }
    }

    /// The first batches of `span` in the direction of `form`. The caller has cut `span` at the readable end. Cancel
    /// safe: the next call goes on with the [`unfinished`](Self::unfinished) read.
    pub(super) async fn read(&mut self, mut span: Range<Offset>, form: Form) -> Result<Read, ReadFailure> {
        if self.unfinished().is_none() {
            let visible_start = self.partition.published_state().visible_start();
            if span.start < visible_start {
                if !form.is_reverse() || span.end <= visible_start {
                    return Ok(Read::Removed(span.start..span.end.min(visible_start)));
                }
                span.start = visible_start;
            }
            if let Some(offset) = self.next_in_archive(&span, form) {
                self.files.close();
                return self.read_archive(offset, span, form).await;
            }
            self.archive.leave();
            if !form.is_reverse()
                && let Some(batches) = self.view.read_tail(span.start, span.end, form.read_bytes_target())
                && let Ok(batches) = self.isolation.screen(&self.view, batches)
            {
                self.files.close();
                return self.hold(span, form, batches);
            }
        }
        self.read_files(span, form).await
    }

    /// Gives back its open file and its archived block.
    pub(super) fn rest(&mut self) {
        self.files.close();
        self.archive = ArchiveUse::default();
    }

    /// The state of the partition now.
    pub(super) fn seen(&self) -> StateSnapshot {
        self.isolation.sees(self.partition.published_state().seen())
    }

    /// Which records of a chunk are delivered now.
    pub(super) fn visibility(&self) -> Visibility<'_> {
        Visibility::now(&self.partition.context, &self.view, self.tombstones_from)
    }

    /// The first offset that the log still has, in any tier.
    pub(super) fn log_start(&self) -> Offset {
        self.partition.log_start(&self.view)
    }

    /// Makes a chunk of batches that are in memory already.
    fn hold(&self, span: Range<Offset>, form: Form, batches: Vec<Batch>) -> Result<Read, ReadFailure> {
        let batches = without_hidden(batches, &self.partition.published_state().hidden())?;
        let share = self.partition.context.server.read_budget.share(self.owner.as_ref(), form.memory_for(&batches));
        self.found(chunk_of(&span, form, batches, share)?, span)
    }

    /// Committed offsets that the log should hold are never skipped silently.
    fn found(&self, chunk: Option<Chunk>, span: Range<Offset>) -> Result<Read, ReadFailure> {
        match chunk {
            Some(chunk) => Ok(Read::Chunk(chunk)),
            None if self.log_start() >= span.end => Ok(Read::Removed(span)),
            None if self.partition.published_state().seen().generation != self.generation => {
                Err(SubscribeError::Paused.into())
            }
            None => {
                let (stream, partition) = (&self.partition.route().stream, self.partition.route().partition);
                let Range { start, end } = span;
                tracing::error!(%stream, %partition, %start, %end, "a log holds nothing where it should");
                Err(ReadFailure::Storage(format!("nothing is stored at offsets {start} to {end}")))
            }
        }
    }
}

/// With a `share`, the chunk may hold the batches themselves.
fn chunk_of(
    span: &Range<Offset>,
    form: Form,
    batches: Vec<Batch>,
    share: Option<ReadShare>,
) -> Result<Option<Chunk>, BatchError> {
    (!batches.is_empty()).then(|| Chunk::new(span.clone(), form, batches, share)).transpose()
}
