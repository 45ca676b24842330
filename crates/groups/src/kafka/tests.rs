mod consumer_simulation;
mod consumers;
mod pending;
mod shares;
mod simulation;

use bytes::Bytes;
use liftbridge_coordinator::{Machine, Millis, Ticket};
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::{heartbeat, join_group, sync_group};
use liftbridge_types::Message;

use super::group::{Deferred, Joiner, Phase};
use super::record::{Committed, GroupRecord};
use super::rules::GroupRules;
use super::state::{Groups, OffsetChange};
use super::{Catalog, Committer, ConsumerHeartbeat, Partition, Topic};
use crate::outputs::tests::outputs;
use crate::{CopiedPosition, PositionCopy};

const GROUP: &str = "g";
const SESSION_MS: i32 = 10_000;
const REBALANCE_MS: i32 = 60_000;

/// The topics `a` and `b`, with the ids 0 and 1, and this many partitions each.
struct Topics(i32);

impl Catalog for Topics {
    fn find(&self, name: &str) -> Option<Topic> {
        let (stream_id, _) = (0..).zip(["a", "b"]).find(|(_, known)| *known == name)?;
        Some(Topic { name: name.to_owned(), stream_id, partition_count: self.0 })
    }

    fn is_visible(&self, _: &str) -> bool {
        true
    }
}

fn rules() -> GroupRules {
    GroupRules { first_rebalance_delay_ms: 0, ..GroupRules::default() }
}

fn join_request(member_id: &str, instance: Option<&str>) -> join_group::Request {
    join_group::Request {
        group_id: GROUP.to_owned(),
        session_timeout_ms: SESSION_MS,
        rebalance_timeout_ms: REBALANCE_MS,
        member_id: member_id.to_owned(),
        group_instance_id: instance.map(str::to_owned),
        protocol_type: "consumer".to_owned(),
        protocols: vec![join_group::JoinGroupRequestProtocol { name: "range".to_owned(), metadata: Bytes::new() }],
        reason: None,
    }
}

/// Gives each of these members its id as its assignment.
fn sync_request(member_id: &str, generation_id: i32, all: &[&str]) -> sync_group::Request {
    let assigned = |id: &&str| sync_group::SyncGroupRequestAssignment {
        member_id: (*id).to_owned(),
        assignment: id.to_string().into(),
    };
    let (group_id, member_id) = (GROUP.to_owned(), member_id.to_owned());
    sync_group::Request {
        group_id,
        generation_id,
        member_id,
        assignments: all.iter().map(assigned).collect(),
        ..Default::default()
    }
}

/// The groups that a new coordinator makes of these records.
fn replayed(rules: GroupRules, records: &[Message], now: Millis) -> Groups {
    let mut groups = Groups::new(rules, now);
    records
        .iter()
        .for_each(|record| groups.take_in(record.key.as_ref().unwrap(), &record.value, &record.headers).unwrap());
    groups.begin(now);
    groups
}

impl Groups {
    /// Joins without the first round for an id. The id of a new member is `-TICKET`, after its instance.
    fn join_as(&mut self, member_id: &str, instance: Option<&str>, ticket: Ticket) {
        let joiner =
            Joiner { version: if instance.is_some() { 9 } else { 3 }, unique: ticket.to_string(), ..Joiner::default() };
        self.join(&join_request(member_id, instance), &joiner, &Topics(2), ticket);
    }

    fn joined(&mut self) -> Vec<join_group::Response> {
        let answers = self.effects.answers.drain(..);
        answers
            .filter_map(|(_, answer)| if let Deferred::Join(joined) = answer { Some(joined) } else { None })
            .collect()
    }

    fn beat(&mut self, member_id: &str, instance: Option<&str>, generation_id: i32) -> ErrorCode {
        let (group_id, member_id, group_instance_id) =
            (GROUP.to_owned(), member_id.to_owned(), instance.map(str::to_owned));
        ErrorCode::of(
            &self.heartbeat(&heartbeat::Request { group_id, generation_id, member_id, group_instance_id }, &Topics(2)),
        )
    }

    fn commit_as(&mut self, member_id: &str, generation: i32, offset: i64) -> ErrorCode {
        let offsets = vec![(("t".to_owned(), 0), Committed { offset, ..Committed::default() })];
        self.commit(GROUP, Committer { generation, member_id, ..Committer::default() }, offsets)
            .map_or_else(|code| code, |codes| codes[0])
    }

    fn offset(&self) -> Option<i64> {
        Some(self.get(GROUP)?.offsets.values().next()?.committed.offset)
    }
}

/// A stable group of the members `-1` and `-2` in generation 2.
fn stable() -> Groups {
    let mut groups = Groups::new(rules(), 0);
    groups.join_as("", None, 1);
    groups.join_as("", None, 2);
    groups.join_as("-1", None, 3);
    groups.sync(&sync_request("-2", 2, &[]), None, 4);
    groups.sync(&sync_request("-1", 2, &["-1", "-2"]), None, 5);
    assert_eq!(groups.get(GROUP).unwrap().phase, Phase::Stable);
    groups.effects.answers.clear();
    groups
}

