//! Which work a committed change of the metadata means for this server, and how much of it is done.
//!
//! A snapshot of the metadata contains only changes that were reported as carried out. So a change that a crash
//! interrupts is carried out again after the restart: partitions are opened in the committed state, and streams are
//! deleted by the events after the snapshot. Example: the deletion of stream 7 is committed, and the server dies
//! before its files are gone. No snapshot contains the deletion. The next start replays it from the log and removes
//! the directory. The name of the directory contains the 7, so a new stream of the same name is safe.
//!
//! The partitions are opened in the state that was committed at one index. That state contains all earlier events, so
//! only the files of deleted streams are left to remove. The same is true after the whole state was replaced, because
//! this server had fallen too far behind. Then streams may be gone without an event for their deletion. Their ids
//! show that.
//!
//! Files that cannot be removed now are removed later. Until they are gone, nothing is reported to the metadata, so no
//! snapshot forgets them. New events are carried out all the same.

use std::collections::BTreeSet;
use std::sync::Arc;

use liftbridge_metadata_raft::{
    AgreedSettings, AlteredStream, ChangedPartitions, ClusterEvent, DeletedStream, LogIndex, ReassignedPartitions,
    Stream,
};
use liftbridge_types::{BrokerId, GroupId, StreamId};

/// Work that a committed change means for this server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Work {
    /// Close the stream's partitions and remove its files. Report files that are left with
    /// [`CommittedChanges::keep_unremoved`].
    Delete(DeletedStream),
    /// Open the partitions of this stream that this server keeps.
    Create(Arc<Stream>),
    /// Bring a stream that is already here to this state, whatever has changed.
    Renew(Arc<Stream>),
    /// Use these settings.
    Alter(AlteredStream),
    /// Use these defaults for the streams that are opened or altered from now on.
    SetDefaults(Option<Arc<AgreedSettings>>),
    /// Pass the defaults on to all streams.
    AlterAll,
    /// Give the partitions these leaders and replicas.
    Reassign(ReassignedPartitions),
    /// Remove the beginning of the partitions. Afterwards no subscriber here sees the removed records.
    Trim(ReassignedPartitions),
    /// Tell the replicas which of their messages the archive has.
    ShowArchived(ReassignedPartitions),
    /// Tell the replicas which offsets their readers do not get.
    HideOffsets(ChangedPartitions),
    /// Pause the partitions, or resume them.
    SetPaused(ChangedPartitions, bool),
    /// Make the partitions read-only, or writable.
    SetReadonly(ChangedPartitions, bool),
    /// Tell the partitions shared with this broker its new incarnation.
    RenewLife(BrokerId),
    /// Update the consumer group. `None` = any group may have changed.
    FollowGroups(Option<GroupId>),
    /// Connect to the other servers that the metadata names now, at their addresses.
    FollowMembers,
    /// Remove the files of streams that did not exist any more at this index, and of partitions that only other
    /// servers keep.
    RemoveOrphans(LogIndex),
}

/// The streams, as of an index of the metadata log.
#[derive(Clone, Debug)]
pub(crate) struct AllStreams {
    /// The index.
    pub(crate) index: LogIndex,
    /// The streams that exist at this index.
    pub(crate) agreed: Vec<Arc<Stream>>,
    /// The settings that are agreed on at this index.
    pub(crate) settings: Option<Arc<AgreedSettings>>,
    /// The streams that are known here, some of which may be deleted.
    pub(crate) here: Vec<DeletedStream>,
}

/// The committed changes that this server carries out.
#[derive(Debug)]
pub(crate) struct CommittedChanges {
    me: BrokerId,
    /// The index of the state in which the partitions were opened; `None` = they are not open yet.
    opened_at: Option<LogIndex>,
    /// Deleted streams whose files are still there. While there are any, nothing is reported to the metadata.
    unremoved: Vec<DeletedStream>,
    /// The last index that was carried out and not reported to the metadata yet.
    unreported: Option<LogIndex>,
}

