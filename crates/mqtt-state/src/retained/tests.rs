use liftbridge_auth::Owner;
use liftbridge_types::{LeaderEpoch, Offset};

use super::*;
use crate::position::partition;
use crate::table::testing::reloaded;
use crate::{
    Candidate, CandidateReport, EpochOffset, Fate, PartitionOffset, ServerRun, SessionKey, TopicMessage, TopicStreams,
};

fn message(topic: &str, payload: impl Into<Bytes>) -> RoutedMessage {
    RoutedMessage {
        message: TopicMessage { topic: topic.to_owned(), payload: payload.into(), ..TopicMessage::default() },
        streams: TopicStreams { default: "m".to_owned() },
        publisher: SessionKey::default(),
        owner: Some(Owner::user("u")),
    }
}

fn put(retained: &mut Retained, routed: RoutedMessage) {
    retained.handle(RetainedRequest::Put(routed)).unwrap();
}

fn at(epoch: u64, offset: u64) -> EpochOffset {
    EpochOffset { epoch: LeaderEpoch::new(epoch), offset: Offset::new(offset) }
}

fn id(number: u64) -> CandidateId {
    CandidateId { server: ServerRun { id: "a".to_owned(), incarnation: 2 }, number }
}

/// Adds a candidate for the topic `t`, while the log ends at 5.
fn propose(retained: &mut Retained, number: u64, payload: &'static str) {
    let candidate = Candidate { number, routed: message("t", payload), partition: partition(7, 0), log_end: at(3, 5) };
    let report = CandidateReport { server: id(0).server, fates: Vec::new(), candidates: vec![candidate] };
    assert!(retained.take_report(report).is_empty());
}

fn report(retained: &mut Retained, number: u64, fate: Fate) {
    retained.take_report(CandidateReport { server: id(0).server, fates: vec![(number, fate)], candidates: Vec::new() });
}

fn stored(offset: u64) -> Fate {
    Fate::Stored(PartitionOffset { partition: partition(7, 0), offset: Offset::new(offset) })
}

fn read_at(position: EpochOffset) -> ReadRetained {
    let filter = "#".to_owned().try_into().unwrap();
    ReadRetained { filter, after: String::new(), positions: [(partition(7, 0), position)].into() }
}

fn payloads_at(retained: &Retained, position: EpochOffset) -> Vec<Bytes> {
    retained.read(&read_at(position)).messages.into_iter().map(|routed| routed.message.payload).collect()
}

fn newest(retained: &Retained) -> Vec<Bytes> {
    payloads_at(retained, at(3, 100))
}

#[test]
fn the_records_keep_their_bytes() {
    const MESSAGE: &[u8] = b"\x01t\x01p\0\0\0\0\0\0\0\0\x01m\0\0\x01\x06user:u\x06";
    let mut retained = Retained { now: 3, ..Retained::default() };
    put(&mut retained, message("t", "p"));
    propose(&mut retained, 9, "p");
    report(&mut retained, 9, stored(6));
    let records = retained.effects().records.iter().map(|it| (it.key.as_deref().unwrap()[3], it.value.to_vec()));
    let expected = [
        (0, [b"\x01", MESSAGE].concat()),
        (1, [b"\x02\x01", MESSAGE, b"\x01a\x02\x09\x07\0\x03\x05"].concat()),
        (0, [b"\x02\0", MESSAGE, b"\x07\0\x03\x06"].concat()),
        (1, Vec::new()),
    ];
    assert_eq!(Vec::from_iter(records), expected);
}

#[test]
fn the_last_message_in_the_log_wins_in_any_order_of_the_reports() {
    for (last, expected) in [("off", vec![Bytes::from("off")]), ("", Vec::new())] {
        for order in [[1, 2], [2, 1]] {
            let mut retained = Retained::default();
            propose(&mut retained, 2, last);
            propose(&mut retained, 1, "on");
            for number in order {
                report(&mut retained, number, stored(5 + number));
                retained = reloaded(&mut retained, 0);
            }
            assert_eq!(newest(&retained), expected);
            assert_eq!(retained.table_use().share.used == 0, last.is_empty());
        }
    }
}

