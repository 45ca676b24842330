//! Damaged or missing files: the server starts with all metadata or refuses to start. It never starts with an empty
//! cluster.

use super::*;
use crate::member_file::{metadata_presence, note_joined};

#[test]
fn nothing_is_founded_where_there_is_data_already() {
    let may_not = MetadataOptions { may_found: false, ..options(1000) };
    assert!(matches!(Opened::try_on(&MemoryVolume::new(), &may_not), Err(OpenMetadataError::Missing)));
}

/// Creates enough streams and snapshots for two snapshot files and a log that continues the older one.
fn with_snapshots(volume: &dyn Volume) -> ClusterState {
    let opened = Opened::on(volume, 5);
    opened.propose(register("a")).unwrap();
    for number in 0..22 {
        let index = opened.propose(create(&format!("s{number:02}"), 1, Exactly(1))).unwrap();
        opened.metadata.carried_out(index);
    }
    opened.metadata.close();
    opened.metadata.state().clone()
}

fn snapshot_files(volume: &dyn Volume) -> Vec<String> {
    let mut names: Vec<String> =
        volume.directory("raft/snapshots").list().unwrap().into_iter().map(|file| file.name).collect();
    names.sort();
    names
}

#[test]
fn a_damaged_newest_snapshot_falls_back_to_the_one_before() {
    let volume = FaultyVolume::new(8);
    let state = with_snapshots(&volume);
    let files = snapshot_files(&volume);
    assert_eq!(files.len(), 2);
    volume.flip_bit(&format!("raft/snapshots/{}", files[1]), 30, 2).unwrap();
    assert_eq!(*Opened::on(&volume, 5).metadata.state(), state);
}

#[test]
fn damaged_metadata_is_refused_and_never_an_empty_cluster() {
    let volume = FaultyVolume::new(9);
    with_snapshots(&volume);
    for file in snapshot_files(&volume) {
        volume.flip_bit(&format!("raft/snapshots/{file}"), 30, 2).unwrap();
    }
    assert!(matches!(Opened::try_on(&volume, &options(5)), Err(OpenMetadataError::Unreachable)));
    volume.remove_directory("raft/snapshots").unwrap();
    assert!(matches!(Opened::try_on(&volume, &options(5)), Err(OpenMetadataError::Unreachable)));
}

/// Damages the log files in many ways after a clean stop, before the first snapshot. Either the streams are there or
/// the start is refused. An empty cluster would give the ids of lost streams, and their directories, to new streams.
#[test]
fn damage_at_the_end_of_the_log_is_never_taken_for_an_empty_cluster() {
    let closed = || {
        let volume = MemoryVolume::new();
        let opened = Opened::on(&volume, 1000);
        opened.propose(register("a")).unwrap();
        opened.propose(create("one", 1, Exactly(1))).unwrap();
        opened.propose(create("two", 1, Exactly(1))).unwrap();
        opened.metadata.close();
        volume
    };
    let check = |volume: &MemoryVolume, what: &str| {
        let with_data = MetadataOptions { may_found: false, ..options(1000) };
        if let Ok(opened) = Opened::try_on(volume, &with_data) {
            assert_eq!(opened.streams(), ["one", "two"], "{what}");
        }
    };
    let directory = closed().directory("raft");
    let file = directory.list().unwrap().into_iter().find(|file| file.name.ends_with(".log")).unwrap();
    for bytes in (0..file.bytes).step_by(7) {
        let volume = closed();
        volume.directory("raft").open(&file.name).unwrap().truncate(bytes).unwrap();
        check(&volume, &format!("cut to {bytes} bytes"));
        let volume = closed();
        let log = volume.directory("raft").open(&file.name).unwrap();
        let mut byte = [0];
        log.read_at(&mut byte, bytes).unwrap();
        log.append(bytes, &mut [std::io::IoSlice::new(&[byte[0] ^ 1])]).unwrap();
        check(&volume, &format!("bit flipped in byte {bytes}"));
    }
    for also_derived in [false, true] {
        let volume = closed();
        let directory = volume.directory("raft");
        for file in directory.list().unwrap() {
            if also_derived || file.name.ends_with(".log") {
                directory.remove(&file.name).unwrap();
            }
        }
        check(&volume, "log removed");
    }
}

/// If an operator repairs the damaged file or restores it from a backup, all metadata is there again.
#[test]
fn a_start_that_is_refused_changes_nothing() {
    let volume = FaultyVolume::new(10);
    let opened = Opened::on(&volume, 1000);
    opened.propose(register("a")).unwrap();
    opened.propose(create("one", 1, Exactly(1))).unwrap();
    let state = opened.metadata.state().clone();
    // After this, dropping the metadata writes nothing to the medium.
    volume.crash();
    drop(opened);
    let files = || {
        let mut files = volume.directory("raft").list().unwrap();
        files.sort_by(|one, other| one.name.cmp(&other.name));
        files
    };
    let before = files();
    let log = before.iter().rfind(|file| file.name.ends_with(".log")).unwrap();
    let flip = || volume.flip_bit(&format!("raft/{}", log.name), log.bytes - 5, 3).unwrap();
    flip();
    assert!(Opened::try_on(&volume, &options(1000)).is_err());
    assert_eq!(files(), before);
    flip();
    assert_eq!(*Opened::on(&volume, 1000).metadata.state(), state);
}

