//! Makes a source keep its tombstones until a link has stored them. Otherwise a deleted key would stay in the copy.

use liftbridge_broker::{CopyStart, CopyingLink, LedPartition, TrackCopyError};
use liftbridge_proto::v1::{CopyStored, CopyWant};
use liftbridge_types::Offset;

use super::Sender;
use crate::state::{CopyStatus, State, waiting};

impl Sender {
    /// Has the partition keep its tombstones from `next` on, until the caller has stored them.
    pub(super) async fn keep_tombstones(
        &self,
        want: &CopyWant,
        led: &LedPartition,
        next: Offset,
    ) -> Result<(), CopyStatus> {
        let has_messages = want.mark.is_some() && want.after_time.is_none();
        let start = if has_messages { CopyStart::After(next) } else { CopyStart::Empty(next) };
        let link = CopyingLink { cluster_id: &self.caller_cluster_id, target_stream: &want.target_stream };
        let tracked = self.links.local().track_copy(led.id(), link, start).await;
        let progress = tracked.map_err(|error| match error {
            TrackCopyError::MissedTombstones(_) => State::Parted.because(error),
            TrackCopyError::NotRecorded => waiting(error),
        })?;
        self.progress.lock().insert(want.slot, progress);
        Ok(())
    }

    /// Takes in how far the caller has come, and which slots it has stopped.
    pub(super) fn on_stored(&self, stored: Vec<CopyStored>, stops: &[u64]) {
        let mut progress = self.progress.lock();
        for CopyStored { slot, end } in stored {
            progress.get(&slot).inspect(|progress| progress.advance(Offset::new(end)));
        }
        stops.iter().for_each(|slot| drop(progress.remove(slot)));
    }
}
