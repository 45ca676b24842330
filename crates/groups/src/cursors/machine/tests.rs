use std::collections::BTreeMap;

use liftbridge_metadata_raft::{Assignment, CoordinatorReports, Group, GroupMember};
use liftbridge_types::{ConsumerId, GroupEpoch, GroupId, Message, StreamName, Timestamp};

use super::*;
use crate::cursors::InTransaction;
use crate::outputs::tests::outputs;
use crate::{CopiedPosition, PositionCopy};

const STREAM: StreamId = StreamId::new(3);
const AGREED: LogIndex = LogIndex::new(20);

fn name() -> CursorName {
    CursorName { cursor: "__group:g".to_owned(), stream: "orders".to_owned(), partition: 0 }
}

/// Group `g` as of epoch 12, with members as `id@epoch`.
fn group(members: &[(&str, u64)]) -> Group {
    let member = |(id, joined_at): &(&str, u64)| {
        let joined_at = GroupEpoch::new(*joined_at);
        (ConsumerId::new(id).unwrap(), GroupMember { streams: BTreeSet::new(), joined_at, timeout: None })
    };
    Group {
        id: GroupId::new("g").unwrap(),
        epoch: GroupEpoch::new(12),
        coordinator: None,
        coordinated_since: GroupEpoch::new(1),
        members: members.iter().map(member).collect::<BTreeMap<_, _>>(),
        assignment: Assignment::default(),
        reports: CoordinatorReports::default(),
    }
}

fn context(group: Option<&Group>) -> CursorContext<'_> {
    CursorContext { agreed: AGREED, stream: Some(STREAM), group }
}

fn by(id: &str, epoch: u64) -> GroupReader {
    let (group, consumer) = (GroupId::new("g").unwrap(), ConsumerId::new(id).unwrap());
    GroupReader { group, consumer, epoch: GroupEpoch::new(epoch) }
}

/// Commits the records that wait. Returns whether there were any.
fn store(coordinator: &mut Cursors) -> bool {
    let records = std::mem::take(&mut coordinator.effects.records);
    for Message { key, value, headers } in records.iter().cloned() {
        coordinator.replay(&Record { offset: Offset::ZERO, time: Timestamp::EPOCH, key, value, headers }).unwrap();
    }
    coordinator.on_committed();
    !records.is_empty()
}

/// Commits `position`, for a member or without naming one. Returns the group's position after that.
fn commit(
    coordinator: &mut Cursors,
    position: i64,
    member: Option<GroupReader>,
    members: &Group,
) -> Result<i64, CursorError> {
    let set = SetCursor {
        name: name(),
        position,
        stream: Some(STREAM),
        reset: false,
        member,
        connection_id: None,
        owner: None,
        transaction: None,
        copy: None,
    };
    let extent = PartitionExtent { log_end: Offset::new(100), given: None };
    coordinator.set(&set, None, Some(&extent), &context(Some(members)))?;
    store(coordinator);
    coordinator.find(&name(), None, &context(Some(members)))
}

#[test]
fn a_position_that_is_not_committed_counts_for_later_commits_and_is_forgotten_if_it_is_refused() {
    let mut coordinator = Cursors::new(PartitionId::default());
    let members = group(&[("a", 5)]);
    assert_eq!(commit(&mut coordinator, 4, Some(by("a", 5)), &members), Ok(4));
    let context = context(Some(&members));
    for position in [9, 7] {
        let member = Some(by("a", 5));
        let set = SetCursor {
            name: name(),
            position,
            stream: None,
            reset: false,
            member,
            connection_id: None,
            owner: None,
            transaction: None,
            copy: None,
        };
        coordinator.set(&set, None, None, &context).unwrap();
    }
    assert_eq!(coordinator.effects.records.len(), 1, "a group does not go back");
    assert!(coordinator.is_being_set(&name()));
    assert_eq!(
        (coordinator.find(&name(), None, &context), coordinator.find(&name(), Some(&by("a", 5)), &context)),
        (Ok(4), Ok(9))
    );
    coordinator.effects.records.clear();
    assert!(coordinator.rewind() && !coordinator.is_being_set(&name()));
    assert_eq!(commit(&mut coordinator, 7, Some(by("a", 5)), &members), Ok(7));
}

#[test]
fn a_member_that_was_put_out_commits_nothing_from_before_even_if_it_has_joined_again() {
    let mut coordinator = Cursors::new(PartitionId::default());
    let both = group(&[("a", 5), ("b", 12)]);
    assert_eq!(commit(&mut coordinator, 4, Some(by("a", 5)), &both), Ok(4));
    assert_eq!(
        commit(&mut coordinator, 5, Some(by("a", 12)), &both),
        Ok(5),
        "the group has changed, and it has stayed"
    );
    let refused = |id: &str| CursorError::NotInGroup { consumer: ConsumerId::new(id).unwrap(), group: "g".to_owned() };
    assert_eq!(commit(&mut coordinator, 9, Some(by("b", 11)), &both), Err(refused("b")), "that was in its former life");
    assert_eq!(commit(&mut coordinator, 9, Some(by("c", 12)), &both), Err(refused("c")));
    assert_eq!(commit(&mut coordinator, 9, None, &both), Ok(9), "existing clients do not say who they are");
}

