//! Groups of the type `consumer`.

use liftbridge_kafka_codec::messages::consumer_group_heartbeat::Request;

use super::*;

/// A heartbeat with all fields, from a member that reads these partitions of the topic `a`.
pub(super) fn full(id: &str, member_epoch: i32, owns: &[i32]) -> ConsumerHeartbeat {
    let request = Request {
        group_id: GROUP.to_owned(),
        member_id: id.to_owned(),
        member_epoch,
        rebalance_timeout_ms: REBALANCE_MS,
        subscribed_topic_names: Some(vec!["a".to_owned()]),
        ..Request::default()
    };
    let owns = Some(owns.iter().map(|&number| Partition { stream_id: 0, number }).collect());
    ConsumerHeartbeat {
        request,
        joiner: Joiner { version: 1, ..Joiner::default() },
        owns,
        matching: Vec::new(),
        session_timeout_ms: 0,
    }
}

impl Groups {
    /// The epoch and the numbers of the partitions in the answer.
    fn hear(&mut self, beat: ConsumerHeartbeat) -> Result<(i32, Vec<i32>), ErrorCode> {
        let heard = self.consumer_heartbeat(&beat, &Topics(2))?;
        Ok((heard.epoch, heard.assigned.iter().flatten().map(|it| it.number).collect()))
    }
}

/// `x` has the epoch 1, and has to give the partition 1 to `y`.
fn reconciling() -> Groups {
    let mut groups = Groups::new(rules(), 0);
    assert_eq!(groups.hear(full("x", 0, &[])), Ok((1, vec![0, 1])));
    assert_eq!(groups.hear(full("y", 0, &[])), Ok((2, vec![])));
    assert_eq!(groups.hear(full("x", 1, &[0, 1])), Ok((1, vec![0])));
    groups
}

#[test]
fn a_partition_moves_after_its_release_and_the_next_coordinator_changes_nothing() {
    let mut groups = reconciling();
    assert_eq!(groups.hear(full("y", 2, &[])), Ok((2, vec![])));
    for _ in 0..2 {
        assert_eq!(groups.hear(full("x", 1, &[0])), Ok((2, vec![0])));
    }
    assert_eq!(groups.hear(full("y", 2, &[])), Ok((2, vec![1])));
    assert_eq!(groups.hear(full("x", 1, &[0, 1])), Err(ErrorCode::FENCED_MEMBER_EPOCH));
    assert_eq!(groups.hear(full("z", 2, &[])), Err(ErrorCode::UNKNOWN_MEMBER_ID));
    let mut next = replayed(rules(), &groups.effects.records, 0);
    assert_eq!(next.hear(full("y", 2, &[1])), Ok((2, vec![1])));
    assert_eq!((next.get(GROUP).unwrap().phase, next.effects.records.len()), (Phase::Stable, 0));
    assert_eq!(next.table_use().share.used, groups.table_use().share.used);
}

#[test]
fn slow_and_silent_members_are_removed_and_then_their_group() {
    let mut groups = reconciling();
    groups.pass_time(40_000);
    assert!(groups.hear(full("x", 1, &[0, 1])).and(groups.hear(full("y", 2, &[]))).is_ok());
    groups.pass_time(60_000);
    assert_eq!(groups.hear(full("y", 2, &[])), Ok((3, vec![0, 1])));
    groups.pass_time(105_000);
    assert_eq!(groups.get(GROUP).unwrap().phase, Phase::Empty);
    groups.pass_time(705_000);
    assert!(groups.get(GROUP).is_none() && replayed(rules(), &groups.effects.records, 0).get(GROUP).is_none());
}

#[test]
fn an_older_epoch_commits_only_what_the_member_has_had_since() {
    let (mut groups, stale) = (reconciling(), ErrorCode::STALE_MEMBER_EPOCH);
    groups.hear(full("x", 1, &[0])).unwrap();
    let codes = [("x", 1), ("x", 2), ("x", 3), ("y", 1), ("", -1)].map(|(id, epoch)| groups.commit_as(id, epoch, 1));
    assert_eq!(codes, [ErrorCode::NONE, ErrorCode::NONE, stale, stale, ErrorCode::UNKNOWN_MEMBER_ID]);
    assert_eq!([1, 2].map(|epoch| groups.get(GROUP).unwrap().check_fetch("x", epoch)), [Err(stale), Ok(())]);
    groups.hear(full("x", -1, &[])).unwrap();
    assert_eq!(groups.hear(full("y", 2, &[])), Ok((3, vec![0, 1])));
    assert_eq!(groups.commit_as("y", 2, 1), stale);
}

#[test]
fn an_instance_passes_to_the_next_process_only_after_its_release() {
    let mut groups = Groups::new(rules(), 0);
    let mut hear = |id, epoch| {
        let mut beat = full(id, epoch, &[]);
        beat.request.instance_id = Some("i".to_owned());
        groups.hear(beat)
    };
    assert_eq!(hear("x", 0), Ok((1, vec![0, 1])));
    assert_eq!(hear("y", 0), Err(ErrorCode::UNRELEASED_INSTANCE_ID));
    assert_eq!(hear("x", -2), Ok((-2, vec![])));
    assert_eq!(hear("y", 0), Ok((1, vec![0, 1])));
    assert_eq!(hear("x", 1), Err(ErrorCode::FENCED_INSTANCE_ID));
}

