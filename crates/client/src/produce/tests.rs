use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::FutureExt;
use liftbridge_proto::{NOT_STORED, NOT_STORED_REFUSED, NOT_STORED_YET};
use liftbridge_types::{Header, PartitionId};
use tonic::{Code, Status};

use crate::testing::MockBroker;
use crate::{PublishError, Record, StreamProducer};

fn ending(code: Code, not_stored: Option<&'static str>) -> Status {
    let mut status = Status::new(code, "a reason");
    if let Some(how) = not_stored {
        status.metadata_mut().insert(NOT_STORED, how.parse().unwrap());
    }
    status
}

/// A broker with a stream, and a producer whose batches have one message each.
async fn broker_and_producer() -> (MockBroker, StreamProducer) {
    let broker = MockBroker::start().await;
    broker.has_stream("foo", 1);
    let producer = broker.client().await.producer_for("foo").batch_bytes(1).build().await.unwrap();
    (broker, producer)
}

fn stored(broker: &MockBroker) -> Vec<String> {
    broker.script().batches.stored.iter().flat_map(|(_, values)| values.clone()).collect()
}

/// Sends these values, and returns the offset that each got, or its error.
async fn send(producer: &StreamProducer, values: &[&str]) -> Vec<Result<u64, PublishError>> {
    let mut acks = Vec::new();
    for value in values {
        acks.push(producer.send(Record::new(*value)).await.unwrap());
    }
    let mut outcomes = Vec::new();
    for ack in acks {
        outcomes.push(ack.await.map(|stored| stored.offset.get()));
    }
    outcomes
}

#[tokio::test]
async fn batches_that_were_not_stored_are_sent_again_in_their_order() {
    let (broker, producer) = broker_and_producer().await;
    let moved = ending(Code::FailedPrecondition, Some(NOT_STORED_YET));
    broker.script().batches.ends.extend([None, Some(moved.clone()), Some(moved)]);
    assert_eq!(send(&producer, &["a", "b", "c", "d"]).await, [Ok(0), Ok(1), Ok(2), Ok(3)]);
    assert_eq!(stored(&broker), ["a", "b", "c", "d"]);
}

#[tokio::test]
async fn a_batch_that_is_refused_for_good_does_not_stop_the_others() {
    let (broker, producer) = broker_and_producer().await;
    let refused = ending(Code::InvalidArgument, Some(NOT_STORED_REFUSED));
    broker.script().batches.ends.extend([None, Some(refused)]);
    let outcomes = send(&producer, &["a", "b", "c"]).await;
    let message = "a reason".to_owned();
    assert_eq!(outcomes, [Ok(0), Err(PublishError::BadRequest { message }), Ok(1)]);
    assert_eq!(stored(&broker), ["a", "c"]);
}

#[tokio::test]
async fn a_batch_that_may_be_stored_is_sent_again_only_on_request() {
    let (broker, producer) = broker_and_producer().await;
    broker.script().batches.ends.push_back(Some(ending(Code::DeadlineExceeded, None)));
    let outcomes = send(&producer, &["a"]).await;
    assert!(outcomes[0].as_ref().unwrap_err().outcome_unknown(), "{outcomes:?}");

    let client = broker.client().await;
    let producer = client.producer_for("foo").at_least_once().build().await.unwrap();
    broker.script().batches.ends.push_back(Some(ending(Code::DeadlineExceeded, None)));
    assert_eq!(send(&producer, &["b"]).await, [Ok(0)]);
    // The doubt stays when the second try is refused.
    let readonly = ending(Code::FailedPrecondition, Some(NOT_STORED_REFUSED));
    broker.script().batches.ends.extend([Some(ending(Code::DeadlineExceeded, None)), Some(readonly)]);
    let outcomes = send(&producer, &["c"]).await;
    assert!(outcomes[0].as_ref().unwrap_err().outcome_unknown(), "{outcomes:?}");
}

