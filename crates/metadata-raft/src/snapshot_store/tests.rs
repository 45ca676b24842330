use liftbridge_commitlog::{FaultyVolume, MasterKey, MemoryVolume, Volume};

use super::*;

fn index(number: u64) -> LogIndex {
    LogIndex::new(number)
}

fn store(volume: &dyn Volume, retain: usize) -> SnapshotStore {
    SnapshotStore::open(volume.directory("snapshots"), retain, EncryptionAtRest::default()).unwrap()
}

#[test]
fn golden_bytes_of_a_snapshot_file() {
    let volume = MemoryVolume::new();
    store(&volume, 2).write(index(7), b"body").unwrap();
    let file = volume.directory("snapshots").open("00000000000000000007.snapshot").unwrap();
    let mut bytes = vec![0; 64];
    let read = file.read_at(&mut bytes, 0).unwrap();
    assert_eq!(bytes[..16], *b"LBMS\x01\0\0\0\x04\0\0\0\0\0\0\0");
    assert_eq!(bytes[16..read], *b"\x0a\x67\xff\x80body");
}

#[test]
fn a_snapshot_is_read_back_by_the_next_life() {
    let volume = MemoryVolume::new();
    store(&volume, 2).write(index(7), b"seven").unwrap();
    store(&volume, 2).write(index(9), b"nine").unwrap();
    let next = store(&volume, 2);
    assert_eq!(next.kept(), [index(7), index(9)]);
    assert_eq!(next.read(index(7)).unwrap(), b"seven");
    assert_eq!(next.read(index(9)).unwrap(), b"nine");
}

#[test]
fn only_the_newest_are_kept() {
    let volume = MemoryVolume::new();
    let mut store = store(&volume, 2);
    for number in 1..=4 {
        store.write(index(number), b"body").unwrap();
    }
    assert_eq!(store.prune().unwrap(), Some(index(3)));
    assert_eq!(store.kept(), [index(3), index(4)]);
    assert_eq!(volume.directory("snapshots").list().unwrap().len(), 2);
}

#[test]
fn an_unfinished_snapshot_is_removed_and_no_obstacle() {
    let volume = MemoryVolume::new();
    volume.directory("snapshots").create("00000000000000000007.snapshot.unfinished").unwrap();
    let mut store = store(&volume, 2);
    assert!(store.kept().is_empty());
    assert!(volume.directory("snapshots").list().unwrap().is_empty());
    store.write(index(7), b"body").unwrap();
}

/// The process may end after a failed sync, and the power may fail later.
#[test]
fn snapshots_found_after_a_failed_sync_are_found_again_after_a_power_failure() {
    let check = |seed, operations| {
        let volume = FaultyVolume::new(seed);
        let mut first = store(&volume, 2);
        first.write(index(7), b"seven").unwrap();
        volume.fail_operation(operations, std::io::ErrorKind::Other);
        first.write(index(9), b"nine").err()?;
        let found = store(&volume, 2).kept().to_vec();
        volume.crash();
        assert_eq!(store(&volume, 2).kept(), found, "seed {seed}, after {operations} operations");
        Some(found.len())
    };
    for seed in 0..20 {
        let found: Vec<usize> = (0..).map_while(|operations| check(seed, operations)).collect();
        assert_eq!(found.last(), Some(&2), "the last thing that can fail is the sync of a name that is there");
    }
}

#[test]
fn every_flipped_bit_is_noticed() {
    let volume = FaultyVolume::new(1);
    let mut store = store(&volume, 2);
    store.write(index(7), b"body").unwrap();
    // The reserved bytes are not checked, because a later version may use them.
    for position in (0..24).filter(|position| !(5..8).contains(position)) {
        let path = "snapshots/00000000000000000007.snapshot";
        volume.flip_bit(path, position, 3).unwrap();
        let refused = store.read(index(7)).unwrap_err();
        let expected = matches!(refused, FramedReadError::Damaged { .. } | FramedReadError::NewerFormat { .. });
        assert!(expected, "byte {position}: {refused:?}");
        volume.flip_bit(path, position, 3).unwrap();
        store.read(index(7)).unwrap();
    }
}

#[test]
fn a_failed_write_leaves_the_older_snapshots() {
    let volume = FaultyVolume::new(2);
    let mut store = store(&volume, 2);
    store.write(index(1), b"one").unwrap();
    for after in 0.. {
        volume.fail_operation(after, io::ErrorKind::Other);
        if store.write(index(2), b"two").is_ok() {
            assert!(after > 3, "creating, writing, syncing and renaming were each visited");
            return;
        }
        volume.crash();
        store = SnapshotStore::open(volume.directory("snapshots"), 2, EncryptionAtRest::default()).unwrap();
        assert_eq!(store.read(index(1)).unwrap(), b"one");
    }
}

#[test]
fn an_encrypted_snapshot_takes_its_key_and_shows_nothing() {
    let volume = MemoryVolume::new();
    let key = |byte| MasterKey::new("first", &[byte; 32]).unwrap();
    let open = |keys| {
        let at_rest = EncryptionAtRest { keys: KeyRing::new(keys).unwrap(), encrypts: true };
        SnapshotStore::open(volume.directory("snapshots"), 2, at_rest).unwrap()
    };
    open(vec![key(1)]).write(LogIndex::new(5), b"what was agreed on").unwrap();
    assert_eq!(open(vec![key(1)]).read(LogIndex::new(5)).unwrap(), b"what was agreed on");
    for keys in [vec![], vec![key(2)]] {
        let refused = open(keys).read(LogIndex::new(5)).unwrap_err();
        assert!(matches!(refused, FramedReadError::Key { .. }), "{refused}");
    }
    let stored = read_framed(&*volume.directory("snapshots"), MAGIC, &file_name(LogIndex::new(5))).unwrap();
    assert!(!stored.windows(6).any(|window| window == b"agreed"));
}
