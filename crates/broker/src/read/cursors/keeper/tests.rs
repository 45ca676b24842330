use std::collections::BTreeMap;

use liftbridge_metadata_raft::{Assignment, CoordinatorReports, Group, GroupMember};
use liftbridge_types::{ConsumerId, GroupEpoch, GroupId, Timestamp};

use super::*;

const STREAM: StreamId = StreamId::new(3);
const AGREED: LogIndex = LogIndex::new(20);

fn log(leadership: u64, log_end: u64, high_watermark: u64) -> LedLog {
    LedLog { leadership, log_end: Offset::new(log_end), high_watermark: Offset::new(high_watermark) }
}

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

fn around(group: Option<&Group>) -> Circumstances<'_> {
    Circumstances { agreed: AGREED, stream: Some(STREAM), group }
}

fn by(id: &str, epoch: u64) -> GroupReader {
    let (group, consumer) = (GroupId::new("g").unwrap(), ConsumerId::new(id).unwrap());
    GroupReader { group, consumer, epoch: GroupEpoch::new(epoch) }
}

/// Takes in the record to store, as if it were committed at once.
fn store(keeper: &mut CursorKeeper, message: Option<Message>) {
    let Some(Message { key, value, headers }) = message else { return };
    let offset = keeper.next();
    keeper.take_in(&[Record { offset, time: Timestamp::EPOCH, key, value, headers }]);
}

/// Commits `position`, for a member or without naming one. Returns the group's position after that.
fn commit(
    keeper: &mut CursorKeeper,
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
    };
    let extent = PartitionExtent { log_end: Offset::new(100), given: None };
    let message = keeper.decide(&set, Some(&extent), &around(Some(members)))?;
    store(keeper, message);
    keeper.find(&name(), None, &around(Some(members)))
}

#[test]
fn nothing_is_said_before_all_that_a_leadership_began_with_is_committed() {
    let mut keeper = CursorKeeper::new(PartitionId::default());
    assert_eq!(keeper.committed(log(1, 7, 5)), None);
    assert_eq!(keeper.committed(log(1, 9, 6)), None);
    assert_eq!(keeper.committed(log(1, 9, 7)), Some(Offset::new(7)), "what came since has its own publishers");
    assert_eq!(keeper.committed(log(2, 9, 7)), None, "another one has led in between");
}

#[test]
fn a_cursor_is_set_by_one_at_a_time() {
    let mut keeper = CursorKeeper::new(PartitionId::default());
    let key = name().key();
    assert!(keeper.take_turn(&key));
    assert!(!keeper.take_turn(&key) && keeper.take_turn(&Bytes::from_static(b"another")));
    keeper.end_turn(&key);
    assert!(keeper.take_turn(&key));
}

#[test]
fn a_member_that_was_put_out_commits_nothing_from_before_even_if_it_has_joined_again() {
    let mut keeper = CursorKeeper::new(PartitionId::default());
    let both = group(&[("a", 5), ("b", 12)]);
    assert_eq!(commit(&mut keeper, 4, Some(by("a", 5)), &both), Ok(4));
    assert_eq!(commit(&mut keeper, 5, Some(by("a", 12)), &both), Ok(5), "the group has changed, and it has stayed");
    let refused = |id: &str| CursorError::NotInGroup { consumer: ConsumerId::new(id).unwrap(), group: "g".to_owned() };
    assert_eq!(commit(&mut keeper, 9, Some(by("b", 11)), &both), Err(refused("b")), "that was in its former life");
    assert_eq!(commit(&mut keeper, 9, Some(by("c", 12)), &both), Err(refused("c")));
    assert_eq!(commit(&mut keeper, 9, None, &both), Ok(9), "existing clients do not say who they are");
}

#[test]
fn a_client_that_knows_more_than_this_broker_is_told_to_wait_and_not_that_it_is_wrong() {
    let mut keeper = CursorKeeper::new(PartitionId::default());
    let members = group(&[("a", 5)]);
    let behind = CursorError::Behind { named: LogIndex::new(21), agreed: AGREED };
    assert_eq!(commit(&mut keeper, 4, Some(by("a", 21)), &members), Err(behind.clone()));
    let newer = SetCursor {
        name: name(),
        position: 4,
        stream: Some(StreamId::new(21)),
        reset: false,
        member: None,
        connection_id: None,
        owner: None,
    };
    assert_eq!(keeper.decide(&newer, None, &around(Some(&members))), Err(behind.clone()));
    assert_eq!(keeper.find(&name(), Some(&by("a", 21)), &around(Some(&members))), Err(behind));
}

#[test]
fn a_commit_from_before_the_stream_was_made_anew_does_not_count_in_the_new_one() {
    let mut keeper = CursorKeeper::new(PartitionId::default());
    let members = group(&[("a", 5)]);
    let anew = Circumstances { stream: Some(StreamId::new(9)), ..around(Some(&members)) };
    let mut commit = |epoch: u64| {
        // The member has the new stream's id, but read the earlier stream.
        let (stream, member) = (anew.stream, Some(by("a", epoch)));
        let set =
            SetCursor { name: name(), position: 4, stream, reset: false, member, connection_id: None, owner: None };
        keeper.decide(&set, None, &anew).unwrap().is_some()
    };
    assert!(!commit(8));
    assert!(commit(9), "the group has changed with the stream");
}