#[tokio::test]
async fn a_producer_gives_up_after_its_time() {
    let (broker, _) = broker_and_producer().await;
    let client = broker.client().await;
    let producer = client.producer_for("foo").give_up_after(Duration::ZERO).build().await.unwrap();
    broker.script().batches.ends.push_back(Some(ending(Code::Unavailable, Some(NOT_STORED_YET))));
    assert!(matches!(send(&producer, &["a"]).await[..], [Err(PublishError::NotSent { .. })]));
    assert_eq!(stored(&broker), [""; 0]);
}

#[tokio::test]
async fn messages_without_a_key_go_to_all_partitions_and_those_with_one_to_its_own() {
    let broker = MockBroker::start().await;
    broker.has_stream("foo", 3);
    let producer = broker.client().await.producer_for("foo").build().await.unwrap();
    let mut partitions = BTreeSet::new();
    for _ in 0..3 {
        let stored = producer.send(Record::new("a")).await.unwrap().await.unwrap();
        partitions.insert(stored.partition.get());
    }
    assert_eq!(partitions, BTreeSet::from([0, 1, 2]));
    let stored = producer.send(Record::new("a").key("blah")).await.unwrap().await.unwrap();
    assert_eq!(stored.partition, crate::partition_of_key(b"blah", 3));
    let missing = PartitionId::new(3).unwrap();
    let refused = producer.send(Record::new("a").partition(missing)).await.unwrap_err();
    assert!(matches!(refused, PublishError::NotFound { .. }), "{refused}");
}

#[tokio::test]
async fn a_bad_message_is_refused_alone_and_headers_of_servers_are_left_out() {
    let (broker, producer) = broker_and_producer().await;
    let header = |name: &str, value: &str| Header { name: name.to_owned().into(), value: value.to_owned().into() };
    let unreadable = [header("Liftbridge-TTL", "soon")];
    let refused = producer.send(Record::new("a").headers(&unreadable)).await.unwrap_err();
    assert!(matches!(refused, PublishError::BadRequest { .. }), "{refused}");
    let binary = [Header { name: vec![0xff].into(), value: "7".into() }];
    let refused = producer.send(Record::new("a").headers(&binary)).await.unwrap_err();
    assert!(matches!(refused, PublishError::BadRequest { .. }), "{refused}");
    let received = [header("subject", "foo"), header("shop", "7")];
    assert_eq!(Record::new("b").headers(&received).stored_headers().unwrap()[..], received[1..]);
    assert_eq!(send(&producer, &["c"]).await, [Ok(0)]);
    assert_eq!(stored(&broker), ["c"]);
}

#[tokio::test]
async fn a_flush_waits_for_what_was_taken_and_dropping_the_producer_loses_nothing() {
    let (broker, producer) = broker_and_producer().await;
    let ack = producer.send(Record::new("a")).await.unwrap();
    producer.flush().await;
    assert_eq!(stored(&broker), ["a"]);
    let last = producer.send(Record::new("b")).await.unwrap();
    drop((ack, producer));
    assert_eq!(last.await.unwrap().offset.get(), 1);
}

#[tokio::test]
async fn beyond_its_memory_a_producer_takes_nothing_before_something_is_stored() {
    let (broker, _) = broker_and_producer().await;
    let producer = broker.client().await.producer_for("foo").memory(1).build().await.unwrap();
    let first = producer.try_send(Record::new("a")).unwrap().expect("there is room");
    assert!(producer.try_send(Record::new("b")).unwrap().is_none());
    first.await.unwrap();
    producer.send(Record::new("b")).await.unwrap().await.unwrap();
    assert_eq!(stored(&broker), ["a", "b"]);
}

#[tokio::test]
async fn full_batches_without_keys_go_to_all_partitions_before_any_is_answered() {
    let broker = MockBroker::start().await;
    broker.has_stream("foo", 3);
    let producer = broker.client().await.producer_for("foo").batch_bytes(1).build().await.unwrap();
    send(&producer, &["a", "b", "c"]).await;
    let partitions: BTreeSet<i32> = broker.script().batches.stored.iter().map(|(partition, _)| *partition).collect();
    assert_eq!(partitions, BTreeSet::from([0, 1, 2]));
}

