//! Tests messages that a broker did not take. They wait or go to another broker. If there is none in time, the
//! publisher learns that they were certainly not stored.

use liftbridge_proto::api::publish_async_error::Code as AsyncCode;

use super::*;
use crate::testing::Wire;

#[tokio::test]
async fn messages_wait_in_order_while_no_broker_can_be_reached() {
    let mut broker = broker_with_foo(1).await;
    let wire = Wire::to(&mut broker).await;
    let client = broker.client_without_batches().await;
    client.fetch_metadata(&["foo"]).await.unwrap();
    wire.take_down();
    let producer = client.producer_with(ProducerWindow { messages: 3, bytes: 1 << 20 });
    let mut acks = Vec::new();
    for number in 1..=3 {
        acks.push(producer.publish("foo", Outgoing::new(number.to_string())).await.unwrap());
    }
    let fourth = producer.publish("foo", Outgoing::new("4"));
    tokio::pin!(fourth);
    let waited = tokio::time::timeout(Duration::from_millis(100), &mut fourth).await;
    assert!(waited.is_err(), "the window is full");
    wire.repair();
    for ack in acks {
        ack.await.unwrap();
    }
    fourth.await.unwrap().await.unwrap();
    assert_eq!(published(&broker), ["1", "2", "3", "4"]);
}

#[tokio::test]
async fn a_message_that_could_not_be_sent_in_time_is_certainly_not_stored() {
    let mut broker = broker_with_foo(1).await;
    let wire = Wire::to(&mut broker).await;
    let client = broker.builder().without_batches().ack_timeout(Duration::from_millis(200)).connect().await.unwrap();
    client.fetch_metadata(&["foo"]).await.unwrap();
    wire.take_down();
    let late = client.producer().publish("foo", Outgoing::new("late")).await.unwrap().await;
    assert!(matches!(late, Err(PublishError::NotSent { .. })), "{late:?}");
    wire.repair();
    client.publish("foo", Outgoing::new("next")).await.unwrap();
    assert_eq!(published(&broker), ["next"]);
}

#[tokio::test]
async fn messages_that_a_broker_did_not_take_in_before_it_stopped_go_to_the_next_in_order() {
    let first = broker_with_foo(1).await;
    let (second, third) = (first.start_another().await, first.start_another().await);
    let client = first.client_without_batches().await;
    let producer = client.producer();
    first.script().acks.extend([ScriptedAck::Ack, ScriptedAck::Ignore, stopping_after(2)]);
    second.script().acks.extend([ScriptedAck::Ack, stopping_after(1)]);
    producer.publish("foo", Outgoing::new("1")).await.unwrap().await.unwrap();
    first.has_stream_led_by("foo", 1, &second);
    let mut acks = Vec::new();
    for number in 2..=40 {
        acks.push(producer.publish("foo", Outgoing::new(number.to_string())).await.unwrap());
    }
    let mut acks = acks.into_iter();
    let unanswered = acks.next().unwrap().await;
    assert!(matches!(unanswered, Err(PublishError::OutcomeUnknown { .. })), "{unanswered:?}");
    acks.next().unwrap().await.unwrap();
    first.has_stream_led_by("foo", 1, &third);
    for ack in acks {
        ack.await.unwrap();
    }
    let stored_later: Vec<String> =
        published(&third).into_iter().chain(published(&first).into_iter().skip(3)).collect();
    assert_eq!(published(&first)[..3], ["1", "2", "3"]);
    assert_eq!(published(&second), ["3", "4"]);
    assert_eq!(stored_later, (4..=40).map(|number| number.to_string()).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_message_that_a_stopping_broker_did_not_take_is_not_sent_if_no_other_is_found_in_time() {
    let broker = broker_with_foo(1).await;
    let client = broker.builder().without_batches().ack_timeout(Duration::from_millis(300)).connect().await.unwrap();
    client.publish("foo", Outgoing::new("first")).await.unwrap();
    {
        let mut script = broker.script();
        script.is_frozen = true;
        script.acks.push_back(stopping_after(1));
    }
    let second = client.producer().publish("foo", Outgoing::new("second")).await.unwrap().await;
    assert!(matches!(second, Err(PublishError::NotSent { .. })), "{second:?}");
}

#[tokio::test]
async fn a_message_too_large_to_be_received_is_refused_and_no_other_one() {
    let broker = broker_with_foo(1).await;
    let producer = broker.client_without_batches().await.producer();
    let too_large = || Status::invalid_argument("too large");
    broker.script().acks.extend([ScriptedAck::Ignore, ending_after(1, too_large())]);
    let mut outcomes = Vec::new();
    for value in ["unanswered", "large", "behind"] {
        outcomes.push(producer.publish("foo", Outgoing::new(value)).await.unwrap());
    }
    let mut outcomes = outcomes.into_iter();
    let unanswered = outcomes.next().unwrap().await.unwrap_err();
    assert!(unanswered.outcome_unknown(), "{unanswered}");
    let large = outcomes.next().unwrap().await;
    assert!(matches!(large, Err(PublishError::Refused(_))), "{large:?}");
    outcomes.next().unwrap().await.unwrap();

    // Older brokers do not say which message was too large.
    broker.script().acks.extend([ScriptedAck::Ignore, ScriptedAck::Break(too_large())]);
    let unanswered = producer.publish("foo", Outgoing::new("unanswered")).await.unwrap();
    let large = producer.publish("foo", Outgoing::new("large")).await.unwrap();
    assert!(unanswered.await.unwrap_err().outcome_unknown());
    assert!(large.await.is_err());
    broker.script().acks.push_back(ScriptedAck::Break(too_large()));
    let alone = producer.publish("foo", Outgoing::new("large")).await.unwrap().await;
    assert!(matches!(alone, Err(PublishError::Refused(_))), "{alone:?}");
}

const TOO_FEW: &str = "1 replicas are in sync, `ALL` needs 2: publish again when there are more";

#[tokio::test]
async fn a_message_waits_until_enough_replicas_are_in_sync() {
    let broker = broker_with_foo(1).await;
    broker.script().acks.extend([(); 2].map(|()| ScriptedAck::Refuse(AsyncCode::Internal, TOO_FEW)));
    broker.client().await.publish("foo", Outgoing::new("a").ack(AckPolicy::All)).await.unwrap();
    assert_eq!(published(&broker), ["a"; 3]);
}

#[tokio::test]
async fn a_message_that_has_waited_for_replicas_in_vain_fails_with_that_reason() {
    let broker = broker_with_foo(1).await;
    broker.script().acks.extend([(); 200].map(|()| ScriptedAck::Refuse(AsyncCode::Internal, TOO_FEW)));
    let client = broker.builder().ack_timeout(Duration::from_millis(500)).connect().await.unwrap();
    let error = client.publish("foo", Outgoing::new("a").ack(AckPolicy::All)).await.unwrap_err();
    assert_eq!(error, PublishError::Internal { message: TOO_FEW.to_owned() });
}
