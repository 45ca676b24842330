//! Tests where credentials go, and what a refused client is told.

use futures_util::StreamExt;
use liftbridge_proto::api::publish_async_error::Code as AsyncCode;
use liftbridge_proto::{NOT_STORED, NOT_STORED_REFUSED};
use tonic::Code;

use super::*;
use crate::testing::{MockBroker, ScriptedAck, Wire, message, open_read, read_ending};
use crate::{
    CallError, Client, ConnectError, ConsumerError, ConsumerOptions, Outgoing, PublishError, Record, Subscribe,
    SubscribeError,
};

/// The client does not know this spelling of the loopback address, so it takes the test's broker for a remote one.
const LOOKS_REMOTE: &str = "127.1";

fn ada() -> Credentials {
    Credentials::password("ada", &Password::new("pen:cil").unwrap()).unwrap()
}

fn last(error: ConnectError) -> CallError {
    let ConnectError::Unreachable { last, .. } = error else { panic!("{error}") };
    last
}

#[test]
fn texts_that_fit_no_header_are_refused_and_secrets_are_not_shown() {
    let password = Password::new("x").unwrap();
    assert!(["", "a:b", "a\n"].iter().all(|user| Credentials::password(user, &password).is_err()));
    assert!(["", "a b", "a\n", "é"].iter().all(|token| Credentials::token(token).is_err()));
    let of_length = |bytes| Credentials::token(&"t".repeat(bytes)).err();
    assert_eq!([TOKEN_BYTES_MAX, TOKEN_BYTES_MAX + 1].map(of_length), [None, Some(InvalidCredentials::TokenTooLong)]);
    assert!(["", "é", "a\tb"].iter().all(|id| client_id_header(id).is_err()));
    let builder = Client::builder(["a"]).credentials(Credentials::token("hunter2").unwrap());
    assert!(!format!("{builder:?}").contains("hunter2"));
}

#[tokio::test]
async fn every_call_has_the_headers_also_on_a_new_connection() {
    let mut broker = MockBroker::start().await;
    let wire = Wire::to(&mut broker).await;
    broker.has_stream("foo", 1);
    let client = broker.builder().credentials(ada()).client_id("etl").unwrap().connect().await.unwrap();
    wire.cut();
    client.access().who_am_i().await.unwrap();
    client.publish("foo", Outgoing::new("a")).await.unwrap();
    client.remove_member("b", false).await.unwrap();
    let expected = [Some("Basic YWRhOnBlbjpjaWw=".to_owned()), Some("etl".to_owned())];
    let headers = broker.script().auth.headers.clone();
    assert!(headers.len() >= 4 && headers.iter().all(|it| *it == expected), "{headers:?}");
    assert!(!format!("{client:?}").contains("YWRh"));
}

#[tokio::test]
async fn credentials_and_logins_do_not_leave_the_machine_without_tls() {
    let broker = MockBroker::start().await;
    let builder = Client::builder([format!("{LOOKS_REMOTE}:{}", broker.address.port())]);
    let refused = last(builder.clone().credentials(ada()).connect().await.unwrap_err());
    assert!(refused.never_sent && refused.message.contains("without TLS"), "{refused}");
    assert_eq!(last(builder.clone().connect_for_login().await.unwrap_err()), refused);
    assert!(broker.script().auth.headers.is_empty());

    broker.cluster().brokers[0].host = LOOKS_REMOTE.to_owned();
    let anonymous = builder.clone().connect().await.unwrap();
    assert_eq!(anonymous.access().login("ada", &Password::new("x").unwrap()).await.unwrap_err(), refused);
    builder.credentials(ada()).allow_plaintext_credentials().connect().await.unwrap();
}

#[tokio::test]
async fn credentials_do_not_follow_the_metadata_to_another_machine() {
    let broker = MockBroker::start().await;
    let leader = broker.start_another().await;
    broker.has_stream_led_by("foo", 1, &leader);
    broker.cluster().brokers[1].host = LOOKS_REMOTE.to_owned();
    let client = broker.builder().credentials(ada()).connect().await.unwrap();
    let error = client.subscribe(Subscribe::new("foo")).await.unwrap_err();
    assert!(error.to_string().contains("without TLS"), "{error}");
    assert!(leader.script().auth.headers.is_empty());
}

