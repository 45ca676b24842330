use liftbridge_types::{LeaderEpoch, Offset};

use super::*;
use crate::position::partition;
use crate::table::testing::reloaded;
use crate::{
    AppendAttempt, ChangeTracker, DeliveryTerms, PartitionOffset, Qos, Source, Subscription, SubscriptionOptions,
    TopicMessage, TopicStreams,
};

fn in_parts() -> Sessions {
    Sessions { format: SessionFormat::Parts, ..Sessions::default() }
}

fn connection(number: u64) -> ConnectionId {
    ConnectionId { server: ServerRun { id: "a".to_owned(), incarnation: 2 }, number }
}

fn request(number: u64) -> OpenSession {
    let key = SessionKey { user: None, client_id: "c".to_owned() };
    OpenSession { key, connection: connection(number), expiry_seconds: 60, ..OpenSession::default() }
}

fn with_will(will_delay_seconds: u32) -> Sessions {
    let streams = TopicStreams { default: "mqtt".to_owned() };
    let will = RoutedMessage { message: TopicMessage::default(), streams, publisher: request(1).key, owner: None };
    let mut sessions = Sessions::default();
    sessions.open(OpenSession { will: Some(Box::new(will)), will_delay_seconds, ..request(1) }).unwrap();
    sessions
}

fn state(missed: u64) -> SessionState {
    SessionState { missed, ..SessionState::default() }
}

fn changes(missed: u64) -> SessionChanges {
    ChangeTracker::default().changes(&mut state(missed), |_| true)
}

fn close(number: u64, expiry_seconds: u32) -> CloseSession<SessionChanges> {
    CloseSession { connection: connection(number), save: changes(0), expiry_seconds, will: WillChoice::Discard }
}

fn due(sessions: &mut Sessions) -> Vec<DueWill> {
    sessions.next_wills(1, &BTreeSet::new())
}

fn subscribe(state: &mut SessionState, filter: String) {
    let options =
        SubscriptionOptions { qos: Qos::ExactlyOnce, no_local: true, retain_as_published: false, id: Some(9) };
    let starts = [(partition(7, 3), Offset::new(6))].into();
    state.subscriptions.insert(&filter.try_into().unwrap(), Subscription { options, starts, retained_after: None });
}

/// A state with one part of each kind.
fn full_state() -> SessionState {
    let partition = partition(7, 3);
    let mut state = state(8);
    state.positions.insert(partition, Offset::new(5));
    state.epochs.insert(partition, LeaderEpoch::new(10));
    subscribe(&mut state, "#".to_owned());
    for _ in 0..2 {
        state.window.push(Source::Log(PartitionOffset { partition, offset: Offset::new(4) }), DeliveryTerms::default());
    }
    state.window.remove(1);
    let attempt = AppendAttempt { message_id: "i".to_owned(), partition: Some(partition) };
    state.unreleased.on_publish(3, &TopicMessage::default(), attempt);
    state.subscriptions.take_changed();
    state
}

fn save_whole(sessions: &mut Sessions, sequence: u64, state: SessionState) {
    sessions.handle(SessionRequest::Save { connection: connection(1), sequence, state }).unwrap();
}

#[test]
fn a_whole_session_keeps_its_bytes() {
    let mut sessions = Sessions::default();
    sessions.open(request(1)).unwrap();
    save_whole(&mut sessions, 4, full_state());
    let fields: [&[u8]; _] = [
        b"\x01\0\x01c\0\x01a\x02\x01\0\0\x3c\0\0",        // the version and the request
        b"\x01\x01#\x02\x01\0\x01\x09\x01\x07\x03\x06\0", // subscriptions
        b"\x01\x07\x03\x05",                              // positions
        b"\x01\x07\x03\x0a\0",                            // epochs, and whether it is from a backup
        b"\x01\x02\x01\0\x07\x03\x04\0\0\0\x02",          // the window
        b"\x01\x03\0\x01\x01i\x01\x07\x03",               // unreleased messages
        b"\x08\0\0\0\x04\0",
    ];
    assert_eq!(sessions.effects().records[1].value, fields.concat());
    assert_eq!(reloaded(&mut sessions, 0).all().next().unwrap().state(), full_state());
}