#[test]
fn range_gives_a_member_the_same_numbers_of_each_topic() {
    let mut groups = Groups::new(rules(), 0);
    let mut join = |id, assignor: &str| {
        let mut beat = ConsumerHeartbeat { matching: vec!["b".to_owned()], ..full(id, 0, &[]) };
        beat.request.server_assignor = Some(assignor.to_owned());
        groups.hear(beat).map(|(_, numbers)| numbers)
    };
    assert_eq!(join("x", "other"), Err(ErrorCode::UNSUPPORTED_ASSIGNOR));
    let numbers = ["x", "y", "x", "y"].map(|id| join(id, "range").unwrap());
    assert_eq!(numbers[2..], [[0, 0], [1, 1]]);
}

/// The topics that exist, with two partitions each.
struct Only<'a>(&'a str);

impl Catalog for Only<'_> {
    fn find(&self, name: &str) -> Option<Topic> {
        Topics(2).find(name).filter(|_| self.0.contains(name))
    }

    fn is_visible(&self, _name: &str) -> bool {
        true
    }
}

impl Groups {
    /// The stream of each partition that a member gets, if its pattern finds the `visible` ones of these topics.
    fn hear_pattern(&mut self, id: &str, existing: &str, visible: &str) -> Vec<i64> {
        let epoch = self.get(GROUP).and_then(|group| group.consumers.with_id(id)).map_or(0, |member| member.epoch);
        let mut beat =
            ConsumerHeartbeat { matching: visible.chars().map(String::from).collect(), ..full(id, epoch, &[]) };
        (beat.request.subscribed_topic_names, beat.request.subscribed_topic_regex) = (None, Some(".".to_owned()));
        let heard = self.consumer_heartbeat(&beat, &Only(existing)).unwrap();
        heard.assigned.unwrap().iter().map(|partition| partition.stream_id).collect()
    }
}

#[test]
fn new_and_deleted_topics_of_a_pattern_take_one_epoch_each() {
    let mut groups = Groups::new(rules(), 0);
    for (topics, streams, epoch) in [("", vec![], 2), ("ab", vec![0, 1], 3), ("b", vec![1], 4)] {
        for id in ["x", "y"] {
            assert_eq!(groups.hear_pattern(id, topics, topics), streams);
        }
        assert_eq!(groups.get(GROUP).unwrap().generation, epoch);
    }
}

#[test]
fn a_member_gets_no_share_of_a_new_topic_that_it_may_not_see() {
    let mut groups = Groups::new(rules(), 0);
    let beats = [("y", ""), ("x", "a"), ("y", ""), ("x", "a")];
    assert_eq!(beats.map(|(id, visible)| groups.hear_pattern(id, "a", visible).len()), [0, 1, 0, 2]);
}

#[test]
fn a_refused_join_changes_nothing() {
    assert!([full("", 0, &[]), full("x", 0, &[1]), full("x", -2, &[])].iter().all(|it| it.broken_rule().is_some()));
    for rules in [GroupRules { bytes_max: 10_000, ..rules() }, GroupRules { record_bytes_max: 10_000, ..rules() }] {
        let mut groups = Groups::new(rules, 0);
        assert_eq!(
            groups.consumer_heartbeat(&full("x", 0, &[]), &Topics(1000)),
            Err(ErrorCode::GROUP_MAX_SIZE_REACHED)
        );
        assert!(groups.get(GROUP).is_none() && groups.effects.records.is_empty());
    }
    // The metadata of these classic members is no subscription.
    let mut classic = stable();
    assert_eq!(classic.hear(full("x", 0, &[])), Err(ErrorCode::GROUP_ID_NOT_FOUND));
    assert_eq!(classic.beat("-1", None, 2), ErrorCode::NONE);
    let mut groups = reconciling();
    groups.join_as("", None, 1);
    assert_eq!(groups.joined()[0].error_code, ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
}

#[test]
fn the_records_have_the_bytes_of_the_manual() {
    let records = reconciling().effects.records;
    let [_, _, epoch, y, x] = &records[..] else { panic!("five records") };
    assert_eq!(epoch.key.as_deref().unwrap(), b"\x03\x02g\x01\0\0\0\0\0");
    assert_eq!(epoch.value, &b"\0\0\0\x02\0\0\0\0\0\0\0\0\0"[..]);
    assert_eq!(y.key.as_deref().unwrap(), b"\x04\x02g\x01\0\0\0\x01\0");
    let profile = b"\x02x\0\0\x01\x01\0\0\xea\x60\x02\x02a\x01\0\x02\x02a\0\0\0\0\0\0\0\0\0\0\0\x02\0\0\0\0\0\x01\0";
    let only = |number| [&[2][..], &[0; 8], &[0, 0, 0, number], &[0, 0, 0, 1, 0]].concat();
    assert_eq!(x.value, [&profile[..], b"\0\0\0\x01\0\0\0\0", &only(0), &only(1), b"\0"].concat());
}
