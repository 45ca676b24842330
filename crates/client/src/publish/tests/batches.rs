//! Tests producers that send batches, and the change between batches and single messages.

use liftbridge_proto::api::publish_async_error::Code as AsyncCode;
use liftbridge_proto::{NOT_STORED, NOT_STORED_REFUSED, NOT_STORED_YET};
use liftbridge_types::{Offset, Timestamp};

use super::*;

/// Long enough that a busy machine does not make a lane give up.
const LONG_TIMEOUT: Duration = Duration::from_mins(1);

/// The values that a broker stored from batches, in order.
fn batched(broker: &MockBroker) -> Vec<String> {
    broker.script().batches.stored.iter().flat_map(|(_, values)| values.clone()).collect()
}

fn not_stored(mut status: Status, how: &'static str) -> Option<Status> {
    status.metadata_mut().insert(NOT_STORED, how.parse().unwrap());
    Some(status)
}

/// A client and a producer whose lane to partition 0 has stored the message "first".
async fn with_lane(broker: &MockBroker, ack_timeout: Duration) -> (Client, Producer) {
    let client = broker.builder().ack_timeout(ack_timeout).connect().await.unwrap();
    let producer = client.producer();
    producer.publish("foo", Outgoing::new("first")).await.unwrap().await.unwrap();
    assert_eq!(batched(broker), ["first"]);
    (client, producer)
}

/// Publishes all messages before the lane runs again, and returns their outcomes.
async fn publish_all(
    producer: &Producer,
    messages: impl IntoIterator<Item = Outgoing>,
) -> Vec<Result<Option<Ack>, PublishError>> {
    let mut acks = Vec::new();
    for message in messages {
        acks.push(tokio::task::unconstrained(producer.publish("foo", message)).await.unwrap());
    }
    futures_util::future::join_all(acks).await
}

#[tokio::test]
async fn messages_share_a_batch_and_each_gets_its_own_ack() {
    let broker = broker_with_foo(1).await;
    let (_, producer) = with_lane(&broker, LONG_TIMEOUT).await;
    let mut outcomes = publish_all(&producer, ["a", "b"].map(Outgoing::new)).await;
    let ack = outcomes.remove(1).unwrap().unwrap();
    assert_eq!((ack.stream.as_str(), ack.partition_subject.as_str()), ("foo", "foo"));
    assert_eq!((ack.offset, ack.received_at), (Offset::new(2), Some(Timestamp::from_nanos(2))));
    assert!(ack.committed_at >= ack.received_at);
    let script = broker.script();
    assert_eq!(script.batches.stored[1], (0, vec!["a".to_owned(), "b".to_owned()]));
    assert_eq!((script.batches.calls_begun, script.publish_streams), (1, 0));
}

#[tokio::test]
async fn a_received_message_is_published_again_in_a_batch_without_the_headers_of_the_server() {
    let broker = broker_with_foo(1).await;
    let (_, producer) = with_lane(&broker, LONG_TIMEOUT).await;
    publish_all(&producer, [Outgoing::new("again").header("subject", "bar")]).await.remove(0).unwrap();
    assert_eq!(batched(&broker), ["first", "again"]);
}

#[tokio::test]
async fn a_refused_batch_goes_again_as_single_messages_and_only_the_bad_one_fails() {
    let broker = broker_with_foo(1).await;
    let (_, producer) = with_lane(&broker, LONG_TIMEOUT).await;
    broker.script().batches.ends.push_back(not_stored(Status::invalid_argument("message 1"), NOT_STORED_REFUSED));
    broker.script().acks.extend([ScriptedAck::Ack, ScriptedAck::Refuse(AsyncCode::BadRequest, "too large")]);
    let outcomes = publish_all(&producer, ["a", "b", "c"].map(Outgoing::new)).await;
    assert_eq!(outcomes[1], Err(PublishError::BadRequest { message: "too large".to_owned() }));
    assert!(outcomes[0].is_ok() && outcomes[2].is_ok(), "{outcomes:?}");
    assert_eq!(batched(&broker), ["first"]);
    assert_eq!(published(&broker), ["a", "b", "c"]);
}

#[tokio::test]
async fn messages_that_a_former_leader_did_not_store_go_to_the_next_one_in_order() {
    let former = broker_with_foo(1).await;
    let next = former.start_another().await;
    let (_, producer) = with_lane(&former, LONG_TIMEOUT).await;
    former.has_stream_led_by("foo", 1, &next);
    let moved = Status::failed_precondition("Server not partition leader");
    former.script().batches.ends.push_back(not_stored(moved, NOT_STORED_YET));
    assert!(publish_all(&producer, ["a", "b"].map(Outgoing::new)).await.iter().all(Result::is_ok));
    assert_eq!(published(&next), ["a", "b"]);
    assert_eq!(published(&former), [""; 0]);
}

#[tokio::test]
async fn of_a_batch_that_may_be_stored_only_messages_that_ask_for_it_are_sent_again() {
    let broker = broker_with_foo(1).await;
    let (_, producer) = with_lane(&broker, LONG_TIMEOUT).await;
    broker.script().batches.ends.push_back(Some(Status::unavailable("going away")));
    broker.script().acks.extend([ScriptedAck::Ack, ScriptedAck::Refuse(AsyncCode::Readonly, "readonly")]);
    let messages = [Outgoing::new("a"), Outgoing::new("b").at_least_once(), Outgoing::new("c").at_least_once()];
    let outcomes = publish_all(&producer, messages).await;
    let unknown = |at: usize| matches!(outcomes[at], Err(PublishError::OutcomeUnknown { .. }));
    assert!(unknown(0) && outcomes[1].is_ok() && unknown(2), "{outcomes:?}");
    assert_eq!(published(&broker), ["b", "c"]);
}

