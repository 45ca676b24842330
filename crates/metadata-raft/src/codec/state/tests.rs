use proptest::prelude::*;

use super::*;
use crate::test_commands::*;

fn sample() -> ClusterState {
    let mut state = ClusterState::founded("c1".to_owned());
    let commands = [register("a"), create("s", 2, crate::ReplicaCount::Exactly(1)), pause("s", &[1], true, 9)];
    for (command, index) in commands.into_iter().zip(2..) {
        state.apply(LogIndex::new(index), command).unwrap();
    }
    state
}

/// A snapshot written by software of feature level 1.
const GOLDEN_OF_LEVEL_1: &[u8] = b"\x08\x01\x10\x04\x18\x02\x22\x01\x01\x32\x51\
    \x0a\x02c1\x10\x01\
    \x1a\x13\x0a\x01a\x12\x09localhost\x18\xcc\x48\x20\x02\
    \x22\x34\x08\x03\x12\x01s\x1a\x01s\x28\x01\x32\x00\x38\x01\x40\x01\
    \x4a\x0c\x08\x00\x12\x01\x00\x1a\x01\x00\x20\x03\x28\x03\
    \x4a\x14\x08\x00\x12\x01\x00\x1a\x01\x00\x20\x03\x28\x03\x30\x01\x42\x04\x08\x09\x10\x09";

#[test]
fn snapshots_of_level_1_are_read() {
    let state = ClusterState { feature_level: 1, digest: None, ..sample() };
    assert_eq!(decode_snapshot(GOLDEN_OF_LEVEL_1).unwrap().state, state);
}

fn sample_of_level_2() -> ClusterState {
    let mut state = sample();
    state.change_membership(added(2));
    for (command, index) in [start(2), create("t", 1, crate::ReplicaCount::Exactly(2))].into_iter().zip(5..) {
        state.apply(LogIndex::new(index), command).unwrap();
    }
    state
}

/// A snapshot written by software without digests. Its state is \xa6\x01 bytes long.
const GOLDEN_WITHOUT_DIGEST: &[u8] = b"\x08\x01\x10\x06\x18\x02\x22\x01\x01\x2a\x01\x02\x32\xa6\x01\
        \x0a\x02\x63\x31\x10\x02\
        \x1a\x19\x0a\x01\x32\x12\x09\x6c\x6f\x63\x61\x6c\x68\x6f\x73\x74\x18\xcc\x48\x20\x05\x28\x01\x38\x02\x40\x02\
        \x1a\x15\x0a\x01\x61\x12\x09\x6c\x6f\x63\x61\x6c\x68\x6f\x73\x74\x18\xcc\x48\x20\x02\x38\x01\
        \x22\x36\x08\x03\x12\x01\x73\x1a\x01\x73\x28\x01\x32\x00\x38\x01\x40\x01\x4a\x0c\x08\x01\x12\x01\x01\x1a\x01\x01\
        \x20\x03\x28\x03\x4a\x14\x08\x01\x12\x01\x01\x1a\x01\x01\x20\x03\x28\x03\x30\x01\x42\x04\x08\x09\x10\x09\x50\x01\
        \x22\x22\x08\x06\x12\x01\x74\x1a\x01\x74\x28\x02\x32\x00\x38\x01\x4a\x10\x08\x01\x12\x02\x01\x00\x1a\x01\x01\x20\
        \x06\x28\x06\x52\x01\x00\x50\x02\x2a\x0e\x08\x02\x12\x01\x32\x1a\x02\x64\x32\x22\x03\x68\x3a\x32\x30\x02";

#[test]
fn a_snapshot_without_a_digest_is_read_and_written_as_ever() {
    let state = ClusterState { digest: None, ..sample_of_level_2() };
    assert_eq!(encode_snapshot(LogIndex::new(6), 2, &[1], &[2], &state), GOLDEN_WITHOUT_DIGEST);
    assert_eq!(decode_snapshot(GOLDEN_WITHOUT_DIGEST).unwrap().state, state);
}

#[test]
fn golden_bytes_of_a_snapshot() {
    let mut golden = GOLDEN_WITHOUT_DIGEST.to_vec();
    golden[13] = 0xaf;
    golden.extend(b"\x39\x08\x07\x06\x05\x04\x03\x02\x01");
    let state = ClusterState { digest: Some(Digest::new(0x0102_0304_0506_0708)), ..sample_of_level_2() };
    assert_eq!(encode_snapshot(LogIndex::new(6), 2, &[1], &[2], &state), golden);
    assert_eq!(decode_snapshot(&golden).unwrap().state, state);
}

