//! The subject index for readers. They read what it lacks, from any tier, and then ask it.

use std::pin::pin;
use std::sync::Arc;

use liftbridge_commitlog::{Batch, BatchError, RecordView};
use liftbridge_subject_index::{NotLoaded, RemovedOffsets, SubjectIndex};
use liftbridge_types::{JetStreamSettings, Offset};

use super::batch_reads::ReadContent;
use super::reader::ReadFailure;
use super::visibility::{readable_end, without_removed};
use crate::partition::Partition;
use crate::state::indexing::{Indexing, Lack, READ_BYTES, ShownRemovals};

impl Partition {
    /// Returns when the index has all messages that were committed before the call, and hides those beyond the stream's
    /// limits. Without its file, that means reading the whole log. Cancel safe: the next call goes on. The result is
    /// the offset that the index has reached.
    ///
    /// # Errors
    /// When the log cannot be read, or the stream is no JetStream stream.
    pub async fn refresh_index(self: &Arc<Self>) -> Result<Offset, ReadFailure> {
        let indexing = self.indexing()?;
        let goal = readable_end(&self.readable()?.0);
        if self.next_lack_in_turn(indexing, goal).await?.is_none() {
            return Ok(goal);
        }
        let _reading = indexing.reading.lock().await;
        while let Some(lack) = self.next_lack_in_turn(indexing, goal).await? {
            self.supply(indexing, &lack).await?;
        }
        Ok(goal)
    }

    /// The settings of its stream, if that is a JetStream stream.
    pub fn jetstream_settings(&self) -> Option<Arc<JetStreamSettings>> {
        self.context.indexing.get().map(|indexing| indexing.settings())
    }

    /// Whether its stream may have removed single messages.
    pub fn has_removals(&self) -> bool {
        self.jetstream_settings().is_some_and(|settings| settings.has_removals)
    }

    /// The offsets of the single messages that are removed, if there are any. Readers get nothing there.
    pub(super) fn removed(&self) -> Option<RemovedOffsets> {
        self.context.removed()
    }

    /// The same, but only if there may be more of them than at an earlier call with this `mark`. That begins at 0.
    pub fn removals_since(&self, mark: &mut Offset) -> Option<RemovedOffsets> {
        let shown = self.context.indexing.get()?.shown_removals()?;
        // An index is dropped when it has hidden too much, and a queue would give up those messages for good.
        shown.generation.filter(|generation| *generation == self.published_state().seen().generation)?;
        (std::mem::replace(mark, shown.unchanged_from) != shown.unchanged_from).then_some(shown.offsets)
    }

