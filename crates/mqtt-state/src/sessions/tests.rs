use super::*;
use crate::table::testing::reloaded;
use crate::{
    Append, DeliveryTerms, LogPlace, PartitionKey, Qos, Source, Subscription, SubscriptionOptions, TopicMessage,
    TopicStreams,
};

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

fn close(number: u64, expiry_seconds: u32) -> CloseSession {
    CloseSession { connection: connection(number), state: state(0), expiry_seconds, will: WillChoice::Discard }
}

fn due(sessions: &mut Sessions) -> Vec<DueWill> {
    sessions.next_wills(1, &BTreeSet::new())
}

#[test]
fn a_record_keeps_its_bytes() {
    let partition = PartitionKey { stream: 7, partition: 3 };
    let options =
        SubscriptionOptions { qos: Qos::ExactlyOnce, no_local: true, retain_as_published: false, id: Some(9) };
    let filter = "#".to_owned().try_into().unwrap();
    let mut state = SessionState { positions: [(partition, 5)].into(), epochs: [(partition, 10)].into(), ..state(8) };
    state.subscriptions.push(Subscription { filter, options, starts: [(partition, 6)].into(), retained_after: None });
    state.window.push(2, Source::Log(LogPlace { partition, offset: 4 }), DeliveryTerms::default());
    state.receipts.on_publish(
        3,
        &TopicMessage::default(),
        Append { message_id: "i".to_owned(), partition: Some(partition) },
    );

    let parts: [&[u8]; _] = [
        b"\x01\0\x01c\0\x01a\x02\x01\0\0\x3c\0\0",        // the version and the request
        b"\x01\x01#\x02\x01\0\x01\x09\x01\x07\x03\x06\0", // subscriptions
        b"\x01\x07\x03\x05",                              // positions
        b"\x01\x07\x03\x0a\0",                            // epochs, and whether it is from a backup
        b"\x01\x02\x01\0\x07\x03\x04\0\0\0\x02",          // the window
        b"\x01\x03\0\x01\x01i\x01\x07\x03",               // receipts
        b"\x08\0\0\x01\0\0",
    ];
    assert_eq!(crate::encode(&StoredSession::new(request(1), Some(state))), parts.concat());
}

#[test]
fn only_the_newest_save_of_the_newest_connection_counts() {
    let mut sessions = Sessions::default();
    for _ in 0..2 {
        assert_eq!(sessions.open(request(1)), Ok(MqttAnswer::Opened(None)));
    }
    sessions.save(&connection(1), 2, state(2)).unwrap();
    let mut sessions = reloaded(&mut sessions, 0);
    sessions.save(&connection(1), 1, state(1)).unwrap();

    assert_eq!(sessions.open(request(2)), Ok(MqttAnswer::Held(connection(1))));
    let takeover = OpenSession { replaces: Some(connection(1)), ..request(2) };
    assert_eq!(sessions.open(takeover), Ok(MqttAnswer::Opened(Some(Box::new(state(2))))));
    assert_eq!(sessions.save(&connection(1), 3, state(3)), Err(MqttError::Fenced));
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
    let mut sessions = Sessions::default();
    sessions.open(OpenSession { expiry_seconds: 0, ..request(2) }).unwrap();
    sessions.restore(request(1), state(0)).unwrap();
    assert_eq!(sessions.save(&connection(2), 1, state(0)), Ok(()));
}

#[test]
fn clients_that_come_and_go_use_the_same_key_of_the_log() {
    let mut sessions = Sessions::default();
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
    let will = sessions.all().next().unwrap().opened.will.clone();
    let key = SessionKey { user: None, client_id: "other".to_owned() };
    sessions.open(OpenSession { key, will, ..request(2) }).unwrap();
    sessions.on_server_lost(&connection(1).server);
    assert_eq!([(); 3].map(|()| due(&mut sessions)[0].connection.number), [1, 2, 1]);
}
