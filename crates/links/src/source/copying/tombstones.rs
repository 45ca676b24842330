//! Makes a source keep its tombstones until a link has stored them. Otherwise a deleted key would stay in the copy.

use std::ops::Range;

use liftbridge_broker::{CopyStart, CopyingLink, LedPartition, TrackLinkError};
use liftbridge_proto::v1::{CopyStored, CopyWant};
use liftbridge_types::Offset;

use super::Sender;
use crate::state::{CopyStatus, State, waiting};
use crate::stored::Stream;

impl Sender {
    /// Has the partition keep its tombstones from `next` on, until the caller has stored them.
    pub(super) async fn keep_tombstones(
        &self,
        want: &CopyWant,
        stream: &Stream,
        led: &LedPartition,
        next: Offset,
    ) -> Result<(), CopyStatus> {
        let start = start_of(want, next);
        let link = CopyingLink { cluster_id: &self.caller_cluster_id, target_stream: &want.target_stream };
        let inherited_end = self.inherited_end(stream, led);
        let tracked = self.links.local().track_link(led.id(), link, start, inherited_end).await;
        let progress = tracked.map_err(|error| match error {
            TrackLinkError::MissedTombstones(_) => State::Parted.because(error),
            TrackLinkError::NotRecorded => waiting(error),
        })?;
        self.progress.lock().insert(want.slot, progress);
        Ok(())
    }

    /// The offset before which this log may lack tombstones, for a piece with these offsets. It is zero after the
    /// first piece that has any, so that the others decode nothing.
    pub(super) fn tombstones_end(
        &self,
        want: &CopyWant,
        stream: &Stream,
        led: &LedPartition,
        offsets: &Range<Offset>,
    ) -> Offset {
        if !offsets.is_empty() && offsets.start.get() != want.next {
            return Offset::ZERO;
        }
        let own_end = self.links.local().state(|state| {
            let present = state.streams().get(stream.name()).filter(|it| it.id == stream.agreed.id)?;
            Some(present.partition(led.id().1)?.tombstones_end())
        });
        own_end.unwrap_or_default().max(self.inherited_end(stream, led))
    }

    /// The offset before which this log, as a mirror, may never have got the tombstones of its own source.
    fn inherited_end(&self, stream: &Stream, led: &LedPartition) -> Offset {
        Offset::new(self.links.partition_state(stream, led.id().1).stored.inherited_tombstones_end)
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

/// Whether the caller may have values from before `next`. A mark does not show that: there is none after a gap, after
/// missed offsets, or for a merged message that compaction has removed.
fn start_of(want: &CopyWant, next: Offset) -> CopyStart {
    if want.next > 0 && want.after_time.is_none() { CopyStart::After(next) } else { CopyStart::Empty(next) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_that_goes_on_without_a_mark_is_no_new_copy() {
        let next = Offset::new(50);
        assert_eq!(start_of(&CopyWant { from_start: true, ..CopyWant::default() }, next), CopyStart::Empty(next));
        assert_eq!(start_of(&CopyWant { next: 50, ..CopyWant::default() }, next), CopyStart::After(next));
    }
}