#[test]
fn a_client_that_knows_more_than_this_broker_is_told_to_wait_and_not_that_it_is_wrong() {
    let mut coordinator = Cursors::new(PartitionId::default());
    let members = group(&[("a", 5)]);
    let behind = CursorError::Behind { named: LogIndex::new(21), agreed: AGREED };
    assert_eq!(commit(&mut coordinator, 4, Some(by("a", 21)), &members), Err(behind.clone()));
    let newer = SetCursor {
        name: name(),
        position: 4,
        stream: Some(StreamId::new(21)),
        reset: false,
        member: None,
        connection_id: None,
        owner: None,
        transaction: None,
        copy: None,
    };
    assert_eq!(coordinator.set(&newer, None, None, &context(Some(&members))), Err(behind.clone()));
    assert_eq!(coordinator.find(&name(), Some(&by("a", 21)), &context(Some(&members))), Err(behind));
}

#[test]
fn a_commit_from_before_the_stream_was_made_anew_does_not_count_in_the_new_one() {
    let mut coordinator = Cursors::new(PartitionId::default());
    let members = group(&[("a", 5)]);
    let anew = CursorContext { stream: Some(StreamId::new(9)), ..context(Some(&members)) };
    let mut commit = |epoch: u64| {
        // The member has the new stream's id, but read the earlier stream.
        let (stream, member) = (anew.stream, Some(by("a", epoch)));
        let set = SetCursor {
            name: name(),
            position: 4,
            stream,
            reset: false,
            member,
            connection_id: None,
            owner: None,
            transaction: None,
            copy: None,
        };
        coordinator.set(&set, None, None, &anew).unwrap();
        store(&mut coordinator)
    };
    assert!(!commit(8));
    assert!(commit(9), "the group has changed with the stream");
}

#[test]
fn a_position_in_a_transaction_holds_its_cursor_and_counts_only_with_the_commit_of_that_transaction() {
    let own = CursorName { cursor: "job".to_owned(), ..name() };
    let set = |name: &CursorName, position, member| SetCursor {
        name: name.clone(),
        position,
        stream: None,
        reset: false,
        member,
        connection_id: None,
        owner: None,
        transaction: None,
        copy: None,
    };
    let transaction = Transaction { producer: Default::default(), serial: 2 };
    let marker = |serial, outcome| Marker { producer: transaction.producer, serial, outcome };
    let late = CursorError::Late { partition: PartitionId::default() };
    for (serial, outcome, expected) in [(2, Outcome::Commit, 9), (2, Outcome::Abort, 5), (3, Outcome::Commit, 5)] {
        let mut coordinator = Cursors::new(PartitionId::default());
        coordinator.set(&set(&own, 5, None), None, None, &context(None)).unwrap();
        coordinator.set(&set(&own, 9, None), Some(transaction), None, &context(None)).unwrap();
        coordinator.end_transaction(&marker(1, Outcome::Commit), &outputs([]), |_| false);
        store(&mut coordinator);
        assert_eq!(coordinator.open_transactions(), [transaction]);
        assert_eq!(coordinator.set(&set(&own, 7, None), None, None, &context(None)), Err(late.clone()));
        coordinator.end_transaction(&marker(serial, outcome), &outputs([]), |_| false);
        assert_eq!(coordinator.find(&own, None, &context(None)), Err(late.clone()));
        store(&mut coordinator);
        assert_eq!(coordinator.find(&own, None, &context(None)), Ok(expected));

        let (unassigned, members) = (set(&name(), 9, Some(by("a", 12))), group(&[("a", 5)]));
        let refused = coordinator.set(&unassigned, Some(transaction), None, &context(Some(&members)));
        assert_eq!(refused, Err(CursorError::GroupStays { group: "g".to_owned() }));
    }
}

#[test]
fn a_transaction_cannot_have_the_result_of_a_message_that_the_group_has_passed() {
    let mut members = group(&[("a", 5)]);
    members.assignment.insert(StreamName::new("orders").unwrap(), vec![ConsumerId::new("a").unwrap()]);
    let mut coordinator = Cursors::new(PartitionId::default());
    let context = context(Some(&members));
    let mut set = |position, first: Option<u64>| {
        let producer = Default::default();
        let transaction = first.map(|first| InTransaction { producer, first_offset: Some(Offset::new(first)) });
        let (name, member) = (name(), Some(by("a", 12)));
        let set = SetCursor {
            name,
            position,
            stream: None,
            reset: false,
            member,
            connection_id: None,
            owner: None,
            transaction,
            copy: None,
        };
        coordinator.set(&set, first.map(|_| Transaction { producer, serial: 1 }), None, &context)
    };
    set(5, None).unwrap();
    assert_eq!(set(9, Some(5)), Err(CursorError::GroupStays { group: "g".to_owned() }));
    assert_eq!((set(9, Some(6)), set(9, Some(6))), (Ok(()), Ok(())));
}