#[tokio::test]
async fn a_local_client_uses_only_the_socket() {
    let (broker, directory) = (MockBroker::start().await, tempfile::tempdir().unwrap());
    let other = broker.start_another().await;
    broker.serve_local(directory.path());
    broker.has_stream("near", 1);
    broker.has_stream_led_by("far", 1, &other);
    let client = Client::local(directory.path()).impatient().connect().await.unwrap();
    client.publish("near", Outgoing::new("a")).await.unwrap();
    client.publish("far", Outgoing::new("forwarded")).await.unwrap();
    let error = client.subscribe(Subscribe::new("far")).await.unwrap_err().to_string();
    assert!(error.contains(&other.address.to_string()) && error.contains("needs that server"), "{error}");
    assert!([broker, other].iter().all(|it| it.script().auth.headers.is_empty()));
}

#[tokio::test]
async fn a_wrong_password_is_tried_at_one_broker() {
    let broker = MockBroker::start().await;
    let other = broker.start_another().await;
    broker.script().auth.refusal = Some(Status::unauthenticated("wrong"));
    let builder = Client::builder([broker.address, other.address].map(|it| it.to_string())).credentials(ada());
    assert!(last(builder.connect().await.unwrap_err()).is_denied());
    assert_eq!([broker, other].map(|it| it.script().auth.headers.len()), [1, 0]);
}

#[tokio::test]
async fn publishers_hear_at_once_that_their_login_has_ended() {
    let broker = MockBroker::start().await;
    broker.has_stream("foo", 1);
    let client = broker.client().await;
    let producer = client.producer_for("foo").build().await.unwrap();
    broker.script().auth.refusal = Some(Status::unauthenticated("expired"));
    let is_refused = |error| matches!(error, PublishError::Refused(CallError { code: Code::Unauthenticated, .. }));
    assert!(is_refused(client.publish("foo", Outgoing::new("a")).await.unwrap_err()));
    // The client has forgotten the leader by now, so the producer is refused when it asks for it.
    client.router().cache().forget_streams();
    assert!(is_refused(producer.send(Record::new("a")).await.unwrap().await.unwrap_err()));
}

#[tokio::test]
async fn publishers_hear_at_once_that_they_lack_the_right() {
    let broker = MockBroker::start().await;
    broker.has_stream("foo", 1);
    let mut denied = Status::permission_denied("no");
    denied.metadata_mut().insert(NOT_STORED, NOT_STORED_REFUSED.parse().unwrap());
    broker.script().batches.ends.extend([Some(denied.clone()), Some(denied)]);
    broker.script().acks.push_back(ScriptedAck::Refuse(AsyncCode::PermissionDenied, "no"));
    let (client, expected) = (broker.client().await, PublishError::PermissionDenied { message: "no".to_owned() });
    assert_eq!(client.publish("foo", Outgoing::new("a")).await.unwrap_err(), expected);
    let producer = client.producer_for("foo").build().await.unwrap();
    assert_eq!(producer.send(Record::new("a")).await.unwrap().await.unwrap_err(), expected);
}

#[tokio::test]
async fn readers_hear_at_once_that_they_have_lost_the_right() {
    let broker = MockBroker::start().await;
    broker.has_stream("foo", 1);
    let client = broker.client_without_batches().await;
    let reads = [read_ending(Vec::new(), Status::permission_denied("no")), open_read(vec![message(0, "a")])];
    broker.script().reads.extend(reads);
    let ended = client.subscribe(Subscribe::new("foo")).await.unwrap().next().await.unwrap();
    assert!(matches!(ended, Err(SubscribeError::Call(error)) if error.is_denied()));

    // This broker lets consumers join, and denies their heartbeats.
    let mut consumer = client.join_group("g", ConsumerOptions::new(["foo"])).await.unwrap();
    assert!(matches!(consumer.next().await, Err(ConsumerError::Join(error)) if error.is_denied()));
}