#[test]
fn the_parts_of_a_session_keep_their_bytes() {
    let mut sessions = in_parts();
    sessions.open(request(1)).unwrap();
    save_whole(&mut sessions, 4, SessionState { trouble: Some("t".to_owned()), ..full_state() });
    let records = std::mem::take(&mut sessions.effects().records);
    assert_eq!(records[0].value, b"\x02\0\0\x01c\0\x01a\x02\x01\0\x3c\0\0\0"[..]);
    let parts: [&[u8]; _] = [
        b"\0\x02\x01\0\x07\x03\x04\0\0\0",
        b"\x01\x03\0\x01\x01i\x01\x07\x03",
        b"\x02\x07\x03\x01\x05\x01\x0a",
        b"\x03\x01#\x02\x01\0\x01\x09\x01\x07\x03\x06\0",
        b"\x04\x02\x08\0\0",
        b"\x05\x01t",
        b"\x07\x01\x04",
    ];
    let start: &[u8] = b"\x02\x01\0\xda\xf3\xe2\xa2\x05"; // the version, a part, the head's key, a checksum
    let expected = parts.map(|part| [start, part].concat().escape_ascii().to_string());
    assert_eq!(Vec::from_iter(records[1..].iter().map(|record| record.value.escape_ascii().to_string())), expected);
}

#[test]
fn a_whole_session_is_split_at_its_next_change_and_survives_a_crash_at_each_record() {
    let mut sessions = with_will(0);
    save_whole(&mut sessions, 1, full_state());
    let mut sessions = reloaded(&mut sessions, 0);
    let first_new = sessions.effects().records.len();
    sessions.set_format(SessionFormat::Parts);
    sessions.abandon(&connection(1));
    assert_eq!(due(&mut reloaded(&mut sessions, 0)).len(), 1);
    while sessions.effects().records.len() > first_new {
        let next = reloaded(&mut sessions, 0);
        let session = next.all().next().unwrap();
        assert!(session.state() == full_state() && session.will().is_some() && session.sequence() == 1);
        sessions.effects().records.pop();
    }
}

#[test]
fn a_large_session_writes_little_for_a_small_change_and_for_a_reconnect() {
    let mut sessions = in_parts();
    sessions.open(request(1)).unwrap();
    let mut state = full_state();
    (0..1000).for_each(|number| subscribe(&mut state, format!("{number:01000}")));
    let mut tracker = ChangeTracker::default();
    sessions.save(&connection(1), 1, tracker.changes(&mut state, |_| true)).unwrap();
    tracker.on_saved();
    sessions.effects().records.clear();

    state.unreleased.release(3);
    sessions.save(&connection(1), 2, tracker.changes(&mut state, |_| true)).unwrap();
    sessions.close(close(1, 60)).unwrap();
    sessions.open(request(2)).unwrap();
    assert!(sessions.effects().records.iter().map(|record| record.payload_bytes()).sum::<usize>() < 100);
}

#[test]
fn a_repeated_save_completes_one_whose_removals_a_crash_has_cut_off() {
    let mut sessions = in_parts();
    sessions.open(request(1)).unwrap();
    save_whole(&mut sessions, 1, full_state());
    save_whole(&mut sessions, 2, state(1));
    sessions.effects().records.pop();
    let mut sessions = reloaded(&mut sessions, 0);
    save_whole(&mut sessions, 2, state(1));
    assert_eq!(reloaded(&mut sessions, 0).all().next().unwrap().state(), state(1));
}

#[test]
fn a_session_that_ends_leaves_no_part_behind_even_after_a_crash() {
    let mut sessions = in_parts();
    sessions.open(request(1)).unwrap();
    save_whole(&mut sessions, 1, full_state());
    let first_deletion = sessions.effects().records.len();
    sessions.close(close(1, 0)).unwrap();
    sessions.effects().records.truncate(first_deletion + 1);

    let mut sessions = reloaded(&mut sessions, 0);
    sessions.set_format(SessionFormat::Parts);
    assert_eq!(sessions.open(request(2)), Ok(MqttAnswer::Opened(None)));
    assert_eq!(reloaded(&mut sessions, 0).all().next().unwrap().state(), SessionState::default());
}

