//! The reads that go to the segment files. They block, so the server bounds how many of them run at once.

use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use liftbridge_commitlog::{Batch, BatchError, ForwardReader, LogView, ReadError, ReverseReader};
use liftbridge_types::Offset;
use tokio::task::{JoinError, JoinHandle};

use super::{Read, ReadFailure, Reader, chunk_of};
use crate::errors::SubscribeError;
use crate::partition::Partition;
use crate::read::delivery::{Chunk, Form, READ_BYTES_MODEST};
use crate::read::visibility::without_hidden;
use crate::threads::spawn_blocking;
use crate::turn::PeerEvent;

/// One reader's use of the files.
#[derive(Debug, Default)]
pub(super) struct FileUse {
    /// It keeps a file open, so it is kept only while it is in use.
    open: Option<FileReader>,
    /// A read under way. It is kept here and not in a future, so that dropping the future loses nothing.
    reading: Option<(Range<Offset>, Blocking<Finished>)>,
}

impl FileUse {
    pub(super) fn close(&mut self) {
        self.open = None;
    }
}

/// A read that has ended.
#[derive(Debug)]
struct Finished {
    files: FileReader,
    /// `None` = there was no batch.
    chunk: Result<Option<Chunk>, NoChunk>,
}

#[derive(Debug)]
enum NoChunk {
    Read(ReadError),
    Batch(BatchError),
    /// It is not known whether the batch at these offsets is committed.
    Undecided(Range<Offset>),
}

#[derive(Debug)]
enum FileReader {
    Forward(ForwardReader),
    Reverse(ReverseReader),
}

impl FileReader {
    /// A reader at the beginning of `span`. It is the `earlier` one, if that stands there.
    fn at(span: &Range<Offset>, form: Form, view: &LogView, earlier: Option<Self>) -> Self {
        match (earlier, form.is_reverse()) {
            (Some(Self::Forward(reader)), false) if reader.next_offset() == span.start => Self::Forward(reader),
            (Some(Self::Reverse(reader)), true) if reader.end() == span.end => Self::Reverse(reader),
            (_, false) => Self::Forward(view.reader(span.start)),
            (_, true) => Self::Reverse(view.reverse_reader(span.end)),
        }
    }

    fn read(&mut self, end: Offset, bytes: usize) -> Result<Vec<Batch>, ReadError> {
        match self {
            Self::Forward(reader) => reader.read(end, bytes),
            Self::Reverse(reader) => reader.read(bytes),
        }
    }
}

impl Reader {
    /// The offsets of a read whose future was dropped.
    pub(in crate::read) fn unfinished(&self) -> Option<Range<Offset>> {
        self.files.reading.as_ref().map(|(span, _)| span.clone())
    }

    /// Cancel safe.
    pub(super) async fn read_files(&mut self, span: Range<Offset>, form: Form) -> Result<Read, ReadFailure> {
        let reading = self.files.reading.take().unwrap_or_else(|| (span.clone(), self.begin_reading(span, form)));
        let (span, reading) = self.files.reading.insert(reading);
        let (finished, span) = (reading.await, span.clone());
        self.files.reading = None;
        let Finished { files, chunk } = finished?;
        // The files may have been removed during the read, and then the reader has skipped their records.
        if self.next_in_archive(&span, form).is_some() {
            return Ok(Read::Again);
        }
        self.files.open = Some(files);
        let error = match chunk {
            Ok(chunk) => return self.found(chunk, span),
            Err(NoChunk::Batch(error)) => return Err(error.into()),
            Err(NoChunk::Undecided(offsets)) if offsets.end <= self.view.log_start() => return Ok(Read::Again),
            Err(NoChunk::Undecided(offsets)) => return Err(self.partition.on_undecided(offsets)),
            Err(NoChunk::Read(error)) => error,
        };
        if let ReadError::Damaged { offsets, .. } = &error {
            self.archive.damaged_here = offsets.clone();
        }
        let failure = self.partition.on_read_error(error);
        self.next_in_archive(&span, form).map(|_| Read::Again).ok_or(failure)
    }

    fn begin_reading(&mut self, span: Range<Offset>, form: Form) -> Blocking<Finished> {
        let (view, owner, earlier) = (self.view.clone(), self.owner.clone(), self.files.open.take());
        let (server, isolation) = (Arc::clone(&self.partition.context.server), self.isolation);
        let hidden = self.partition.published_state().hidden();
        self.partition.blocking(move || {
            // Batches that are read together share one piece of memory, so a single one of them may hold all of it.
            let share = server.read_budget.share(owner.as_ref(), form.read_bytes_target());
            let bytes = if share.is_some() { form.read_bytes_target() } else { READ_BYTES_MODEST };
            let mut files = FileReader::at(&span, form, &view, earlier);
            // The chunk is built here and not where the read is awaited: a client can put that off for as long as it
            // likes.
            let chunk = files.read(span.end, bytes).map_err(NoChunk::Read).and_then(|batches| {
                let batches = isolation.screen(&view, batches).map_err(NoChunk::Undecided)?;
                let batches = without_hidden(batches, &hidden).map_err(NoChunk::Batch)?;
                let share = share.and_then(|share| share.grow_to(form.memory_for(&batches)));
                chunk_of(&span, form, batches, share).map_err(NoChunk::Batch)
            });
            Finished { files, chunk }
        })
    }
}

/// Work on the files that is under way. If it is dropped before its turn, it does not begin.
#[derive(Debug)]
pub(in crate::read) struct Blocking<T>(JoinHandle<Result<T, JoinError>>);

impl<T> Future for Blocking<T> {
    type Output = Result<T, ReadFailure>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        // The runtime is shutting down, or the work has panicked.
        let failed = |error: JoinError| ReadFailure::Storage(error.to_string());
        Pin::new(&mut self.0).poll(context).map(|finished| finished.flatten().map_err(failed))
    }
}

impl<T> Drop for Blocking<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Partition {
    /// Reads files on a thread for blocking work, as soon as the server admits another read.
    pub(in crate::read) fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Blocking<T> {
        self.touch();
        let work = move |_permit| work();
        let server = &self.context.server;
        Blocking(match server.try_admit_read() {
            Some(permit) => spawn_blocking(move || Ok(work(permit))),
            // A task waits for the permit. Here it would be handed to a future that is not polled while its client
            // reads nothing, and a few such clients would stop all reads.
            None => {
                let server = Arc::clone(server);
                tokio::spawn(async move {
                    let permit = server.admit_read().await;
                    spawn_blocking(move || work(permit)).await
                })
            }
        })
    }

    /// The same for a look-up in the log, whose failure may be damage.
    pub(in crate::read) async fn look_in_files<T: Send + 'static>(
        self: &Arc<Self>,
        view: &LogView,
        look: impl FnOnce(&LogView) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, ReadFailure> {
        let view = view.clone();
        self.blocking(move || look(&view)).await?.map_err(|error| self.on_read_error(error))
    }

    /// The failure for a batch whose marker may be damaged. The repair of that damage decides it.
    pub(in crate::read) fn on_undecided(&self, offsets: Range<Offset>) -> ReadFailure {
        let (stream, partition) = (&self.route().stream, self.route().partition);
        tracing::error!(%stream, %partition, start = %offsets.start, end = %offsets.end,
            "damage hides whether these messages are committed: only `read_uncommitted` gets them");
        if self.is_healing() { ReadFailure::Healing } else { ReadFailure::Damaged(offsets) }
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