#[test]
fn a_new_member_first_gets_an_id_and_the_first_rebalance_waits_for_more() {
    let mut groups = Groups::new(GroupRules::default(), 0);
    groups.join(
        &join_request("", None),
        &Joiner { version: 4, client_id: "app".into(), unique: "x".into(), ..Joiner::default() },
        &Topics(2),
        1,
    );
    let [refused] = &groups.joined()[..] else { panic!("one answer") };
    assert_eq!((refused.error_code, refused.member_id.as_str()), (ErrorCode::MEMBER_ID_REQUIRED, "app-x"));
    groups.join_as("app-x", None, 2);
    groups.pass_time(2000);
    groups.join_as("", None, 3);
    groups.pass_time(4999);
    assert!(groups.joined().is_empty());
    groups.pass_time(5000);
    let listed = Vec::from_iter(
        groups.joined().iter().map(|it| (it.generation_id, it.members.len(), it.leader == it.member_id)),
    );
    assert_eq!(listed, [(1, 2, true), (1, 0, false)]);
}

#[test]
fn commits_are_taken_before_members_join_again_and_refused_afterwards() {
    let mut groups = stable();
    assert_eq!(
        [groups.commit_as("", -1, 1), groups.commit_as("-1", 1, 1)],
        [ErrorCode::UNKNOWN_MEMBER_ID, ErrorCode::ILLEGAL_GENERATION]
    );
    groups.leave(GROUP, [("-2", None)].into_iter());
    assert_eq!(
        [groups.beat("-1", None, 2), groups.commit_as("-1", 2, 7)],
        [ErrorCode::REBALANCE_IN_PROGRESS, ErrorCode::NONE]
    );
    groups.join_as("-1", None, 9);
    assert_eq!((groups.commit_as("-1", 3, 8), groups.offset()), (ErrorCode::REBALANCE_IN_PROGRESS, Some(7)));
}

#[test]
fn silent_members_and_a_leader_that_assigns_nothing_are_removed() {
    let mut groups = stable();
    groups.pass_time(9000);
    groups.beat("-1", None, 2);
    groups.pass_time(10_000);
    assert_eq!(
        [groups.beat("-1", None, 2), groups.beat("-2", None, 2)],
        [ErrorCode::REBALANCE_IN_PROGRESS, ErrorCode::UNKNOWN_MEMBER_ID]
    );
    groups.join_as("-1", None, 9);
    for now in (15_000..70_000).step_by(5000) {
        groups.pass_time(now);
        assert_eq!(groups.beat("-1", None, 3), ErrorCode::NONE);
    }
    groups.pass_time(70_000);
    assert_eq!(groups.get(GROUP).unwrap().phase, Phase::Empty);
}

#[test]
fn a_static_member_comes_back_without_a_rebalance_and_fences_its_former_process() {
    let mut groups = Groups::new(rules(), 0);
    groups.join_as("", Some("a"), 1);
    groups.sync(&sync_request("a-1", 1, &["a-1"]), None, 2);
    groups.effects.answers.clear();
    groups.join_as("", Some("a"), 3);
    let [joined] = &groups.joined()[..] else { panic!("one answer") };
    assert_eq!((joined.generation_id, joined.leader.as_str(), joined.skip_assignment), (1, "a-3", true));
    let mut next = replayed(rules(), &groups.effects.records, 0);
    for groups in [&mut groups, &mut next] {
        assert_eq!(
            [groups.beat("a-1", Some("a"), 1), groups.beat("a-3", Some("a"), 1)],
            [ErrorCode::FENCED_INSTANCE_ID, ErrorCode::NONE]
        );
        assert_eq!(groups.get(GROUP).unwrap().members["a-3"].assignment, "a-1");
    }
}

#[test]
fn offsets_stay_for_a_week_after_the_last_member_has_left() {
    const WEEK: Millis = 7 * 24 * 3_600_000;
    let mut groups = stable();
    groups.commit_as("-1", 2, 5);
    assert_eq!(groups.delete(GROUP), Err(ErrorCode::NON_EMPTY_GROUP));
    groups.pass_time(SESSION_MS.into());
    let mut next = replayed(rules(), &groups.effects.records, WEEK);
    next.pass_time(WEEK + 9999);
    assert_eq!(next.offset(), Some(5));
    next.pass_time(WEEK + 10_000);
    assert!(next.get(GROUP).is_none() && next.deadline().is_none());
    assert!(replayed(rules(), &[groups.effects.records, next.effects.records].concat(), 0).get(GROUP).is_none());
}

