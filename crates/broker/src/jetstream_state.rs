//! What the leader of a work queue or an interest stream remembers between its sweeps. `jetstream/retention` uses it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_metadata_raft::LogIndex;
use liftbridge_queues::Head;
use liftbridge_subject_index::{OffsetSet, SubjectFilter};
use liftbridge_types::{JetStreamSettings, Offset, StreamId};
use parking_lot::Mutex;
use tokio::time::Instant;

/// The messages that one consumer keeps in its stream.
#[derive(Clone, Debug)]
pub(crate) struct ConsumerNeeds {
    /// The version of its queue.
    pub(crate) version: u64,
    pub(crate) filter: SubjectFilter,
    /// Where it has begun. It has not finished the earlier messages, although it does not need them.
    pub(crate) start: Offset,
    /// Its unfinished offsets, and all that it has not reached.
    pub(crate) offsets: Arc<OffsetSet>,
    /// The state that they are from. `None` if that is not available, so that it needs every message.
    pub(crate) head: Option<Head>,
}

/// A look at the consumers, after which all messages were removed that they did not need.
#[derive(Debug, Default)]
pub(crate) struct Sweep {
    /// See `StateSnapshot::leadership`.
    pub(crate) leadership: u64,
    /// The end of the messages then.
    pub(crate) end: Offset,
    /// By the ids of their queues.
    pub(crate) consumers: BTreeMap<u64, ConsumerNeeds>,
    /// The limits that the messages were held to. `None` if some finished messages may have stayed.
    pub(crate) limits: Option<Arc<JetStreamSettings>>,
    pub(crate) began_at: Option<Instant>,
    /// When it has removed messages, if there were any.
    pub(crate) removed_at: Option<Instant>,
}

/// The last sweep of each stream. Its lock lets one sweep run at a time.
#[derive(Debug, Default)]
pub(crate) struct Sweeps(Mutex<BTreeMap<StreamId, Arc<tokio::sync::Mutex<Sweep>>>>);

impl Sweeps {
    pub(crate) fn of(&self, stream: StreamId) -> Arc<tokio::sync::Mutex<Sweep>> {
        Arc::clone(self.0.lock().entry(stream).or_default())
    }

    pub(crate) fn keep_only(&self, is_kept: impl Fn(StreamId) -> bool) {
        self.0.lock().retain(|stream, _| is_kept(*stream));
    }
}

/// A backup restores the consumers as they were at its beginning, and they need the jobs that they have finished since.
/// So a stream keeps those until the backup has uploaded it.
#[derive(Debug, Default)]
pub(crate) struct BackupHold(Mutex<Option<OpenBackup>>);

#[derive(Debug)]
struct OpenBackup {
    request: LogIndex,
    noticed_at: Instant,
    uploaded: BTreeSet<StreamId>,
}

impl BackupHold {
    /// A slow store must not fill a queue with finished jobs.
    const TIME_MAX: Duration = Duration::from_mins(1);

    /// Whether the backup that was requested at this index of the metadata still needs the stream as it is.
    pub(crate) fn holds(&self, request: LogIndex, stream: StreamId) -> bool {
        self.with(request, |backup| !backup.uploaded.contains(&stream) && backup.noticed_at.elapsed() < Self::TIME_MAX)
    }

    pub(crate) fn note_uploaded(&self, request: LogIndex, stream: StreamId) {
        self.with(request, |backup| backup.request == request && backup.uploaded.insert(stream));
    }

    fn with<T>(&self, request: LogIndex, work: impl FnOnce(&mut OpenBackup) -> T) -> T {
        let mut open = self.0.lock();
        open.take_if(|backup| backup.request < request);
        work(open.get_or_insert_with(|| OpenBackup { request, noticed_at: Instant::now(), uploaded: BTreeSet::new() }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_backup_holds_a_stream_until_its_upload_or_for_a_minute() {
        let hold = BackupHold::default();
        let [first, second] = [1, 2].map(LogIndex::new);
        let [quick, slow] = [1, 2].map(StreamId::new);
        hold.note_uploaded(first, quick);
        assert!(!hold.holds(first, quick) && hold.holds(first, slow));
        tokio::time::advance(BackupHold::TIME_MAX).await;
        assert!(!hold.holds(first, slow));
        assert!(hold.holds(second, quick));
        hold.note_uploaded(first, quick);
        assert!(hold.holds(second, quick));
        tokio::time::advance(BackupHold::TIME_MAX).await;
        hold.note_uploaded(first, slow);
        assert!(!hold.holds(second, quick), "an overlapping backup does not prolong it");
    }
}