#[tokio::test]
async fn a_call_that_never_begins_is_made_again() {
    let (broker, producer) = broker_and_producer().await;
    broker.script().batches.ignores_next_call = true;
    let ack = producer.send(Record::new("a")).await.unwrap();
    while broker.script().batches.ignores_next_call {
        tokio::task::yield_now().await;
    }
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(30)).await;
    tokio::time::resume();
    assert_eq!(ack.await.unwrap().offset.get(), 0);
}

#[tokio::test]
async fn the_bytes_in_flight_limit_the_batches_without_an_answer() {
    // A batch has a little more than 1,000 bytes. Servers read 64 batches ahead.
    for (in_flight_bytes, expected) in [(1, 1), (8_000, 8), (usize::MAX, 64)] {
        let (broker, _) = broker_and_producer().await;
        broker.script().batches.is_silent = true;
        let client = broker.builder().ack_timeout(Duration::from_mins(1)).connect().await.unwrap();
        let builder = client.producer_for("foo").batch_bytes(1).in_flight_bytes(in_flight_bytes);
        let producer = builder.build().await.unwrap();
        let value = [0; 1000];
        let mut acks: Vec<_> = (0..100).map(|_| producer.try_send(Record::new(&value)).unwrap().unwrap()).collect();
        while stored(&broker).len() < expected {
            tokio::task::yield_now().await;
        }
        // The batches under way are given up together.
        tokio::time::pause();
        assert!(matches!(acks.remove(0).await, Err(PublishError::AckTimeout { .. })));
        tokio::time::resume();
        assert_eq!(1 + acks.into_iter().filter_map(FutureExt::now_or_never).count(), expected);
    }
}

#[tokio::test]
async fn many_partitions_need_no_further_calls_and_idle_calls_end() {
    const PARTITIONS: u32 = 50;
    let broker = MockBroker::start().await;
    broker.has_stream("foo", PARTITIONS.cast_signed());
    let producer = broker.client().await.producer_for("foo").build().await.unwrap();
    let asked = broker.script().metadata_asked.len();
    for number in 0..PARTITIONS {
        let record = Record::new("a").partition(PartitionId::new(number).unwrap());
        producer.send(record).await.unwrap().await.unwrap();
    }
    assert_eq!(broker.script().metadata_asked.len(), asked);
    tokio::time::pause();
    tokio::time::advance(super::sender::IDLE_TIME_MAX).await;
    tokio::time::resume();
    while broker.script().batches.calls_ended < PARTITIONS as usize {
        tokio::task::yield_now().await;
    }
    assert_eq!(send(&producer, &["b"]).await, [Ok(PARTITIONS.into())]);
}

#[tokio::test]
async fn a_transaction_repeats_a_passing_refusal_and_never_goes_on_behind_lost_messages() {
    let mut lost = ending(Code::Aborted, Some(NOT_STORED_REFUSED));
    lost.metadata_mut().insert(liftbridge_proto::REASON, liftbridge_proto::UNKNOWN_PRODUCER.parse().unwrap());
    for (end, last) in [(ending(Code::Unavailable, Some(NOT_STORED_YET)), Some(1)), (lost, None)] {
        let (broker, _) = broker_and_producer().await;
        broker.script().batches.ends.extend([None, Some(end)]);
        let mut lines = super::TransactionLines::new(&broker.client().await, Duration::from_mins(1));
        let first = liftbridge_types::Stamp::from_wire((7, 0, 0), None, true).unwrap();
        // Each message fills a batch.
        for _ in 0..2 {
            lines.push(first, "foo", crate::Outgoing::new("x".repeat(200_000))).await.unwrap();
        }
        assert_eq!(lines.flush().await.ok().map(|messages| messages[0].sequence), last);
        assert_eq!(stored(&broker).len(), 1 + usize::from(last.is_some()));
    }
}