#[test]
fn a_message_that_the_stream_refuses_changes_nothing() {
    let mut retained = Retained::default();
    put(&mut retained, message("t", "old"));
    propose(&mut retained, 1, "new");
    report(&mut retained, 1, Fate::NotStored);
    assert_eq!(newest(&reloaded(&mut retained, 0)), ["old"]);
}

#[test]
fn a_subscriber_gets_the_value_from_before_its_position() {
    let mut retained = Retained::default();
    for (number, payload) in (0..).zip(["0", "1", "2"]) {
        propose(&mut retained, number, payload);
        report(&mut retained, number, stored(5 + number));
    }
    assert_eq!(payloads_at(&retained, at(3, 6)), ["0"]);
    assert_eq!(payloads_at(&retained, at(3, 7)), ["1"]);
    retained.pass_time(1000);
    assert_eq!(payloads_at(&retained, at(3, 7)), [""; 0], "it gets 2 from the stream");
    assert_eq!(payloads_at(&retained, at(4, 7)), [""; 0], "a later leader may have appended 2");
    retained.pass_time(30_000);
    assert_eq!(payloads_at(&retained, at(4, 7)), ["2"], "the log of a later leader may lack 2");
}

#[test]
fn a_read_waits_only_for_earlier_candidates_that_may_be_before_its_position() {
    let mut retained = Retained::default();
    let early_turn = retained.turn_to_read();
    propose(&mut retained, 1, "on");
    let turn = retained.turn_to_read();
    assert!(retained.must_wait(&read_at(at(3, 6)), turn));
    assert!(!retained.must_wait(&read_at(at(3, 5)), turn));
    assert!(!retained.must_wait(&read_at(at(3, 6)), early_turn));
    report(&mut retained, 1, stored(5));
    assert!(!retained.must_wait(&read_at(at(3, 6)), turn));

    propose(&mut retained, 2, "without a leader");
    retained.pass_time(8000);
    assert!(!retained.must_wait(&read_at(at(3, 6)), retained.turn_to_read()));
}

#[test]
fn an_expired_value_still_hides_an_earlier_candidate() {
    let mut retained = Retained::default();
    propose(&mut retained, 1, "earlier");
    let mut routed = message("t", "brief");
    routed.message.properties.expiry_seconds = Some(1);
    let candidate = Candidate { number: 2, routed, partition: partition(7, 0), log_end: at(3, 5) };
    retained.take_report(CandidateReport { server: id(0).server, fates: Vec::new(), candidates: vec![candidate] });
    report(&mut retained, 2, stored(6));
    retained.pass_time(1000);
    report(&mut retained, 1, stored(5));
    assert_eq!(newest(&retained), [""; 0]);
    assert_eq!(retained.table_use().share.used, 0);
}

#[test]
fn a_later_message_wins_although_an_unclean_election_gave_it_a_lower_offset() {
    let mut retained = Retained::default();
    for (number, payload, offset) in [(1, "lost", 50), (2, "later", 8)] {
        propose(&mut retained, number, payload);
        report(&mut retained, number, stored(offset));
    }
    assert_eq!(newest(&retained), ["later"]);
}

#[test]
fn the_log_is_searched_for_the_candidates_of_a_lost_server() {
    for (finding, expected) in [
        (Finding::At(Offset::new(6)), "new"),
        (Finding::GapBefore(Offset::new(6)), "new"),
        (Finding::GapBefore(Offset::new(5)), "old"),
        (Finding::Missing, "old"),
    ] {
        let mut retained = Retained::default();
        put(&mut retained, message("t", "old"));
        propose(&mut retained, 1, "new");
        let mut retained = reloaded(&mut retained, 0);
        assert!(retained.due_searches(|_| false).is_empty());
        assert_eq!(retained.due_searches(|_| true)[&partition(7, 0)].start, Offset::new(5));
        retained.on_searched(&id(1), finding, at(3, 9));
        assert!(!retained.must_wait(&read_at(at(4, 9)), retained.turn_to_read()));
        assert_eq!(newest(&retained), [expected]);
    }
}