#[test]
fn a_snapshot_keeps_the_agreed_settings_and_the_state_of_tombstones() {
    use crate::{Command, DeclareSettings, HOUSEKEEPING_LEVEL, TimedEnd, Tombstones, TombstonesUpdate};

    let mut state = ClusterState { feature_level: HOUSEKEEPING_LEVEL, ..sample() };
    let declare = |rank| {
        Command::DeclareSettings(DeclareSettings { broker: life("a", 2), settings: [("age".to_owned(), rank)].into() })
    };
    let timed = TimedEnd { end: Offset::new(8), at: at(9) };
    let copies = [("c2".to_owned(), timed)].into();
    let tombstones = Tombstones { removable_end: Offset::new(4), waiting: Some(timed), copies, ..Default::default() };
    let epoch = state.streams.get("s").unwrap().partitions[0].epoch;
    let update = TombstonesUpdate { partition: partition_name("s", 3, 0), epoch, tombstones };
    for (command, index) in [Command::UpdateTombstones(vec![update]), declare(30), declare(7)].into_iter().zip(5..) {
        state.apply(LogIndex::new(index), command).unwrap();
    }
    let decoded = decode_snapshot(&encode_snapshot(LogIndex::new(7), 2, &[1], &[], &state)).unwrap().state;
    assert_eq!(decoded.agreed_settings().unwrap().rank_of("age"), Some(7));
    assert_eq!(decoded.streams.get("s").unwrap().partitions[0].tombstones_end(), Offset::new(4));
    assert_eq!(decoded, state);
}

#[test]
fn golden_bytes_of_a_broken_link() {
    use crate::codec::{decode_command, encode_command};
    use crate::{Command, NETWORK_LEVEL, ReportUnreachable};

    let mut state = ClusterState { feature_level: NETWORK_LEVEL, ..sample_of_level_2() };
    let lives = Vec::from_iter(state.brokers.iter().map(|(id, broker)| life(id.as_str(), broker.incarnation.get())));
    let report = ReportUnreachable { broker: lives[1].clone(), unreachable: vec![lives[0].clone()] };
    state.apply(LogIndex::new(7), Command::ReportUnreachable(report)).unwrap();
    let bytes = encode_snapshot(LogIndex::new(7), 2, &[1], &[2], &state);
    assert!(bytes.windows(4).any(|field| field == b"\x8a\x01\x012"), "{}", bytes.escape_ascii());
    assert_eq!(decode_snapshot(&bytes).unwrap().state, state);

    let command =
        Command::ReportUnreachable(ReportUnreachable { broker: life("a", 5), unreachable: vec![life("b", 6)] });
    let bytes = encode_command(command.clone());
    assert!(
        bytes.ends_with(b"\xca\x03\x0e\x0a\x05\x0a\x01a\x10\x05\x12\x05\x0a\x01b\x10\x06"),
        "{}",
        bytes.escape_ascii()
    );
    assert_eq!(decode_command(&bytes).unwrap(), command);
}

#[test]
fn golden_bytes_of_a_group() {
    let mut state = ClusterState { digest: None, ..sample_of_level_2() };
    state.apply(LogIndex::new(7), join("g", "c", &["s", "t"])).unwrap();
    state.apply(LogIndex::new(8), join_within(Some(3), "g", "d", &["t"])).unwrap();
    state.apply(LogIndex::new(9), unfenced(2, 5)).unwrap();
    state.apply(LogIndex::new(10), report("g", "c", "a", 8, 3)).unwrap();
    let bytes = encode_snapshot(LogIndex::new(10), 2, &[1], &[2], &state);
    let group = b"\x42\x39\x0a\x01g\x10\x08\x18\x01\x22\x01s\x22\x01t\
        \x2a\x09\x0a\x01c\x12\x02\x00\x01\x18\x07\x2a\x0b\x0a\x01d\x12\x01\x01\x18\x08\x20\xb8\x17\
        \x32\x04\x12\x02\x00\x00\x32\x05\x08\x01\x12\x01\x01\x3a\x01\x00\x40\x03\x48\x07";
    assert!(bytes.ends_with(group), "{}", bytes.escape_ascii());
    assert_eq!(decode_snapshot(&bytes).unwrap().state, state);
}

