//! What a merge takes, for each relation between two streams.

use super::*;

const OWN: i64 = 1;
const SURVIVOR: i64 = 2;
const LOST: i64 = 3;

fn merge_of(cluster_id: &str, identity: i64) -> StoredSource {
    let cluster_id = cluster_id.to_owned();
    StoredSource { cluster_id, identity, targets: vec![0, 1], is_by_origin: true, ..StoredSource::default() }
}

/// A stream that has had the merges `ended`, and has the merges `present`.
fn stream(identity: i64, ended: &[StoredSource], present: &[StoredSource]) -> StoredStream {
    let mut stream = StoredStream { identity, merged: [ended, present].concat(), ..StoredStream::default() };
    note_merges(&mut stream);
    stream.merged = present.to_vec();
    stream
}

/// The first merge of `own`, which is in the cluster `here`, after a look at `source`.
fn followed(own: &StoredStream, source: &StoredStream) -> StoredSource {
    let theirs = SourceStream {
        identity: source.identity,
        history: source.history.clone(),
        merges: present_merges(source),
        ..SourceStream::default()
    };
    let names = Names { cluster_id: "here", stream: "", link: "us" };
    follow(own, &own.merged[0], &theirs, names, Timestamp::from_nanos(100))
}

fn ended(source: &StoredSource) -> Vec<i64> {
    source.recovery.iter().flat_map(|it| &it.ended).map(|it| it.origin).collect()
}

fn replacement() -> StoredStream {
    stream(OWN, &[], &[merge_of("us", SURVIVOR)])
}

fn survivor() -> StoredStream {
    stream(SURVIVOR, &[merge_of("eu", LOST)], &[merge_of("here", OWN)])
}

#[test]
fn an_ended_origin_is_planned_once() {
    let mut own = replacement();
    own.merged[0] = followed(&own, &survivor());
    assert_eq!(ended(&own.merged[0]), [LOST]);
    note_merges(&mut own);
    assert_eq!(followed(&own, &survivor()), own.merged[0]);
}

#[test]
fn a_merge_in_one_direction_takes_no_ended_origin() {
    let centre = stream(SURVIVOR, &[merge_of("eu", LOST)], &[]);
    let mut merge = followed(&replacement(), &centre);
    assert!(std::mem::take(&mut merge.shortfall).contains("run `links merge` for it in `us` too"));
    assert_eq!(merge, merge_of("us", SURVIVOR));
}

#[test]
fn an_origin_that_either_cluster_merges_makes_no_second_hop() {
    let hub = stream(SURVIVOR, &[], &[merge_of("eu", LOST), merge_of("here", OWN)]);
    let merge = followed(&replacement(), &hub);
    assert_eq!(merge.recovery, None);
    assert!(merge.shortfall.contains("`links remove`"), "{merge:?}");

    let own = stream(OWN, &[], &[merge_of("us", SURVIVOR), merge_of("eu", LOST)]);
    assert_eq!(followed(&own, &survivor()), merge_of("us", SURVIVOR));
}

#[test]
fn an_origin_that_would_arrive_in_other_partitions_is_left_and_named() {
    let folded = StoredSource { targets: vec![0, 0], ..merge_of("eu", LOST) };
    let merge = followed(&stream(OWN, &[folded], &[merge_of("us", SURVIVOR)]), &survivor());
    assert_eq!(merge.recovery, None);
    assert!(merge.shortfall.contains("other partitions"), "{merge:?}");
}

#[test]
fn nothing_is_recovered_from_a_merge_that_takes_a_restored_stream_for_its_ancestor() {
    let mut own = replacement();
    begin_origin(&mut own, vec![5, 5], Timestamp::from_nanos(50));
    let by_identity = StoredSource { is_by_origin: false, ..merge_of("here", OWN) };
    let merge = followed(&own, &stream(SURVIVOR, &[], &[by_identity]));
    assert_eq!(merge.recovery, None);
    assert!(merge.shortfall.contains("upgraded"), "{merge:?}");
}

#[test]
fn a_copy_of_a_copy_inherits_no_more_than_it_has() {
    let mut own = replacement();
    begin_origin(&mut own, vec![5, 5], Timestamp::from_nanos(50));
    begin_origin(&mut own, vec![3, 9], Timestamp::from_nanos(60));
    let ends = |origin| [0, 1, 2].map(|partition| inherited_end(&own, origin, partition).get());
    assert_eq!(ends(OWN), [3, 5, 0]);
    assert_eq!(ends(50), [3, 9, 0]);
    assert_eq!(own_origin(&own), 60);
}

#[test]
fn a_copy_of_a_stream_without_merges_keeps_its_origin() {
    let mut own = stream(OWN, &[], &[]);
    begin_origin(&mut own, vec![5], Timestamp::from_nanos(50));
    assert_eq!(own_origin(&own), OWN);
}
