//! The feature level on the medium: when it rises, and when it stays.

use super::*;
use crate::cluster_state::{CLUSTER_LEVEL, FEATURE_LEVEL, JOURNAL_LEVEL};
use crate::codec::decode_snapshot;
use crate::raft_storage::SNAPSHOT_DIRECTORY;
use crate::snapshot_store::SnapshotStore;

fn held(volume: &dyn Volume) -> Opened {
    Opened::try_on(volume, &MetadataOptions { new_feature_level: CLUSTER_LEVEL, ..options(1000) }).unwrap()
}

/// Registers the only server, and returns the index of the last entry that this leads to.
fn register_at(opened: &Opened, level: u32) -> LogIndex {
    opened.propose(start_as(1, |member| member.feature_level = level)).unwrap();
    // The second rejection is stored behind the command that raises the level, if there is one.
    (0..2).for_each(|_| drop(opened.propose(Command::SetFeatureLevel(0)).unwrap_err()));
    opened.metadata.streams().0
}

fn journal_allowed(opened: &Opened) -> mpsc::Receiver<()> {
    let (sender, allowed) = mpsc::channel();
    opened.metadata.once_level_is_stored(JOURNAL_LEVEL, move || sender.send(()).unwrap_or_default());
    allowed
}

fn snapshot_levels(volume: &dyn Volume) -> Vec<u32> {
    let store = SnapshotStore::open(volume.directory(SNAPSHOT_DIRECTORY), 2, EncryptionAtRest::default()).unwrap();
    let level = |index: &LogIndex| decode_snapshot(&store.read(*index).unwrap()).unwrap().state.feature_level();
    store.kept().iter().map(level).collect()
}

#[test]
fn a_new_cluster_has_its_level_stored_from_the_start() {
    let volume = MemoryVolume::new();
    journal_allowed(&Opened::on(&volume, 1000)).try_recv().unwrap();
    assert_eq!(snapshot_levels(&volume), [FEATURE_LEVEL]);
}

#[test]
fn replaying_a_log_does_not_raise_the_level() {
    let volume = MemoryVolume::new();
    let first = held(&volume);
    register_at(&first, CLUSTER_LEVEL);
    first.metadata.close();
    let second = Opened::on(&volume, 1000);
    second.metadata.carried_out(register_at(&second, CLUSTER_LEVEL));
    let allowed = journal_allowed(&second);
    second.metadata.close();
    assert_eq!(second.metadata.state().feature_level(), CLUSTER_LEVEL);
    assert_eq!(snapshot_levels(&volume), [CLUSTER_LEVEL; 2]);
    allowed.try_recv().unwrap_err();
}

#[test]
fn a_level_counts_as_stored_when_no_snapshot_has_a_lower_one() {
    let volume = MemoryVolume::new();
    let first = held(&volume);
    let allowed = journal_allowed(&first);
    let index = register_at(&first, FEATURE_LEVEL);
    assert_eq!(first.metadata.state().feature_level(), FEATURE_LEVEL);
    allowed.try_recv().expect_err("no snapshot may contain what was not carried out");
    first.metadata.carried_out(index);
    allowed.recv().unwrap();
    assert_eq!(snapshot_levels(&volume), [FEATURE_LEVEL]);
    first.metadata.close();
    journal_allowed(&held(&volume)).try_recv().expect("it is known at once at the next start");
}

#[test]
fn a_level_that_is_only_in_the_log_is_stored_after_the_next_start() {
    let volume = MemoryVolume::new();
    let first = held(&volume);
    register_at(&first, FEATURE_LEVEL);
    first.metadata.close();
    assert_eq!(snapshot_levels(&volume), [CLUSTER_LEVEL]);
    let second = held(&volume);
    let allowed = journal_allowed(&second);
    allowed.try_recv().unwrap_err();
    second.metadata.carried_out(second.recovery.index);
    allowed.recv().unwrap();
    assert_eq!(snapshot_levels(&volume), [FEATURE_LEVEL]);
}