#[test]
fn a_transaction_cannot_have_a_position_in_a_stream_that_is_deleted() {
    let (members, producer) = (group(&[("a", 5)]), Default::default());
    let set = SetCursor {
        name: name(),
        position: 9,
        stream: Some(STREAM),
        reset: false,
        member: Some(by("a", 12)),
        connection_id: None,
        owner: None,
        transaction: Some(InTransaction { producer, first_offset: None }),
        copy: None,
    };
    let deleted = CursorContext { stream: None, ..context(Some(&members)) };
    let refused =
        Cursors::new(PartitionId::default()).set(&set, Some(Transaction { producer, serial: 1 }), None, &deleted);
    assert_eq!(refused, Err(CursorError::GroupStays { group: "g".to_owned() }));
}

#[test]
fn a_copy_replaces_a_copy_and_leaves_a_commit_alone() {
    let mut coordinator = Cursors::new(PartitionId::default());
    let name = CursorName { cursor: "c".to_owned(), ..name() };
    let [careful, replacing] = [false, true].map(|replaces_own| Some(PositionCopy { replaces_own }));
    for (copy, position, kept) in
        [(careful, 1, 1), (careful, 2, 2), (None, 2, 2), (careful, 9, 2), (replacing, 9, 9), (careful, 7, 7)]
    {
        let copy = copy.map(|terms| CopiedPosition { terms, outputs: outputs([]) });
        let set = SetCursor { copy, ..plain(position) };
        coordinator.set(&set, None, None, &context(None)).unwrap();
        store(&mut coordinator);
        assert_eq!(coordinator.find(&name, None, &context(None)), Ok(kept));
    }
}

fn plain(position: i64) -> SetCursor {
    SetCursor {
        name: CursorName { cursor: "c".to_owned(), ..name() },
        position,
        stream: None,
        reset: false,
        member: None,
        connection_id: None,
        owner: None,
        transaction: None,
        copy: None,
    }
}

fn kept(coordinator: &Cursors) -> KeptCursor {
    coordinator.in_streams(|_| Some(STREAM)).next().unwrap()
}

#[test]
fn a_link_sees_a_transaction_until_it_sees_its_position() {
    let mut coordinator = Cursors::new(PartitionId::default());
    let transaction = Transaction { producer: Default::default(), serial: 1 };
    coordinator.set(&plain(4), Some(transaction), None, &context(None)).unwrap();
    store(&mut coordinator);
    let marker = Marker { producer: transaction.producer, serial: 1, outcome: Outcome::Commit };
    coordinator.end_transaction(&marker, &outputs([7]), |_| false);
    assert_eq!(kept(&coordinator).position, None);
    assert_eq!(kept(&coordinator).open_transaction, Some(transaction));
    store(&mut coordinator);
    assert_eq!(kept(&coordinator).position, Some(4));
    assert_eq!(kept(&coordinator).open_transaction, None);
}

#[test]
fn outputs_add_up_over_commits_and_copies_and_end_with_the_cursor() {
    let mut coordinator = Cursors::new(PartitionId::default());
    let set = |coordinator: &mut Cursors, request| {
        coordinator.set(&request, None, None, &context(None)).unwrap();
        store(coordinator);
    };
    set(&mut coordinator, plain(1));
    let plain_bytes = coordinator.table_use().share.used;
    for (serial, outcome) in [(1, Outcome::Commit), (2, Outcome::Abort), (3, Outcome::Commit)] {
        let producer = Default::default();
        coordinator.set(&plain(4), Some(Transaction { producer, serial }), None, &context(None)).unwrap();
        coordinator.end_transaction(&Marker { producer, serial, outcome }, &outputs([serial]), |_| false);
    }
    set(&mut coordinator, plain(5));
    assert_eq!(kept(&coordinator).outputs, outputs([1, 3]));
    assert!(coordinator.table_use().share.used > plain_bytes);

    for output in [1, 9] {
        let copy = CopiedPosition { terms: PositionCopy { replaces_own: true }, outputs: outputs([output]) };
        set(&mut coordinator, SetCursor { copy: Some(copy), ..plain(5) });
        assert!(kept(&coordinator).is_copy);
        assert_eq!(kept(&coordinator).outputs, outputs([1, 3, output]));
    }

    set(&mut coordinator, plain(-1));
    set(&mut coordinator, plain(6));
    assert_eq!(kept(&coordinator).outputs, outputs([]));
    assert_eq!(coordinator.table_use().share.used, plain_bytes);
}
