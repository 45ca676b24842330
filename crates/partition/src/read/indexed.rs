//! The subject index for readers. They read what it lacks, from any tier, and then ask it.

use std::sync::Arc;

use liftbridge_commitlog::Batch;
use liftbridge_subject_index::{NotLoaded, SubjectIndex};
use liftbridge_types::Offset;

use super::batch_reads::ReadContent;
use super::reader::ReadFailure;
use super::visibility::readable_end;
use crate::partition::Partition;
use crate::state::indexing::{Indexing, Lack, READ_BYTES};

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

    /// Frees the memory of the index that only earlier questions have needed. If messages that were damaged can be read
    /// again, the index begins anew, so that it has them too.
    pub async fn tidy_index(self: &Arc<Self>) {
        let Ok(indexing) = self.indexing() else { return };
        let damaged = {
            let _turn = indexing.turns.read().await;
            let Some(mut held) = indexing.held() else { return };
            held.index.drop_loaded();
            Vec::from_iter(held.index.damaged().map(|offsets| offsets.start))
        };
        for start in damaged {
            if self.read_for_index(start).await.is_ok_and(|batches| !batches.is_empty()) {
                let _turn = indexing.turns.read().await;
                return indexing.forget_from(start);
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
            held.supply(lack, &batches, end)?;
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
