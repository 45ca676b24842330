use proptest::prelude::*;

use super::*;

type Members = BTreeMap<ConsumerId, BTreeSet<StreamName>>;

fn consumer(id: &str) -> ConsumerId {
    ConsumerId::new(id).unwrap()
}

/// Parses members written as `a: s t, b: t`.
fn members(text: &str) -> Members {
    let listed = text.split(", ").filter_map(|member| member.split_once(": "));
    let streams = |names: &str| names.split(' ').map(|name| StreamName::new(name).unwrap()).collect();
    listed.map(|(id, names)| (consumer(id), streams(names))).collect()
}

fn assigned(members: &Members, counts: &[(&str, u32)], so_far: &Assignment) -> Assignment {
    let count = |stream: &StreamName| {
        counts.iter().find(|(name, _)| *name == stream.as_str()).map_or(0, |(_, partitions)| *partitions)
    };
    assign(members, count, so_far)
}

/// Checks an assignment, written as `s: a b b; t: a`: the readers of each stream, by partition.
#[track_caller]
fn check(assignment: &Assignment, expected: &str) {
    let shown = assignment.streams().map(|(stream, readers)| {
        let readers: Vec<&str> = readers.iter().map(ConsumerId::as_str).collect();
        format!("{stream}: {}", readers.join(" "))
    });
    assert_eq!(shown.collect::<Vec<_>>().join("; "), expected);
}

/// How many partitions have another reader than before.
fn moved(before: &Assignment, after: &Assignment) -> usize {
    let readers_before =
        before.streams().flat_map(|(stream, readers)| (0..).zip(readers).map(move |one| (stream, one)));
    readers_before
        .filter(|(stream, (partition, reader))| {
            after.reader(stream.as_str(), PartitionId::new(*partition).unwrap()) != Some(reader)
        })
        .count()
}

fn load(assignment: &Assignment, id: &ConsumerId) -> usize {
    assignment.of(id).map(|(_, partitions)| partitions.len()).sum()
}

/// The example of the original Liftbridge server.
#[test]
fn a_member_that_reads_one_stream_gets_it_from_a_member_that_reads_two() {
    let counts = [("foo", 2), ("bar", 2)];
    let alone = assigned(&members("cons1: foo bar"), &counts, &Assignment::default());
    check(&alone, "bar: cons1 cons1; foo: cons1 cons1");
    let both = assigned(&members("cons1: foo bar, cons2: foo"), &counts, &alone);
    check(&both, "bar: cons1 cons1; foo: cons2 cons2");
    check(&assigned(&members("cons1: foo bar"), &counts, &both), "bar: cons1 cons1; foo: cons1 cons1");
}

#[test]
fn a_partition_moves_by_way_of_others_where_there_is_no_other() {
    let counts = [("s", 4), ("t", 2)];
    let before = assigned(&members("a: s, b: t"), &counts, &Assignment::default());
    check(&before, "s: a a a a; t: b b");
    let after = assigned(&members("a: s, b: s t, c: t"), &counts, &before);
    check(&after, "s: a a b b; t: c c");
    let after = assigned(&members("a: s, b: s t, c: t"), &[("s", 4), ("t", 1)], &before);
    check(&after, "s: a a b b; t: c");
}

#[test]
fn streams_that_come_go_grow_or_shrink_disturb_no_other() {
    let both = members("a: s t, b: s t");
    let before = assigned(&both, &[("s", 4)], &Assignment::default());
    check(&before, "s: a b a b");
    let more = assigned(&both, &[("s", 4), ("t", 3)], &before);
    check(&more, "s: a b a b; t: a b a");
    check(&assigned(&both, &[("s", 5), ("t", 3)], &more), "s: a b a b b; t: a b a");
    check(&assigned(&both, &[("s", 4)], &more), "s: a b a b");
    check(&assigned(&both, &[("t", 1)], &more), "t: a");
}

#[test]
fn without_members_or_without_streams_no_partition_is_assigned() {
    check(&assigned(&members(""), &[("s", 1)], &Assignment::default()), "");
    check(&assigned(&members("a: s"), &[], &Assignment::default()), "");
}

