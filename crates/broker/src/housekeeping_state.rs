//! What `housekeeping` remembers: the files of former replicas, and how far links and the archive have followed the
//! partitions led here.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use liftbridge_metadata_raft::{Partition as AgreedPartition, TimedEnd, Tombstones};
use liftbridge_partition::{KeptCopy, LogKey};
use liftbridge_types::{ArchivePointer, Offset, Place, Timestamp};
use parking_lot::Mutex;

use crate::rules::kept_copies::CopyContent;
use crate::rules::tombstones::{LINK_ABSENCE_MAX, TRACKED_LINKS_MAX, waits_for};

/// The files of a former replica, and what is known about them.
#[derive(Clone, Debug)]
pub(crate) struct KnownCopy {
    pub(crate) files: KeptCopy,
    /// `None` until the files have been read.
    pub(crate) content: Option<CopyContent>,
    /// When it was found, and when to ask the leader next. Both are elapsed times.
    pub(crate) found_at: Duration,
    pub(crate) due_at: Duration,
    /// Whether the server's log has said that the leader lacks its messages.
    pub(crate) is_logged: bool,
}

/// The files of former replicas on this server, by directory.
#[derive(Debug, Default)]
pub(crate) struct KeptCopies {
    pub(crate) known: Mutex<BTreeMap<String, KnownCopy>>,
}

impl KeptCopies {
    pub(crate) fn add(&self, copies: impl IntoIterator<Item = KeptCopy>, now: Duration) {
        for files in copies {
            let mut known = self.known.lock();
            known.entry(files.directory()).or_insert(KnownCopy {
                files,
                content: None,
                found_at: now,
                due_at: now,
                is_logged: false,
            });
        }
    }
}

/// How far one link has copied one partition. The link counts as connected while a clone of this exists.
#[derive(Clone, Debug, Default)]
pub struct LinkProgress(Arc<AtomicU64>);

impl LinkProgress {
    /// The link has committed everything before `end`.
    pub fn advance(&self, end: Offset) {
        self.0.fetch_max(end.get(), Ordering::Relaxed);
    }

    fn is_connected(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}

/// The connections of one link to one partition.
#[derive(Debug)]
struct ServedLink {
    connections: Vec<LinkProgress>,
    seen_at: Timestamp,
    /// The removable end against which its last connection was checked.
    checked_end: Offset,
}

/// The links that this server has served as a leader, by partition and name.
#[derive(Debug, Default)]
pub(crate) struct ServedLinks(Mutex<BTreeMap<LogKey, BTreeMap<String, ServedLink>>>);

impl ServedLinks {
    /// A link begins to copy. It was checked against the removable end `checked_end`.
    pub(crate) fn add(&self, key: LogKey, name: &str, progress: &LinkProgress, checked_end: Offset, now: Timestamp) {
        let mut all = self.0.lock();
        let links = all.entry(key).or_default();
        if links.len() < TRACKED_LINKS_MAX || links.contains_key(name) {
            let new = ServedLink { connections: Vec::new(), seen_at: now, checked_end };
            let link = links.entry(name.to_owned()).or_insert(new);
            link.connections.retain(LinkProgress::is_connected);
            link.connections.push(progress.clone());
            link.seen_at = now;
            link.checked_end = checked_end;
        }
    }

    /// How far each link has copied the partition, and when it was last connected. A link is left out if the removable
    /// end has passed it between its check and its record: with a record, it would count as a first copy.
    pub(crate) fn progress(&self, partition: LogKey, state: &Tombstones, now: Timestamp) -> BTreeMap<String, TimedEnd> {
        let mut all = self.0.lock();
        let Some(links) = all.get_mut(&partition) else { return BTreeMap::new() };
        for link in links.values_mut().filter(|it| it.connections.iter().any(LinkProgress::is_connected)) {
            link.connections.retain(LinkProgress::is_connected);
            link.seen_at = now;
        }
        links.retain(|_, link| now.since(link.seen_at) < LINK_ABSENCE_MAX);
        let progress_of = |(id, link): (&String, &ServedLink)| {
            let end = Offset::new(link.connections.iter().map(|it| it.0.load(Ordering::Relaxed)).min()?);
            let is_passed = end.max(link.checked_end) < state.removable_end && !waits_for(state, id, end);
            (!is_passed).then(|| (id.clone(), TimedEnd { end, at: link.seen_at }))
        };
        links.iter().filter_map(progress_of).collect()
    }

    /// Forgets the partitions that this server does not lead any more.
    pub(crate) fn keep_only(&self, is_led: impl Fn(LogKey) -> bool) {
        self.0.lock().retain(|partition, _| is_led(*partition));
    }
}

/// How far the archived copy of one partition is compacted.
#[derive(Debug, Default)]
struct CompactedArchive {
    /// It has no value that a record before this offset replaces.
    end: Offset,
    /// The manifest of the last upload of the whole log, which may not be committed, and its `end`.
    next_manifest: Option<Place>,
    next_end: Offset,
}

/// How far this server has compacted the archive, by partition. The next leader uploads the whole log again.
#[derive(Debug, Default)]
pub(crate) struct CompactedArchives(Mutex<BTreeMap<LogKey, CompactedArchive>>);

impl CompactedArchives {
    /// The whole log was uploaded while it was compacted up to `end`.
    pub(crate) fn on_replaced(&self, partition: LogKey, pointer: &ArchivePointer, end: Offset) {
        let mut all = self.0.lock();
        let archive = all.entry(partition).or_default();
        archive.next_manifest = pointer.manifest;
        archive.next_end = end;
    }

    /// The archive has no value that a record before this offset replaces.
    pub(crate) fn end(&self, partition: LogKey, agreed: &AgreedPartition) -> Offset {
        let Some(manifest) = agreed.archived().and_then(|pointer| pointer.manifest) else { return Offset::MAX };
        let mut all = self.0.lock();
        let archive = all.entry(partition).or_default();
        if archive.next_manifest == Some(manifest) {
            archive.end = archive.next_end;
        }
        archive.end.max(agreed.tombstones_end())
    }

    /// Whether tombstones wait for the archive to lose their values.
    pub(crate) fn holds_back(&self, partition: LogKey, agreed: &AgreedPartition) -> bool {
        let waiting = agreed.tombstones.as_ref().and_then(|tombstones| tombstones.waiting);
        waiting.is_some_and(|waiting| waiting.end > self.end(partition, agreed))
    }

    /// Forgets the partitions that this server does not lead any more.
    pub(crate) fn keep_only(&self, is_led: impl Fn(LogKey) -> bool) {
        self.0.lock().retain(|partition, _| is_led(*partition));
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{PartitionId, StreamId};

    use super::*;

    #[test]
    fn a_link_that_the_removable_end_has_passed_since_its_check_is_not_recorded() {
        let key = (StreamId::new(1), PartitionId::default());
        let now = Timestamp::EPOCH;
        let state = |end| Tombstones { removable_end: Offset::new(end), ..Tombstones::default() };
        let links = ServedLinks::default();
        let progress = LinkProgress::default();
        progress.advance(Offset::new(30));
        links.add(key, "east", &progress, Offset::new(20), now);
        assert!(links.progress(key, &state(30), now).contains_key("east"));
        assert!(links.progress(key, &state(40), now).is_empty());

        // After a reset, it is a first copy.
        links.add(key, "east", &LinkProgress::default(), Offset::new(40), now);
        assert!(links.progress(key, &state(40), now).contains_key("east"));
    }
}