#[tokio::test]
async fn a_message_that_does_not_suit_the_batch_follows_it_and_takes_the_later_ones_along() {
    let others = [
        Outgoing::new("other").ack(AckPolicy::All),
        Outgoing::new("other").ack(AckPolicy::None),
        Outgoing::new("other").expected_offset(Offset::new(2)),
    ];
    for other in others {
        let broker = broker_with_foo(1).await;
        let (_, producer) = with_lane(&broker, LONG_TIMEOUT).await;
        let outcomes = publish_all(&producer, [Outgoing::new("before"), other, Outgoing::new("after")]).await;
        assert!(outcomes.iter().all(Result::is_ok), "{outcomes:?}");
        assert_eq!(batched(&broker), ["first", "before"]);
        assert_eq!(published(&broker), ["other", "after"]);
    }
}

#[tokio::test]
async fn no_batch_overtakes_a_single_message() {
    for (policy, answer) in [(AckPolicy::None, ScriptedAck::Ack), (AckPolicy::Leader, ScriptedAck::Ignore)] {
        let broker = broker_with_foo(1).await;
        broker.script().acks.push_back(answer);
        let producer = broker.client().await.producer();
        let single = Outgoing::new("single").ack(policy).expected_offset(Offset::ZERO);
        let _ack = producer.publish("foo", single).await.unwrap();
        producer.publish("foo", Outgoing::new("next")).await.unwrap().await.unwrap();
        assert_eq!(published(&broker), ["single", "next"]);
    }
}

#[tokio::test]
async fn a_batch_without_an_answer_times_out_and_is_not_sent_again() {
    let broker = broker_with_foo(1).await;
    let (_, producer) = with_lane(&broker, LONG_TIMEOUT).await;
    broker.script().batches.is_silent = true;
    let ack = producer.publish("foo", Outgoing::new("a").at_least_once()).await.unwrap();
    while batched(&broker).len() < 2 {
        tokio::task::yield_now().await;
    }
    tokio::time::pause();
    assert_eq!(ack.await, Err(PublishError::AckTimeout { after: LONG_TIMEOUT }));
    producer.flush().await;
    assert_eq!(broker.script().publish_streams, 0);
}

#[tokio::test]
async fn a_message_keeps_its_deadline_when_it_leaves_its_lane() {
    let broker = broker_with_foo(1).await;
    let client = broker.builder().ack_timeout(LONG_TIMEOUT).connect().await.unwrap();
    client.fetch_metadata(&["foo"]).await.unwrap();
    broker.script().batches.ignores_next_call = true;
    broker.script().is_frozen = true;
    tokio::time::pause();
    let began = tokio::time::Instant::now();
    let outcome = client.producer().publish("foo", Outgoing::new("a")).await.unwrap().await;
    assert!(matches!(outcome, Err(PublishError::NotSent { .. })), "{outcome:?}");
    assert_eq!(began.elapsed().as_secs(), LONG_TIMEOUT.as_secs());
}

#[tokio::test]
async fn a_server_without_batches_is_asked_for_them_once() {
    let broker = broker_with_foo(2).await;
    broker.script().batches.is_unknown = true;
    let producer = broker.client().await.producer();
    for (value, number) in [("a", 0), ("b", 1), ("c", 0)] {
        producer.publish("foo", Outgoing::new(value).partition(partition(number))).await.unwrap().await.unwrap();
    }
    assert_eq!(published(&broker), ["a", "b", "c"]);
    assert_eq!(broker.script().batches.calls_begun, 1);
}

#[tokio::test]
async fn batches_get_another_try_after_a_while() {
    let broker = broker_with_foo(1).await;
    let (_, producer) = with_lane(&broker, LONG_TIMEOUT).await;
    producer.publish("foo", Outgoing::new("single").ack(AckPolicy::All)).await.unwrap().await.unwrap();
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(6)).await;
    tokio::time::resume();
    let again = async {
        while batched(&broker).len() < 2 {
            producer.publish("foo", Outgoing::new("next")).await.unwrap().await.unwrap();
        }
    };
    tokio::time::timeout(LONG_TIMEOUT, again).await.unwrap();
}

#[tokio::test]
async fn closing_waits_for_batches_and_for_the_messages_that_leave_them() {
    let broker = broker_with_foo(1).await;
    let (client, producer) = with_lane(&broker, LONG_TIMEOUT).await;
    drop(producer.publish("foo", Outgoing::new("a")).await.unwrap());
    drop(producer.publish("foo", Outgoing::new("b").ack(AckPolicy::None)).await.unwrap());
    client.close().await;
    assert_eq!(batched(&broker), ["first", "a"]);
    assert_eq!(published(&broker), ["b"]);
    assert_eq!(producer.publish("foo", Outgoing::new("c")).await.unwrap_err(), PublishError::Closed);
}

#[tokio::test]
async fn dropping_the_client_loses_no_message_of_a_lane() {
    let broker = broker_with_foo(1).await;
    let (client, producer) = with_lane(&broker, LONG_TIMEOUT).await;
    let in_batch = producer.publish("foo", Outgoing::new("a")).await.unwrap();
    let single = producer.publish("foo", Outgoing::new("b").ack(AckPolicy::All)).await.unwrap();
    drop((client, producer));
    assert!(in_batch.await.is_ok() && single.await.is_ok());
}