#[test]
fn a_candidate_that_a_search_has_missed_can_still_be_stored_for_a_while() {
    let missed = || {
        let mut retained = Retained::default();
        propose(&mut retained, 1, "late");
        report(&mut retained, 1, Fate::Unknown);
        retained.on_searched(&id(1), Finding::Missing, at(3, 9));
        retained
    };
    let mut retained = missed();
    assert!(retained.must_wait(&read_at(at(3, 10)), retained.turn_to_read()));
    retained.pass_time(1000);
    assert_eq!(retained.due_searches(|_| false)[&partition(7, 0)].start, Offset::new(9));
    report(&mut retained, 1, stored(9));
    assert_eq!(newest(&retained), ["late"]);

    let mut retained = missed();
    retained.pass_time(120_000);
    retained.on_searched(&id(1), Finding::Missing, at(3, 9));
    assert_eq!(retained.table_use().share.used, 0);
}

/// The topic gets on, off and on. The first is committed at 5, and the others are late.
#[test]
fn a_search_that_finds_an_earlier_message_with_the_same_content_does_not_end_a_candidate() {
    for first_finding in [Finding::At(Offset::new(5)), Finding::GapBefore(Offset::new(6))] {
        for is_reported in [true, false] {
            let mut retained = Retained::default();
            (1..).zip(["on", "off", "on"]).for_each(|(number, payload)| propose(&mut retained, number, payload));
            report(&mut retained, 1, stored(5));
            retained.on_searched(&id(3), first_finding, at(3, 6));
            report(&mut retained, 2, stored(6));
            if is_reported {
                report(&mut retained, 3, stored(7));
            } else {
                retained.on_searched(&id(3), Finding::At(Offset::new(7)), at(3, 8));
            }
            assert_eq!(newest(&reloaded(&mut retained, 0)), ["on"], "{first_finding:?}");
        }
    }
}

#[test]
fn a_reported_message_replaces_an_older_candidate_that_a_search_has_taken_for_it() {
    let mut retained = Retained::default();
    propose(&mut retained, 1, "online");
    retained.pass_time(5000);
    propose(&mut retained, 2, "online");
    retained.on_searched(&id(1), Finding::At(Offset::new(6)), at(3, 7));
    report(&mut retained, 2, stored(6));
    assert_eq!(retained.values.get("t").unwrap().stored_at, 5000, "its expiry interval counts from this time");
}

/// The topic gets 5, 6 and 7 at those offsets, and a subscriber is at 7.
#[test]
fn a_subscriber_gets_no_value_whose_successor_is_forgotten() {
    type Forget = fn(&mut Retained);
    let cases: [(_, _, Forget); 3] = [
        ("6", "a later leader", |retained| *retained = reloaded(retained, 0)),
        ("6", "time", |retained| retained.pass_time(1000)),
        ("", "a deletion", |_| {}),
    ];
    for (second, cause, forget) in cases {
        let mut retained = Retained::default();
        propose(&mut retained, 5, "5");
        if second.is_empty() {
            report(&mut retained, 5, stored(5));
        }
        for (offset, payload) in [(6, second), (7, "7")] {
            propose(&mut retained, offset, payload);
            report(&mut retained, offset, stored(offset));
        }
        forget(&mut retained);
        report(&mut retained, 5, stored(5));
        assert_eq!(payloads_at(&retained, at(3, 7)), [""; 0], "{cause}");
    }
}

#[test]
fn an_old_candidate_that_is_found_after_a_position_comes_only_from_the_stream() {
    let mut retained = Retained::default();
    propose(&mut retained, 1, "repeated under a later leader");
    retained.pass_time(60_000);
    retained.on_searched(&id(1), Finding::At(Offset::new(8)), at(4, 9));
    assert_eq!(payloads_at(&retained, at(4, 7)), [""; 0]);
    assert_eq!(payloads_at(&retained, at(4, 9)).len(), 1);
    report(&mut retained, 1, stored(8));
    assert_eq!(payloads_at(&retained, at(4, 7)), [""; 0], "a late report keeps the epoch of the search");
}

#[test]
fn a_search_does_not_take_a_reported_message_for_a_later_one_with_its_content() {
    let mut retained = Retained::default();
    propose(&mut retained, 1, "online");
    retained.pass_time(10);
    propose(&mut retained, 2, "online");
    report(&mut retained, 1, stored(5));
    retained.on_searched(&id(2), Finding::At(Offset::new(5)), at(3, 6));
    assert_eq!(retained.values.get("t").unwrap().stored_at, 0);
}