/// After two clean stops the metadata is in two snapshots, and the log continues the older one.
#[test]
fn after_clean_stops_no_snapshot_is_the_only_one() {
    let volume = FaultyVolume::new(11);
    let mut state = None;
    for name in ["one", "two", "three"] {
        let opened = Opened::on(&volume, 1000);
        opened.propose(register("a")).unwrap();
        let index = opened.propose(create(name, 1, Exactly(1))).unwrap();
        opened.metadata.carried_out(index);
        opened.metadata.close();
        state = Some(opened.metadata.state().clone());
    }
    let state = state.unwrap();
    let files = snapshot_files(&volume);
    assert_eq!(files.len(), 2);
    for path in files.iter().map(|file| format!("raft/snapshots/{file}")) {
        volume.flip_bit(&path, 40, 1).unwrap();
        let opened = Opened::on(&volume, 1000);
        assert_eq!(*opened.metadata.state(), state, "{path}");
        // After this, dropping the metadata writes nothing to the medium.
        volume.crash();
        drop(opened);
        volume.flip_bit(&path, 40, 1).unwrap();
    }
}

#[test]
fn snapshots_without_their_log_are_refused() {
    let volume = MemoryVolume::new();
    with_snapshots(&volume);
    let log = volume.directory("raft");
    for file in log.list().unwrap() {
        log.remove(&file.name).unwrap();
    }
    assert!(matches!(Opened::try_on(&volume, &options(5)), Err(OpenMetadataError::Forgetful)));
}

#[test]
fn a_flipped_bit_in_the_log_is_outlived_or_refused() {
    let log_file = |volume: &FaultyVolume| {
        let files = volume.directory("raft").list().unwrap();
        files.into_iter().find(|file| file.name.ends_with(".log")).expect("one segment holds it all")
    };
    let mut outlived = 0;
    let mut refused = 0;
    for step in 0.. {
        let volume = FaultyVolume::new(step);
        let state = with_snapshots(&volume);
        let file = log_file(&volume);
        let position = step * 61;
        if position >= file.bytes {
            break;
        }
        volume.flip_bit(&format!("raft/{}", file.name), position, 5).unwrap();
        match Opened::try_on(&volume, &options(5)) {
            Ok(opened) => {
                assert_eq!(*opened.metadata.state(), state, "byte {position} of {}", file.bytes);
                outlived += 1;
            }
            Err(_) => refused += 1,
        }
    }
    assert!(outlived > 0, "damage before what the newest snapshot needs is outlived");
    assert!(refused > 0, "damage of what is needed is refused");
}

/// A damaged file is rewritten while the state is in memory, and the next start has all of it.
#[test]
fn files_that_a_scrub_finds_damaged_are_written_anew() {
    for damaged in ["log", "newest snapshot", "older snapshot"] {
        let volume = FaultyVolume::new(12);
        with_snapshots(&volume);
        let opened = Opened::on(&volume, 1000);
        let index = opened.propose(create("last", 1, Exactly(1))).unwrap();
        opened.metadata.carried_out(index);
        let scrub = || opened.metadata.scrub(|_| ControlFlow::Continue(())).unwrap();
        assert_eq!(scrub(), Vec::<String>::new());

        let snapshots = snapshot_files(&volume);
        let logs = volume.directory("raft").list().unwrap().into_iter().filter(|file| file.name.ends_with(".log"));
        let log = logs.max_by(|one, other| one.name.cmp(&other.name)).unwrap();
        let (path, at) = match damaged {
            "log" => (format!("raft/{}", log.name), log.bytes - 5),
            "newest snapshot" => (format!("raft/snapshots/{}", snapshots[1]), 30),
            _ => (format!("raft/snapshots/{}", snapshots[0]), 30),
        };
        volume.flip_bit(&path, at, 2).unwrap();
        assert_eq!(scrub(), [path.as_str()], "{damaged}");
        // Closing waits until the files are rewritten.
        opened.metadata.close();
        assert_eq!(opened.metadata.damaged_files(), Vec::<String>::new(), "{damaged}");
        let state = opened.metadata.state().clone();
        drop(opened);
        let opened = Opened::on(&volume, 1000);
        assert_eq!(*opened.metadata.state(), state, "{damaged}");
        let found_again = opened.metadata.scrub(|_| ControlFlow::Continue(())).unwrap();
        assert_eq!(found_again, Vec::<String>::new(), "{damaged}: what a snapshot covers is of no use any more");
    }
}

/// A damaged `raft/member` would cost the server its place in the cluster at the next start.
#[test]
fn a_scrub_writes_what_a_server_was_told_when_it_joined_anew() {
    let volume = FaultyVolume::new(13);
    note_joined(&volume, raft_id(3), "c1").unwrap();
    let told = metadata_presence(&volume).unwrap();
    let opened = Opened::on(&volume, 1000);
    let scrub = || opened.metadata.scrub(|_| ControlFlow::Continue(())).unwrap();
    assert_eq!(scrub(), Vec::<String>::new());
    volume.flip_bit("raft/member", 25, 1).unwrap();
    assert_eq!(scrub(), ["raft/member"]);
    volume.directory("raft").remove("member").unwrap();
    assert_eq!(scrub(), ["raft/member"]);
    assert_eq!(scrub(), Vec::<String>::new());
    assert_eq!(metadata_presence(&volume).unwrap(), told);
}