    /// Leaves only the last message of each subject among those of these batches that lie before `end`.
    ///
    /// # Errors
    /// When the index is not ready, or a record is malformed.
    pub async fn keep_last_per_subject(
        self: &Arc<Self>,
        batches: &mut [Batch],
        end: Offset,
    ) -> Result<(), ReadFailure> {
        let indexed_end = self.refresh_index().await?;
        for batch in batches.iter_mut().filter(|batch| batch.header().base_offset < end) {
            let opened = batch.open()?;
            let superseded = |index: &SubjectIndex| {
                let is_last = |record: &RecordView<'_>| {
                    let subject = String::from_utf8_lossy(record.key().unwrap_or_default());
                    record.offset >= end || index.last_before(&subject, end) == Some(record.offset)
                };
                let others = opened.records().filter(|record| !is_last(record)).map(|record| record.offset);
                (index.end() >= indexed_end && index.is_settled()).then(|| Vec::from_iter(others))
            };
            // Another task has begun the index anew. The reader tries again, as if the log had moved.
            let superseded = self.with_index(superseded).await.flatten().ok_or(ReadFailure::OutOfRange)?;
            *batch = batch.without(&superseded)?;
        }
        Ok(())
    }

    /// A batch that was read earlier, without the messages that were removed since.
    ///
    /// # Errors
    /// When a record is malformed although the checksums match.
    pub fn without_removed(&self, batch: Batch) -> Result<Batch, BatchError> {
        without_removed(batch, self.removed().as_ref())
    }

    /// Whether readers may go on, because all committed removals are known. After a start, the index may have to read
    /// the log first. After an election, the new leader may not know yet that a removal record is committed.
    pub(super) fn knows_removals(&self) -> bool {
        let Some(indexing) = self.context.indexing.get().filter(|it| it.settings().has_removals) else { return true };
        let seen = self.published_state().seen();
        let is_current = |it: ShownRemovals| it.generation == Some(seen.generation) && it.end >= readable_end(&seen);
        seen.high_watermark >= seen.led_from && indexing.shown_removals().is_some_and(is_current)
    }

    /// Returns when readers know the removals that were committed before the call. Cancel safe.
    pub(super) async fn learn_removals(self: &Arc<Self>) -> Result<(), ReadFailure> {
        loop {
            let mut changed = pin!(self.published_state().changed());
            changed.as_mut().enable();
            let (seen, _) = self.readable()?;
            if seen.high_watermark >= seen.led_from {
                return self.refresh_index().await.map(drop);
            }
            changed.await;
        }
    }

    /// Whether [`Self::refresh_index`] would have to read, and no caller does that already.
    pub fn is_index_behind(&self) -> bool {
        let Ok((indexing, (seen, _))) = self.indexing().and_then(|it| Ok((it, self.readable()?))) else { return false };
        let Ok(_turn) = indexing.turns.try_read() else { return false };
        indexing.reading.try_lock().is_ok() && matches!(self.next_lack(indexing, readable_end(&seen)), Ok(Some(_)))
    }

    /// Whether the disk or the archive has messages that the stream's limits hide.
    pub fn has_hidden_messages(&self) -> bool {
        self.published_state().visible_start() > self.published_state().stored_start()
    }

    /// Takes a short look at the index as it is. `None` if there is none. Commits of the partition wait meanwhile.
    pub async fn with_index<T>(&self, look: impl FnOnce(&SubjectIndex) -> T) -> Option<T> {
        let indexing = self.context.indexing.get()?;
        let _turn = indexing.turns.read().await;
        Some(look(&indexing.held()?.index))
    }

    /// The same for a search that may take long. It waits for its turn, and returns the search as a job for another
    /// thread.
    pub async fn search_index<T, F: FnOnce(&SubjectIndex) -> T>(
        self: &Arc<Self>,
        search: F,
    ) -> Option<impl FnOnce() -> Option<T> + use<T, F>> {
        let turn = Arc::clone(&self.context.indexing.get()?.turns).write_owned().await;
        let partition = Arc::clone(self);
        Some(move || {
            let _turn = turn;
            Some(search(&partition.context.indexing.get()?.held()?.index))
        })
    }

    /// Reads the messages that a question to the index has lacked.
    ///
    /// # Errors
    /// See [`Self::refresh_index`].
    pub async fn load_into_index(self: &Arc<Self>, NotLoaded(offsets): NotLoaded) -> Result<(), ReadFailure> {
        let indexing = self.indexing()?;
        let _reading = indexing.reading.lock().await;
        self.supply(indexing, &Lack::Block(offsets)).await
    }

    /// Frees the memory and the files that only earlier questions have needed. If messages that were damaged can be
    /// read again, the index begins anew, so that it has them too.
    pub async fn tidy_index(self: &Arc<Self>) {
        let Ok(indexing) = self.indexing() else { return };
        // Closing a file that was deleted meanwhile frees its space, which can take a while.
        let segments = std::mem::take(&mut *indexing.open_segments.lock());
        if !segments.is_empty() {
            drop(crate::threads::spawn_blocking(move || drop(segments)));
        }
        let damaged = {
            let _turn = indexing.turns.read().await;
            let Some(mut held) = indexing.held() else { return };
            held.index.drop_loaded();
            held.index.note_stored_start(self.published_state().stored_start());
            Vec::from_iter(held.index.damaged().map(|offsets| offsets.start))
        };
        for start in damaged {
            if self.read_for_index(start).await.is_ok_and(|batches| !batches.is_empty()) {
                let _turn = indexing.turns.read().await;
                return indexing.forget_from(start, self.published_state());
            }
        }
    }

    async fn next_lack_in_turn(&self, indexing: &Indexing, goal: Offset) -> Result<Option<Lack>, ReadFailure> {
        let _turn = indexing.turns.read().await;
        self.next_lack(indexing, goal)
    }

    fn indexing(&self) -> Result<&Indexing, ReadFailure> {
        let indexing = self.context.indexing.get().map(|indexing| &**indexing);
        indexing.ok_or_else(|| ReadFailure::Storage("the stream has no index of subjects".to_owned()))
    }

    fn next_lack(&self, indexing: &Indexing, goal: Offset) -> Result<Option<Lack>, ReadFailure> {
        let (seen, view) = self.readable()?;
        let log = self.context.indexed_log(&view, seen.generation, goal.min(readable_end(&seen)));
        Ok(indexing.advance(&mut indexing.lock(log), log))
    }

    /// Does nothing if the log has changed meanwhile. The index then says again what it lacks.
    async fn supply(self: &Arc<Self>, indexing: &Indexing, lack: &Lack) -> Result<(), ReadFailure> {
        let (seen, view) = self.readable()?;
        let offsets = lack.offsets();
        let mut batches = Vec::new();
        let mut gaps = Vec::new();
        let mut next = offsets.start;
        while next < offsets.end && (next == offsets.start || matches!(lack, Lack::Block(_))) {
            match self.read_for_index(next).await {
                Ok(read) => {
                    let Some(last) = read.last() else { return Ok(()) };
                    next = last.header().end_offset();
                    batches.extend(read);
                }
                Err(ReadFailure::OutOfRange) => return Ok(()),
                Err(ReadFailure::Damaged(damaged)) if damaged.end > next => {
                    gaps.push(next..damaged.end.min(offsets.end));
                    next = damaged.end;
                }
                Err(failure) => return Err(failure),
            }
        }
        let end = next.min(offsets.end);
        let turn = indexing.turns.read().await;
        let (now, _) = self.readable()?;
        if now.generation == seen.generation && end <= now.log_end {
            let mut held = indexing.lock(self.context.indexed_log(&view, seen.generation, end));
            held.supply(lack, &batches, end, &indexing.settings())?;
            gaps.into_iter().for_each(|offsets| held.index.note_damage(offsets));
        }
        drop(turn);
        // Reads from memory do not wait, and a rebuild must not keep a thread from its other tasks.
        tokio::task::yield_now().await;
        Ok(())
    }

    /// With the messages whose time to live has ended, because the leader has counted them when it committed them.
    async fn read_for_index(self: &Arc<Self>, start: Offset) -> Result<Vec<Batch>, ReadFailure> {
        let reader = self.reader_for(None, None, ReadContent::ForCopy)?;
        Ok(Self::read_once(reader, start, READ_BYTES, ReadContent::ForCopy).await?.batches)
    }
}