#[test]
fn of_two_candidates_that_a_search_finds_at_one_offset_the_newer_is_the_value() {
    let mut retained = Retained::default();
    propose(&mut retained, 1, "online");
    retained.pass_time(10);
    propose(&mut retained, 2, "online");
    for number in [1, 2] {
        retained.on_searched(&id(number), Finding::At(Offset::new(6)), at(3, 7));
    }
    assert_eq!(retained.values.get("t").unwrap().stored_at, 10);
}

#[test]
fn a_replaced_value_stays_for_a_whole_second_after_a_deletion() {
    let mut retained = Retained::default();
    for (offset, payload, time) in [(5, "5", 0), (6, "", 0), (7, "7", 900), (8, "8", 950)] {
        retained.pass_time(time);
        propose(&mut retained, offset, payload);
        report(&mut retained, offset, stored(offset));
    }
    retained.pass_time(1900);
    assert_eq!(payloads_at(&retained, at(3, 8)), ["7"]);
}

#[test]
fn a_candidate_from_a_gap_does_not_replace_a_value_after_that_gap() {
    let mut retained = Retained::default();
    propose(&mut retained, 1, "after the gap");
    retained.pass_time(5);
    propose(&mut retained, 2, "in the gap");
    report(&mut retained, 1, stored(6));
    retained.on_searched(&id(2), Finding::GapBefore(Offset::new(6)), at(3, 7));
    assert_eq!(newest(&retained), ["after the gap"]);
}

#[test]
fn a_deletion_from_a_gap_removes_an_earlier_candidate_from_that_gap() {
    let mut retained = Retained::default();
    propose(&mut retained, 2, "on");
    retained.pass_time(5);
    propose(&mut retained, 1, "");
    for candidate in &retained.due_searches(|_| true)[&partition(7, 0)].candidates {
        retained.on_searched(&candidate.id, Finding::GapBefore(Offset::MAX), at(3, 5));
    }
    assert_eq!(newest(&retained), [""; 0]);
}

#[test]
fn a_value_that_a_forced_election_has_dropped_does_not_hide_its_successors() {
    let mut retained = Retained::default();
    propose(&mut retained, 50, "dropped");
    report(&mut retained, 50, stored(50));
    retained.pass_time(60_000);
    for (offset, payload) in [(8, "8"), (9, "9")] {
        propose(&mut retained, offset, payload);
        report(&mut retained, offset, stored(offset));
    }
    assert_eq!(payloads_at(&retained, at(4, 9)), ["8"]);
}

#[test]
fn pages_have_each_matching_topic_once() {
    let mut retained = Retained::default();
    let mut wanted = Vec::from_iter((0..500).map(|number| format!("a/{number}")).chain(["a".to_owned()]));
    wanted.sort();
    for topic in wanted.iter().map(String::as_str).chain(["A", "a!", "ab", "b"]) {
        put(&mut retained, message(topic, "p"));
    }
    let mut found = Vec::new();
    let mut next = Some(String::new());
    while let Some(after) = next {
        let filter = "a/#".to_owned().try_into().unwrap();
        let page = retained.read(&ReadRetained { filter, after, positions: Default::default() });
        assert!(page.messages.len() < wanted.len());
        found.extend(page.messages.into_iter().map(|routed| routed.message.topic));
        next = page.continues_after;
    }
    assert_eq!(found, wanted);
}

#[test]
fn the_next_leader_has_only_what_is_neither_deleted_nor_expired() {
    let mut retained = Retained::default();
    for topic in ["deleted", "expired", "replaced"] {
        let mut expiring = message(topic, "old");
        expiring.message.properties.expiry_seconds = Some(5);
        put(&mut retained, expiring);
    }
    put(&mut retained, message("deleted", ""));
    put(&mut retained, message("replaced", "new"));
    let left =
        Vec::from_iter(reloaded(&mut retained, 0).messages_at(2000).map(|it| it.message.properties.expiry_seconds));
    assert_eq!(left, [Some(3), None]);
    retained.pass_time(5000);
    assert_eq!(Vec::from_iter(reloaded(&mut retained, 0).messages_at(0)), [message("replaced", "new")]);
}

#[test]
fn one_user_gets_half_of_the_memory() {
    let mut retained = Retained::default();
    let refused = retained.handle(RetainedRequest::Put(message("t", vec![0; 128 << 20])));
    assert!(matches!(refused, Err(MqttError::Full(_))));
    assert!(retained.effects().records.is_empty());
}