#[test]
fn groups_without_memory_refuse_what_is_new_and_go_on_with_the_rest() {
    let mut groups = replayed(GroupRules { bytes_max: 1, ..rules() }, &stable().effects.records, 0);
    groups.join_as("", None, 9);
    assert_eq!(groups.joined()[0].error_code, ErrorCode::GROUP_MAX_SIZE_REACHED);
    assert_eq!(
        [groups.commit_as("-1", 2, 1), groups.beat("-1", None, 2)],
        [ErrorCode::INVALID_COMMIT_OFFSET_SIZE, ErrorCode::NONE]
    );
}

#[test]
fn the_records_have_the_bytes_that_were_released() {
    let committed = Committed { stream_id: 4, offset: 5, leader_epoch: 6, metadata: "m".to_owned(), at: 7 };
    let offset = GroupRecord::Offset("g".to_owned(), ("t".to_owned(), 3), Some(committed)).encode();
    assert_eq!(offset.key.unwrap(), &b"\x02\x02g\x02t\0\0\0\x03\0"[..]);
    assert_eq!(offset.value, &b"\0\0\0\0\0\0\0\x04\0\0\0\0\0\0\0\x05\0\0\0\x06\x02m\0\0\0\0\0\0\0\x07\0"[..]);
    let member = |id: &[u8]| [b"\x03", id, b"\0\x01\x01\0\0\x27\x10\0\0\xea\x60\x01\x03", id, b"\0"].concat();
    let group =
        [&b"\x09consumer\0\0\0\x02\x06range\x03-1\0\0\0\0\0\0\0\0\x03"[..], &member(b"-1"), &member(b"-2"), b"\0"]
            .concat();
    assert_eq!(stable().effects.records.pop().unwrap().value, group);
}

fn offset_change(topic: &str, offset: Option<i64>) -> OffsetChange {
    let committed = offset.map(|offset| Committed { offset, ..Committed::default() });
    OffsetChange { group: GROUP.to_owned(), place: (topic.to_owned(), 0), committed }
}

#[test]
fn the_retention_of_restored_offsets_begins_at_the_restore() {
    let retention = rules().offsets_retention_ms;
    let mut groups = Groups::new(rules(), 10 * retention);
    groups.store_offsets(vec![offset_change("t", Some(40))]);
    let mut next = replayed(rules(), &groups.effects.records, 10 * retention);
    for groups in [&mut groups, &mut next] {
        groups.pass_time(11 * retention - 1);
        assert!(groups.get(GROUP).is_some());
        groups.pass_time(11 * retention);
        assert!(groups.get(GROUP).is_none());
    }
}

#[test]
fn a_group_with_members_takes_a_restore_and_refuses_a_move() {
    let mut groups = Groups::new(rules(), 0);
    groups.join_as("", None, 1);
    groups.store_offsets(vec![offset_change("t", Some(40))]);
    assert_eq!(
        groups.move_offsets(vec![offset_change("t", Some(0))], None, None, |_, _| true),
        Err(ErrorCode::NON_EMPTY_GROUP)
    );
    assert_eq!(Vec::from_iter(groups.get(GROUP).unwrap().offsets.values().map(|it| it.committed.offset)), [40]);
}

#[test]
fn a_group_is_deleted_with_its_last_offset_that_counts() {
    let (mut groups, counts) = (Groups::new(rules(), 0), |topic: &str, _: &Committed| topic != "gone");
    groups
        .move_offsets(["a", "b", "gone"].map(|topic| offset_change(topic, Some(1))).into(), None, None, counts)
        .unwrap();
    groups.move_offsets(vec![offset_change("a", None)], None, None, counts).unwrap();
    assert_eq!(groups.get(GROUP).unwrap().offsets.len(), 2);
    groups.move_offsets(vec![offset_change("b", None)], None, None, counts).unwrap();
    assert!(groups.get(GROUP).is_none() && replayed(rules(), &groups.effects.records, 0).get(GROUP).is_none());
}

#[test]
fn a_copy_replaces_a_copy_and_leaves_a_commit_alone_also_after_a_restart() {
    let (mut groups, mut records) = (Groups::new(rules(), 0), Vec::new());
    let [careful, replacing] = [false, true].map(|replaces_own| Some(PositionCopy { replaces_own }));
    for (copy, offset, kept) in
        [(careful, 1, 1), (careful, 2, 2), (None, 2, 2), (careful, 9, 2), (replacing, 9, 9), (careful, 7, 7)]
    {
        let copy = copy.map(|terms| CopiedPosition { terms, outputs: outputs([]) });
        groups.move_offsets(vec![offset_change("t", Some(offset))], None, copy.as_ref(), |_, _| true).unwrap();
        records.append(&mut groups.effects.records);
        groups = replayed(rules(), &records, 0);
        assert_eq!(Vec::from_iter(groups.get(GROUP).unwrap().offsets.values().map(|it| it.committed.offset)), [kept]);
    }
}