/// With one more consumer among a hundred, only the partitions it gets move.
#[test]
fn one_more_consumer_among_a_hundred_takes_one_partition_from_some() {
    let member = |number: u32| (consumer(&format!("consumer-{number}")), ["a", "b", "c", "d"]);
    let streams = |names: [&str; 4]| names.into_iter().map(|name| StreamName::new(name).unwrap()).collect();
    let hundred: Members = (0..100).map(member).map(|(id, names)| (id, streams(names))).collect();
    let counts = [("a", 250), ("b", 250), ("c", 250), ("d", 250)];
    let before = assigned(&hundred, &counts, &Assignment::default());
    let mut more = hundred.clone();
    more.extend([member(100)].map(|(id, names)| (id, streams(names))));
    let after = assigned(&more, &counts, &before);
    assert_eq!((moved(&before, &after), load(&after, &consumer("consumer-100"))), (9, 9));
}

const NAMES: [&str; 4] = ["s", "t", "u", "v"];

fn any_streams() -> impl Strategy<Value = BTreeSet<StreamName>> {
    proptest::sample::subsequence(&NAMES[..], 1..=4)
        .prop_map(|names| names.into_iter().map(|name| StreamName::new(name).unwrap()).collect())
}

fn any_members() -> impl Strategy<Value = Members> {
    proptest::collection::btree_map("[a-h]".prop_map(|id| consumer(&id)), any_streams(), 1..8)
}

fn any_counts() -> impl Strategy<Value = Vec<(&'static str, u32)>> {
    proptest::collection::vec(0..12u32, 4).prop_map(|counts| NAMES.into_iter().zip(counts).collect())
}

/// Checks that an assignment is even: a member that can give another one a partition, directly or through others, has
/// at most one partition more. The search for such chains is written independently of the tested code.
#[track_caller]
fn check_even(members: &Members, assignment: &Assignment) {
    let can_give = |from: &ConsumerId, to: &ConsumerId| {
        assignment.of(from).any(|(stream, _)| members.get(to).is_some_and(|streams| streams.contains(stream)))
    };
    let mut ways: BTreeSet<(&ConsumerId, &ConsumerId)> = BTreeSet::new();
    for from in members.keys() {
        ways.extend(members.keys().filter(|to| can_give(from, to)).map(|to| (from, to)));
    }
    for by in members.keys() {
        let longer = members.keys().flat_map(|from| members.keys().map(move |to| (from, to)));
        let longer: Vec<_> =
            longer.filter(|(from, to)| ways.contains(&(from, by)) && ways.contains(&(by, to))).collect();
        ways.extend(longer);
    }
    for (from, to) in ways {
        assert!(load(assignment, from) <= load(assignment, to) + 1, "{from} has more than {to}: {assignment:?}");
    }
}

proptest! {
    #[test]
    fn every_partition_has_a_reader_who_wants_it(members in any_members(), counts in any_counts()) {
        let assignment = assigned(&members, &counts, &Assignment::default());
        for (name, count) in counts {
            let is_read = members.values().any(|streams| streams.contains(name));
            let readers = assignment.streams().find(|(stream, _)| stream.as_str() == name).map(|(_, readers)| readers);
            prop_assert_eq!(readers.map_or(0, <[_]>::len), if is_read { count as usize } else { 0 });
            for reader in readers.unwrap_or_default() {
                prop_assert!(members[reader].contains(name));
            }
        }
    }

    #[test]
    fn an_assignment_is_even_whatever_it_was_before(
        before in any_members(),
        counts_before in any_counts(),
        after in any_members(),
        counts in any_counts(),
    ) {
        let so_far = assigned(&before, &counts_before, &Assignment::default());
        check_even(&before, &so_far);
        let assignment = assigned(&after, &counts, &so_far);
        check_even(&after, &assignment);
        prop_assert_eq!(assigned(&after, &counts, &assignment), assignment, "an even assignment stays as it is");
    }

    #[test]
    fn members_that_read_the_same_give_the_newcomer_its_share_and_no_more(
        count in 1..20usize,
        counts in any_counts(),
        streams in any_streams(),
    ) {
        let group = |count: usize| -> Members {
            (0..count).map(|number| (consumer(&format!("{number:02}")), streams.clone())).collect()
        };
        let all: usize = counts.iter().filter(|(name, _)| streams.contains(*name)).map(|(_, count)| *count as usize).sum();
        let before = assigned(&group(count), &counts, &Assignment::default());
        let after = assigned(&group(count + 1), &counts, &before);
        prop_assert_eq!(moved(&before, &after), all / (count + 1));
        // When the new consumer leaves, only its partitions move.
        let again = assigned(&group(count), &counts, &after);
        prop_assert_eq!(moved(&after, &again), all / (count + 1));
    }
}
