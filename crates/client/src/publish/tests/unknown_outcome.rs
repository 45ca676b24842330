//! Tests publishes without an ack: the message may be stored, and is sent again only on request.

use liftbridge_proto::api::publish_async_error::Code as AsyncCode;
use liftbridge_types::Offset;

use super::*;
use crate::testing::Wire;

#[tokio::test]
async fn a_missing_ack_is_a_timeout() {
    let broker = broker_with_foo(1).await;
    let after = Duration::from_millis(200);
    let client = broker.builder().ack_timeout(after).connect().await.unwrap();
    broker.script().acks.push_back(ScriptedAck::Ignore);
    let error = client.publish("foo", Outgoing::new("")).await.unwrap_err();
    assert_eq!(error, PublishError::AckTimeout { after });
    assert!(error.outcome_unknown());
}

#[tokio::test]
async fn messages_behind_one_without_an_ack_are_given_up_and_the_next_goes_to_the_new_leader() {
    let silent = broker_with_foo(1).await;
    let next = silent.start_another().await;
    let after = Duration::from_millis(400);
    let client = silent.builder().without_batches().ack_timeout(after).connect().await.unwrap();
    silent.script().acks.extend([ScriptedAck::Ignore, ScriptedAck::Ignore]);
    let producer = client.producer();
    let first = producer.publish("foo", Outgoing::new("first")).await.unwrap();
    // Half of the first message's time passes before the second message is sent.
    tokio::time::timeout(after / 2, std::future::pending::<()>()).await.unwrap_err();
    let behind = producer.publish("foo", Outgoing::new("behind")).await.unwrap();
    silent.has_stream_led_by("foo", 1, &next);
    assert_eq!(first.await, Err(PublishError::AckTimeout { after }));
    let error = behind.await.unwrap_err();
    assert!(matches!(error, PublishError::OutcomeUnknown { .. }), "{error}");
    client.publish("foo", Outgoing::new("third")).await.unwrap();
    assert_eq!((silent.script().published.len(), next.script().published.len()), (2, 1));
}

#[tokio::test]
async fn a_broken_stream_leaves_the_outcome_unknown_and_the_next_message_opens_another() {
    let broker = broker_with_foo(1).await;
    let client = broker.client().await;
    broker.script().acks.push_back(ScriptedAck::Break(Status::unavailable("going away")));
    let error = client.publish("foo", Outgoing::new("first")).await.unwrap_err();
    assert!(matches!(error, PublishError::OutcomeUnknown { .. }), "{error}");
    client.publish("foo", Outgoing::new("second")).await.unwrap();
    assert_eq!(broker.script().publish_streams, 2);
}

#[tokio::test]
async fn a_cut_connection_leaves_the_outcome_unknown() {
    let mut broker = broker_with_foo(1).await;
    let wire = Wire::to(&mut broker).await;
    let client = broker.client_without_batches().await;
    client.publish("foo", Outgoing::new("first")).await.unwrap();
    broker.script().acks.push_back(ScriptedAck::Ignore);
    let unanswered = client.producer().publish("foo", Outgoing::new("second")).await.unwrap();
    while broker.script().published.len() < 2 {
        tokio::task::yield_now().await;
    }
    wire.cut();
    let error = unanswered.await.unwrap_err();
    assert!(matches!(error, PublishError::OutcomeUnknown { .. }), "{error}");
    client.publish("foo", Outgoing::new("third")).await.unwrap();
    assert_eq!(broker.script().publish_streams, 2);
}

#[tokio::test]
async fn a_message_whose_outcome_is_unknown_is_repeated_on_request() {
    let broker = broker_with_foo(1).await;
    let client = broker.client().await;
    broker.script().acks.push_back(ScriptedAck::Break(Status::unavailable("going away")));
    client.publish("foo", Outgoing::new("first").at_least_once()).await.unwrap();
    assert_eq!(broker.script().published.len(), 2);
}

#[tokio::test]
async fn a_message_that_was_pending_when_the_leadership_moved_may_be_stored_and_is_repeated_on_request_only() {
    let moved = "the partition's leadership moved before the message was acknowledged: it may have been stored";
    let broker = broker_with_foo(1).await;
    let client = broker.client().await;
    broker.script().acks.push_back(ScriptedAck::Refuse(AsyncCode::Internal, moved));
    let error = client.publish("foo", Outgoing::new("first")).await.unwrap_err();
    assert!(error.outcome_unknown() && error.retryable(), "{error}");
    assert_eq!(broker.script().published.len(), 1);
    broker.script().acks.push_back(ScriptedAck::Refuse(AsyncCode::Internal, moved));
    client.publish("foo", Outgoing::new("second").at_least_once()).await.unwrap();
    assert_eq!(broker.script().published.len(), 3);
    broker.script().acks.push_back(ScriptedAck::Refuse(AsyncCode::Internal, "disk is full"));
    let refused = client.publish("foo", Outgoing::new("third").at_least_once()).await.unwrap_err();
    assert!(!refused.outcome_unknown());
}

#[tokio::test]
async fn pipelined_messages_on_a_broken_stream_are_repeated_only_on_request_and_in_order() {
    let broker = broker_with_foo(1).await;
    let producer = broker.client_without_batches().await.producer();
    let ignored = || [ScriptedAck::Ignore, ScriptedAck::Ignore, ScriptedAck::Ignore];
    broker.script().acks.extend(ignored().into_iter().chain([ScriptedAck::Break(Status::unavailable("going away"))]));
    let first = producer.publish("foo", Outgoing::new("1")).await.unwrap();
    let mut repeated = Vec::new();
    for number in 2..=5 {
        let message = Outgoing::new(number.to_string()).at_least_once();
        repeated.push(producer.publish("foo", message).await.unwrap());
    }
    assert!(matches!(first.await, Err(PublishError::OutcomeUnknown { .. })));
    for ack in repeated {
        assert!(ack.await.unwrap().is_some());
    }
    assert_eq!(published(&broker)[4..], ["2", "3", "4", "5"]);
}

#[tokio::test]
async fn a_repeated_message_may_be_stored_though_its_last_copy_is_refused() {
    let broker = broker_with_foo(1).await;
    let client = broker.client_without_batches().await;
    let message = || Outgoing::new("x").expected_offset(Offset::ZERO).at_least_once();
    let refused = || ScriptedAck::Refuse(AsyncCode::IncorrectOffset, "incorrect expected offset");
    broker.script().acks.extend([ScriptedAck::Break(Status::unavailable("going away")), refused()]);
    let error = client.producer().publish("foo", message()).await.unwrap().await.unwrap_err();
    assert!(matches!(error, PublishError::OutcomeUnknown { .. }), "{error}");

    let moved = ScriptedAck::Refuse(AsyncCode::Internal, "the leadership moved: it may have been stored");
    broker.script().acks.extend([moved, refused()]);
    let error = client.publish("foo", message()).await.unwrap_err();
    assert!(error.outcome_unknown(), "{error}");
    assert_eq!(broker.script().published.len(), 4);
    broker.script().acks.push_back(refused());
    assert_eq!(client.publish("foo", message()).await, Err(PublishError::IncorrectOffset));
}
