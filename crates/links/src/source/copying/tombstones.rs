//! Makes a source keep its tombstones until a link has stored them. Otherwise a deleted key would stay in the copy.

use std::ops::Range;

use liftbridge_broker::{CopyStart, CopyingLink, LedPartition, TrackLinkError};
use liftbridge_proto::v1::{CopyStored, CopyWant, Gap};
use liftbridge_types::Offset;

use super::Sender;
use crate::rules::gaps;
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
        let start = start_of(want, &self.links.partition_state(stream, led.id().1).gaps, next);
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

/// Whether the caller may have values from before `next`. Usually it shows that by a mark of its last message. But a
/// log that ends in the gap of a takeover has no mark.
fn start_of(want: &CopyWant, gaps: &[Gap], next: Offset) -> CopyStart {
    let end = Offset::new(want.next);
    let ends_in_gap = !want.is_merge && end.previous().is_some_and(|last| gaps::covers(gaps, &(last..end)));
    let has_messages = (want.mark.is_some() || ends_in_gap) && want.after_time.is_none();
    if has_messages { CopyStart::After(next) } else { CopyStart::Empty(next) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_that_ends_in_the_gap_of_a_takeover_is_no_new_copy() {
        let gaps = [Gap { start: 10, end: 50, ..Gap::default() }];
        let start = |next| start_of(&CopyWant { next, ..CopyWant::default() }, &gaps, Offset::new(next));
        assert_eq!(start(0), CopyStart::Empty(Offset::ZERO));
        assert_eq!(start(50), CopyStart::After(Offset::new(50)));
    }
}
