//! Tests what one publish sends, and what the client makes of the answer.

use liftbridge_proto::api::publish_async_error::Code as AsyncCode;
use liftbridge_types::{Offset, Timestamp};

use super::*;

#[tokio::test]
async fn a_publish_waits_for_the_ack_of_the_leader_by_default() {
    let broker = broker_with_foo(1).await;
    let ack = broker.client().await.publish("foo", Outgoing::new("hello")).await.unwrap().unwrap();
    assert_eq!((ack.stream.as_str(), ack.offset, ack.partition_subject.as_str()), ("foo", Offset::ZERO, "foo"));
    assert_eq!(ack.received_at, Some(Timestamp::from_nanos(5)));
    assert_eq!(ack.committed_at, Some(Timestamp::from_nanos(7)));
    let script = broker.script();
    let sent = &script.published[0];
    assert_eq!((sent.value.as_ref(), sent.key.as_ref(), sent.stream.as_str()), (&b"hello"[..], &b""[..], "foo"));
    assert_eq!((sent.partition, sent.expected_offset, sent.ack_inbox.as_str()), (0, -1, ""));
    assert_eq!(sent.ack_policy(), wire::AckPolicy::Leader);
    assert!(!sent.correlation_id.is_empty());
}

#[tokio::test]
async fn everything_a_message_carries_is_sent_and_the_ack_names_its_partition() {
    let broker = broker_with_foo(2).await;
    let message = Outgoing::new("v")
        .key("k")
        .header("h", &b"\xff"[..])
        .partition(partition(1))
        .ack(AckPolicy::All)
        .expected_offset(Offset::new(7));
    let ack = broker.client().await.publish("foo", message).await.unwrap().unwrap();
    assert_eq!(ack.partition, partition(1));
    let script = broker.script();
    let sent = &script.published[0];
    assert_eq!((sent.key.as_ref(), sent.partition, sent.expected_offset), (&b"k"[..], 1, 7));
    assert_eq!(sent.headers["h"].as_ref(), b"\xff");
    assert_eq!(sent.ack_policy(), wire::AckPolicy::All);
}

#[tokio::test]
async fn without_an_ack_policy_nothing_is_waited_for_and_closing_still_delivers() {
    let broker = broker_with_foo(1).await;
    let client = broker.client().await;
    let ack = client.publish("foo", Outgoing::new("hello").ack(AckPolicy::None)).await.unwrap();
    assert_eq!(ack, None);
    client.close().await;
    assert_eq!(broker.script().published.len(), 1);
}

#[tokio::test]
async fn a_closed_client_publishes_no_more() {
    let broker = broker_with_foo(1).await;
    let client = broker.client().await;
    client.clone().close().await;
    assert_eq!(client.publish("foo", Outgoing::new("")).await, Err(PublishError::Closed));
}

#[tokio::test]
async fn refusals_have_types() {
    let broker = broker_with_foo(1).await;
    let client = broker.client().await;
    let message = || "the text".to_owned();
    let cases = [
        (AsyncCode::NotFound, PublishError::NotFound { message: message() }),
        (AsyncCode::Readonly, PublishError::Readonly { message: message() }),
        (AsyncCode::BadRequest, PublishError::BadRequest { message: message() }),
        (AsyncCode::IncorrectOffset, PublishError::IncorrectOffset),
        (AsyncCode::PermissionDenied, PublishError::PermissionDenied { message: message() }),
        (AsyncCode::EncryptionFailed, PublishError::EncryptionFailed { message: message() }),
        (AsyncCode::Internal, PublishError::Internal { message: message() }),
        (AsyncCode::Unknown, PublishError::Internal { message: message() }),
    ];
    for (code, expected) in cases {
        broker.script().acks.push_back(ScriptedAck::Refuse(code, "the text"));
        assert_eq!(client.publish("foo", Outgoing::new("")).await, Err(expected));
    }
    assert_eq!(broker.script().publish_streams, 1, "a refusal does not end the stream");
}