#[test]
fn only_the_newest_save_of_the_newest_connection_counts() {
    let mut sessions = in_parts();
    for _ in 0..2 {
        assert_eq!(sessions.open(request(1)), Ok(MqttAnswer::Opened(None)));
    }
    sessions.save(&connection(1), 2, changes(2)).unwrap();
    let mut sessions = reloaded(&mut sessions, 0);
    sessions.save(&connection(1), 1, changes(1)).unwrap();

    assert_eq!(sessions.open(request(2)), Ok(MqttAnswer::Held(connection(1))));
    let takeover = OpenSession { replaces: Some(connection(1)), ..request(2) };
    assert_eq!(sessions.open(takeover), Ok(MqttAnswer::Opened(Some(Box::new(state(2))))));
    assert_eq!(sessions.save(&connection(1), 3, changes(3)), Err(MqttError::Fenced));
    assert_eq!(sessions.close(close(1, 0)), Err(MqttError::Fenced));
    let may_publish = |number| sessions.handle(SessionRequest::MayPublish(request(1).key, connection(number)));
    assert_eq!([1, 2].map(may_publish), [Err(MqttError::Fenced), Ok(MqttAnswer::Done)]);
}

#[test]
fn a_due_will_comes_before_the_next_connection_even_if_the_next_clock_is_behind() {
    let mut sessions = with_will(0);
    sessions.pass_time(9000);
    sessions.on_server_lost(&connection(1).server);
    let mut sessions = reloaded(&mut sessions, 1000);
    assert!(matches!(sessions.open(request(2)), Err(MqttError::Unavailable(_))));
    let will = due(&mut sessions).remove(0);
    assert!(sessions.keeps_client_out(&will));
    sessions.on_will_done(&will);
    assert!(!sessions.keeps_client_out(&will));
    assert!(matches!(sessions.open(request(2)), Ok(MqttAnswer::Opened(Some(_)))));
}

#[test]
fn an_earlier_leader_cannot_retain_a_will_that_is_done() {
    let may_publish = SessionRequest::MayPublish(request(1).key, connection(1));
    let mut sessions = with_will(0);
    sessions.abandon(&connection(1));
    let will = due(&mut sessions).remove(0);
    assert_eq!(sessions.handle(may_publish.clone()), Ok(MqttAnswer::Done));

    sessions.on_will_done(&will);
    assert_eq!(sessions.handle(may_publish), Err(MqttError::Fenced));
}

#[test]
fn a_delayed_will_is_due_only_if_its_session_ends_or_its_client_stays_away() {
    let mut sessions = with_will(100);
    sessions.abandon(&connection(1));
    assert!(due(&mut reloaded(&mut sessions, 59_999)).is_empty());
    assert_eq!(due(&mut reloaded(&mut sessions, 60_000)).len(), 1);

    let mut cleaned = reloaded(&mut sessions, 0);
    cleaned.open(OpenSession { clean_start: true, ..request(2) }).unwrap_err();
    assert_eq!(due(&mut cleaned).len(), 1);

    sessions.open(request(2)).unwrap();
    sessions.pass_time(200_000);
    assert!(due(&mut sessions).is_empty());
}

#[test]
fn a_normal_disconnect_discards_the_will_and_the_session_expires() {
    let mut sessions = with_will(0);
    sessions.close(close(1, 5)).unwrap();
    assert!(due(&mut sessions).is_empty());
    assert_eq!(sessions.deadline(), Some(5000));
    sessions.pass_time(5000);
    assert_eq!(sessions.table_use().share.used, 0);
}

#[test]
fn a_restore_leaves_a_session_alone_that_ends_with_its_connection() {
    let mut sessions = in_parts();
    sessions.open(OpenSession { expiry_seconds: 0, ..request(2) }).unwrap();
    sessions.restore(request(1), state(0)).unwrap();
    assert_eq!(sessions.save(&connection(2), 1, changes(0)), Ok(()));
}

#[test]
fn clients_that_come_and_go_use_the_same_key_of_the_log() {
    let mut sessions = in_parts();
    for number in 0..10 {
        let key = SessionKey { user: None, client_id: number.to_string() };
        sessions.open(OpenSession { key, ..request(number) }).unwrap();
        sessions.close(close(number, 0)).unwrap();
    }
    assert!(sessions.servers().is_empty());
    assert!(sessions.effects().records.iter().all(|record| record.key.as_deref() == Some(&[0; 4])));
}

#[test]
fn a_will_that_keeps_failing_holds_up_no_other() {
    let mut sessions = with_will(0);
    let will = sessions.all().next().unwrap().will().cloned().map(Box::new);
    let key = SessionKey { user: None, client_id: "other".to_owned() };
    sessions.open(OpenSession { key, will, ..request(2) }).unwrap();
    sessions.on_server_lost(&connection(1).server);
    assert_eq!([(); 3].map(|()| due(&mut sessions)[0].connection.number), [1, 2, 1]);
}