#[test]
fn golden_bytes_of_activity_still_to_be_published_and_of_members_that_were_put_out() {
    let mut state = ClusterState { digest: None, ..sample_of_level_2() };
    let commands = [
        crate::Command::RecordActivity(true),
        create("u", 1, crate::ReplicaCount::Exactly(1)),
        pause("u", &[0], true, 5),
        resume("u", &[0], 5),
        set_readonly("u", &[0], true, 5),
        join("g", "c", &["u"]),
        leave("g", "c", Some(20)),
        delete("u"),
        unfenced(2, 5),
        crate::Command::FenceBroker(life("a", 2)),
    ];
    for (command, index) in commands.into_iter().zip(7..) {
        state.apply(LogIndex::new(index), command).unwrap();
    }
    let bytes = encode_snapshot(LogIndex::new(16), 2, &[1], &[2], &state);
    let golden = b"J\x90\x01\
        \x0a\x09\x08\x08\x1a\x05\x0a\x01u\x10\x01\
        \x0a\x0c\x08\x09\x2a\x08\x0a\x01u\x12\x01\x00\x18\x01\
        \x0a\x0a\x08\x0a\x32\x06\x0a\x01u\x12\x01\x00\
        \x0a\x0c\x08\x0b\x3a\x08\x0a\x01u\x12\x01\x00\x18\x01\
        \x0a\x0d\x08\x0cB\x09\x0a\x01g\x12\x01c\x1a\x01u\
        \x0a\x0c\x08\x0dJ\x08\x0a\x01g\x12\x01c\x20\x01\
        \x0a\x05\x08\x0e\x22\x01u\
        \x0a\x09\x08\x0fR\x05\x0a\x01\x32\x10\x01\
        \x0a\x2c\x08\x10R\x05\x0a\x01a\x10\x02Z\x08\x0a\x01s\x20\x10\x2a\x01aZ\x0a\x0a\x01s\x10\x01\x20\x10\x2a\x01aZ\x0b\x0a\x01t\x1a\x01\x32\x20\x10\x2a\x01\x32\
        R\x09\x0a\x01g\x12\x01c\x1a\x01u";
    assert!(bytes.ends_with(golden), "{}", bytes.escape_ascii());
    assert_eq!(decode_snapshot(&bytes).unwrap().state, state);
}

fn wire() -> v1::MetadataSnapshot {
    v1::MetadataSnapshot::decode(&*encode_snapshot(LogIndex::new(4), 2, &[1], &[], &sample())).unwrap()
}

#[track_caller]
fn check_refused(change: impl FnOnce(&mut v1::MetadataSnapshot, &mut v1::MetadataState), expected: DecodeError) {
    let mut message = wire();
    let mut state = message.state.take().unwrap();
    change(&mut message, &mut state);
    message.state = Some(state);
    assert_eq!(decode_snapshot(&message.encode_to_vec()), Err(expected));
}

#[test]
fn snapshots_that_make_no_sense_are_refused() {
    let newer = |message, version, supported| DecodeError::NewerVersion { message, version, supported };
    check_refused(|message, _| message.version = 2, newer("MetadataSnapshot", 2, 1));
    check_refused(|_, state| state.feature_level = 99, newer("feature level", 99, FEATURE_LEVEL));
    check_refused(|_, state| state.feature_level = 0, DecodeError::Missing { field: "version" });
    let twice = |field| DecodeError::OutOfOrder { field };
    check_refused(|_, state| state.brokers.push(state.brokers[0].clone()), twice("brokers"));
    check_refused(|_, state| state.streams.push(state.streams[0].clone()), twice("streams"));
    let out_of_range = DecodeError::OutOfRange { field: "broker position", value: 1 };
    check_refused(|_, state| state.streams[0].partitions[1].isr.push(1), out_of_range.clone());
    check_refused(|_, state| state.streams[0].partitions[0].leader = Some(1), out_of_range);
    let group = |state: &mut v1::MetadataState, change: fn(&mut v1::GroupState)| {
        let member = v1::GroupMemberState { id: "c".to_owned(), streams: vec![0], joined_at: 1, timeout_ms: 0 };
        let mut group = v1::GroupState { id: "g".to_owned(), ..v1::GroupState::default() };
        (group.streams, group.members) = (vec!["s".to_owned()], vec![member]);
        change(&mut group);
        state.groups = vec![group];
    };
    let nothing = DecodeError::OutOfRange { field: "position in a group", value: 1 };
    check_refused(|_, state| group(state, |group| group.members[0].streams.push(1)), nothing.clone());
    check_refused(|_, state| group(state, |group| group.reporters.push(1)), nothing);
    let twice = DecodeError::OutOfOrder { field: "group streams or members" };
    check_refused(|_, state| group(state, |group| group.members.push(group.members[0].clone())), twice);
    let many = |state: &mut v1::MetadataState| {
        let partition = state.streams[0].partitions[0].clone();
        state.streams[0].partitions.resize(10_001, partition);
    };
    check_refused(|_, state| many(state), DecodeError::OutOfRange { field: "partitions", value: 10_001 });
    assert_eq!(
        decode_snapshot(&v1::MetadataSnapshot { version: 1, ..Default::default() }.encode_to_vec()),
        Err(DecodeError::Missing { field: "state" })
    );
}

proptest! {
    #[test]
    fn damaged_snapshots_are_decoded_or_refused(at in any::<prop::sample::Index>(), byte: u8) {
        let mut bytes = encode_snapshot(LogIndex::new(4), 2, &[1], &[], &sample());
        let position = at.index(bytes.len());
        bytes[position] = byte;
        let _ = decode_snapshot(&bytes);
    }
}
