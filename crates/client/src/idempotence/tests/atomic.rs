//! Tests atomic batches.

use liftbridge_types::{ATOMIC_BYTES_MAX, ATOMIC_MESSAGES_MAX};

use super::*;

#[tokio::test]
async fn batches_are_stored_once_after_any_fault_and_share_a_producer_id() {
    let broker = MockBroker::start_with_log().await;
    let client = client(&broker).await;
    for (round, fault) in (0..).zip([Fault::AnswerLost, Fault::Moved, Fault::Dropped, Fault::NotLeader]) {
        client.publish_atomic("foo", ["a", "bad"].map(all)).await.unwrap_err();
        broker.script().producers.faults.push_back(fault);
        let acks = client.publish_atomic("foo", ["a", "b"].map(all)).await.unwrap();
        assert_eq!(Vec::from_iter(acks.iter().map(|ack| ack.offset.get())), [2 * round, 2 * round + 1], "{fault:?}");
    }
    assert_eq!((broker.logged().len(), broker.script().producers.opened_count), (8, 1));
}

#[tokio::test]
async fn a_batch_without_a_stamp_is_repeated_only_if_it_was_certainly_not_stored() {
    let broker = MockBroker::start_with_log().await;
    broker.script().producers.faults.extend([Fault::NotLeader, Fault::Moved]);
    let outcome = client(&broker).await.publish_atomic("foo", ["a", "b"].map(Outgoing::new)).await;
    assert!(outcome.unwrap_err().outcome_unknown());
    assert_eq!(broker.logged(), ["a", "b"]);
}

#[tokio::test]
async fn a_batch_has_one_partition_and_a_limited_size() {
    let broker = MockBroker::start_with_log().await;
    broker.has_stream("foo", 2);
    let (client, second) = (client(&broker).await, PartitionId::new(1).unwrap());
    let mixed = vec![all("a"), all("b").partition(second)];
    for messages in [mixed, vec![all(""); ATOMIC_MESSAGES_MAX + 1], vec![all(&"a".repeat(ATOMIC_BYTES_MAX)), all("b")]]
    {
        assert!(matches!(client.publish_atomic("foo", messages).await, Err(PublishError::BadRequest { .. })));
    }
    assert_eq!(client.publish_atomic("foo", []).await, Ok(Vec::new()));
    let acks = client.publish_atomic("foo", [all("a").partition(second), all("b")]).await.unwrap();
    assert_eq!((acks[1].partition, broker.logged().len()), (second, 2));
}