impl CommittedChanges {
    /// All earlier changes are carried out, except for the removal of `unremoved`. The partitions are not open yet.
    pub(crate) fn new(me: BrokerId, unremoved: Vec<DeletedStream>) -> Self {
        Self { me, opened_at: None, unremoved, unreported: None }
    }

    /// The partitions are open in the state that was committed at `index`.
    pub(crate) fn on_opened(&mut self, index: LogIndex) {
        self.opened_at = Some(index);
    }

    /// The work for one event of the change at `index`, in its order. `all` is read only if anything may have changed.
    pub(crate) fn work_for(
        &mut self,
        index: LogIndex,
        event: ClusterEvent,
        all: impl FnOnce() -> AllStreams,
    ) -> Vec<Work> {
        // The partitions were opened in a state that already contains this event.
        let is_known = self.opened_at.is_none_or(|opened_at| index <= opened_at);
        let work = match event {
            ClusterEvent::StreamDeleted(stream) => Work::Delete(stream),
            ClusterEvent::Replaced if self.opened_at.is_some() => return self.replace(all()),
            ClusterEvent::Replaced | ClusterEvent::NodeChanged { .. } | ClusterEvent::NodeRemoved { .. } => {
                Work::FollowMembers
            }
            ClusterEvent::GroupChanged(id) => Work::FollowGroups(Some(id)),
            ClusterEvent::BrokerFenced(_)
            | ClusterEvent::BrokerUnfenced(_)
            | ClusterEvent::BrokerRemoved(_)
            | ClusterEvent::FeatureLevelRaised(_) => return Vec::new(),
            _ if is_known => return Vec::new(),
            ClusterEvent::BrokerRegistered { id, .. } if id == self.me => return Vec::new(),
            ClusterEvent::BrokerRegistered { id, .. } => Work::RenewLife(id),
            ClusterEvent::SettingsAgreed(agreed) => return vec![Work::SetDefaults(Some(agreed)), Work::AlterAll],
            ClusterEvent::StreamCreated(stream) => Work::Create(stream),
            ClusterEvent::PartitionsAdded(stream) => Work::Renew(stream),
            ClusterEvent::StreamAltered(stream) => Work::Alter(stream),
            ClusterEvent::PartitionsReassigned(reassigned) => Work::Reassign(reassigned),
            ClusterEvent::PartitionTrimmed(trimmed) => Work::Trim(trimmed),
            ClusterEvent::PartitionsArchived(archived) => Work::ShowArchived(archived),
            ClusterEvent::OffsetsHidden(partitions) => Work::HideOffsets(partitions),
            ClusterEvent::PartitionsPaused(partitions) => Work::SetPaused(partitions, true),
            ClusterEvent::PartitionsResumed(partitions) => Work::SetPaused(partitions, false),
            ClusterEvent::ReadonlyChanged { partitions, readonly } => Work::SetReadonly(partitions, readonly),
        };
        vec![work]
    }

    /// Deleted streams whose files are still there. Try to remove them, and report those that are left.
    pub(crate) fn take_unremoved(&mut self) -> Vec<DeletedStream> {
        std::mem::take(&mut self.unremoved)
    }

    /// The files of these deleted streams could not be removed.
    pub(crate) fn keep_unremoved(&mut self, left: impl IntoIterator<Item = DeletedStream>) {
        self.unremoved.extend(left);
    }

    /// Whether files of deleted streams are left.
    pub(crate) fn has_unremoved(&self) -> bool {
        !self.unremoved.is_empty()
    }

    /// All work for the changes up to `index` is done, except for files that are left.
    pub(crate) fn on_carried_out(&mut self, index: LogIndex) {
        self.unreported = Some(index);
    }

