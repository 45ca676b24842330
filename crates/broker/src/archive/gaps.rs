//! Gives restored and mounted streams the gaps of their takeovers, and keeps their published strays hidden.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use liftbridge_metadata_raft::{
    ARCHIVE_ITEMS_MAX, CataloguedStream, ChangeLinked, FAILOVER_LEVEL, LINKS_LEVEL, LinkCommand, LinkEntry,
    LinkedPartition,
};
use liftbridge_types::{Offset, PartitionId, StreamId, StreamName};

use crate::broker::Broker;
use crate::errors::ArchiveCallError;

impl Broker {
    /// Fails if this cluster would show the messages that the archived stream hides.
    pub(super) fn check_hides_strays(&self, archived: &CataloguedStream) -> Result<(), ArchiveCallError> {
        if archived.linked.iter().flat_map(|it| it.partitions.values()).any(|it| !it.hidden.is_empty()) {
            self.check_level(FAILOVER_LEVEL)?;
        }
        Ok(())
    }

    /// Call this before the stream gets the messages, so that no reader sees hidden ones. `values` are those of the
    /// partitions' entries. Only what differs is committed.
    pub(super) async fn copy_gaps(
        &self,
        name: &StreamName,
        stream_id: StreamId,
        archived: &CataloguedStream,
        mut values: BTreeMap<PartitionId, Bytes>,
    ) -> Result<(), ArchiveCallError> {
        self.check_hides_strays(archived)?;
        // A cluster that is too old for links only counts the gaps as lag.
        let Some(linked) = archived.linked.as_ref().filter(|_| self.check_level(LINKS_LEVEL).is_ok()) else {
            return Ok(());
        };
        let present = self.links().state(|state| state.links().streams.get(name).cloned()).unwrap_or_default();
        let none = LinkedPartition::default();
        let mut changed = Vec::new();
        for (pointer, id) in archived.pointers.iter().zip((0..).map_while(PartitionId::new)) {
            let old = linked.partitions.get(&id).unwrap_or(&none);
            let own = present.partitions.get(&id).unwrap_or(&none);
            let new = LinkedPartition {
                entry: LinkEntry { version: own.entry.version, value: values.remove(&id).unwrap_or_default() },
                gaps: cut_at(&old.gaps, pointer.end),
                hidden: cut_at(&old.hidden, pointer.end),
            };
            if new != *own {
                changed.push((id, new));
            }
        }
        for some in changed.chunks(ARCHIVE_ITEMS_MAX) {
            let command = ChangeLinked { partitions: some.to_vec(), ..ChangeLinked::of(name.clone(), stream_id) };
            let committed = self.links().commit(LinkCommand::Change(command)).await;
            committed.map_err(|error| ArchiveCallError::Unavailable(error.to_string()))?;
        }
        Ok(())
    }
}

/// New messages get the offsets from `end` on, so no range may reach beyond it.
fn cut_at(ranges: &[Range<Offset>], end: Offset) -> Vec<Range<Offset>> {
    ranges.iter().filter(|range| range.start < end).map(|range| range.start..range.end.min(end)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_that_ends_early_leaves_no_gap_over_its_new_messages() {
        let range = |start, end| Offset::new(start)..Offset::new(end);
        let gaps = [range(2, 2), range(5, 100), range(120, 200)];
        assert_eq!(cut_at(&gaps, Offset::new(200)), gaps);
        assert_eq!(cut_at(&gaps, Offset::new(7)), [range(2, 2), range(5, 7)]);
        assert_eq!(cut_at(&gaps, Offset::new(2)), []);
    }
}