    /// The index to report to the metadata as carried out, if there is news.
    pub(crate) fn take_report(&mut self) -> Option<LogIndex> {
        self.unreported.take_if(|_| self.unremoved.is_empty())
    }

    /// This server had fallen too far behind, so it compares everything here with the committed state.
    fn replace(&mut self, AllStreams { index, agreed, settings, here }: AllStreams) -> Vec<Work> {
        self.opened_at = Some(index);
        let agreed_ids: BTreeSet<StreamId> = agreed.iter().map(|stream| stream.id).collect();
        let (kept, gone): (Vec<_>, Vec<_>) = here.into_iter().partition(|stream| agreed_ids.contains(&stream.id));
        let kept: BTreeSet<StreamId> = kept.iter().map(|stream| stream.id).collect();
        let mut work = vec![Work::FollowMembers, Work::SetDefaults(settings)];
        work.extend(gone.into_iter().map(Work::Delete));
        work.extend(
            agreed.into_iter().map(
                |stream| {
                    if kept.contains(&stream.id) { Work::Renew(stream) } else { Work::Create(stream) }
                },
            ),
        );
        work.extend([Work::FollowGroups(None), Work::RemoveOrphans(index)]);
        work
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::StreamName;

    use super::*;

    fn deleted(id: u64) -> DeletedStream {
        DeletedStream { id: StreamId::new(id), name: StreamName::new("s").unwrap() }
    }

    fn changes() -> CommittedChanges {
        CommittedChanges::new(BrokerId::new("a").unwrap(), Vec::new())
    }

    fn paused(stream: u64) -> ChangedPartitions {
        let DeletedStream { id, name } = deleted(stream);
        ChangedPartitions { stream: id, name, partitions: Vec::new() }
    }

    #[track_caller]
    fn check(changes: &mut CommittedChanges, index: u64, event: ClusterEvent, expected: &[Work]) {
        let all = || panic!("nothing was replaced");
        assert_eq!(changes.work_for(LogIndex::new(index), event, all), expected);
    }

    #[test]
    fn changes_that_the_opened_state_contains_are_done_already() {
        let mut changes = changes();
        check(&mut changes, 3, ClusterEvent::PartitionsPaused(paused(1)), &[]);
        changes.on_opened(LogIndex::new(5));
        check(&mut changes, 5, ClusterEvent::PartitionsPaused(paused(1)), &[]);
        check(&mut changes, 6, ClusterEvent::PartitionsPaused(paused(1)), &[Work::SetPaused(paused(1), true)]);
        check(&mut changes, 5, ClusterEvent::StreamDeleted(deleted(1)), &[Work::Delete(deleted(1))]);
    }

    #[test]
    fn nothing_is_reported_while_files_are_left() {
        let mut changes = changes();
        changes.on_carried_out(LogIndex::new(4));
        changes.keep_unremoved([deleted(1)]);
        assert_eq!(changes.take_report(), None);
        assert_eq!(changes.take_unremoved(), [deleted(1)]);
        assert_eq!(changes.take_report(), Some(LogIndex::new(4)));
        assert_eq!(changes.take_report(), None);
    }

    #[test]
    fn after_a_replacement_deleted_streams_go_although_no_event_says_so() {
        let mut changes = changes();
        let index = LogIndex::new(9);
        check(&mut changes, 9, ClusterEvent::Replaced, &[Work::FollowMembers]);
        changes.on_opened(LogIndex::new(2));
        let all = || AllStreams { index, agreed: Vec::new(), settings: None, here: vec![deleted(1)] };
        let work = changes.work_for(index, ClusterEvent::Replaced, all);
        let rest = [Work::FollowGroups(None), Work::RemoveOrphans(index)];
        assert_eq!(
            work,
            [&[Work::FollowMembers, Work::SetDefaults(None), Work::Delete(deleted(1))], &rest[..]].concat()
        );
        check(&mut changes, 9, ClusterEvent::PartitionsPaused(paused(1)), &[]);
    }
}
