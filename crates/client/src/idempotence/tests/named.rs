//! Tests producers with a name.

use liftbridge_types::Sequence;

use super::*;

fn at(number: u32) -> Sequence {
    Sequence::new(number).unwrap()
}

async fn publish(producer: &Producer, message: Outgoing) -> Result<u64, PublishError> {
    Ok(producer.publish("foo", message).await?.await?.unwrap().offset.get())
}

#[tokio::test]
async fn a_later_process_shuts_the_former_one_out() {
    let broker = MockBroker::start_with_log().await;
    let client = client(&broker).await;
    let former = client.named_producer("billing").await.unwrap();
    assert_eq!(publish(&former, Outgoing::new("a").ack(AckPolicy::None)).await, Ok(0));
    let later = client.named_producer("billing").await.unwrap();
    assert_eq!(publish(&former, all("b")).await, Err(PublishError::Fenced));
    let sent_count = broker.script().published.len();
    assert_eq!(publish(&former, all("c")).await, Err(PublishError::Fenced));
    assert_eq!(broker.script().published.len(), sent_count);
    assert_eq!(publish(&later, all("d")).await, Ok(1));
    client.close().await;
    assert_eq!(publish(&later, all("e")).await, Err(PublishError::Closed));
}

#[tokio::test]
async fn the_sequences_of_the_former_process_do_not_hinder_a_process_that_begins_anew() {
    let broker = MockBroker::start_with_log().await;
    let client = client(&broker).await;
    publish(&client.named_producer("billing").await.unwrap(), all("a").sequence(at(500))).await.unwrap();
    let later = Sender::Producer(client.named_producer("billing").await.unwrap());
    assert_eq!(offsets(&later.send(&["bad", "b"]).await), [None, Some(1)]);
    broker.log().messages.truncate(1);
    assert_eq!(later.send(&["c"]).await, [Ok((1, false))]);
    assert_eq!(later.take_losses(), lost(1));
}

#[tokio::test]
async fn a_new_process_does_not_store_again_what_the_former_one_stored_in_between() {
    let broker = MockBroker::start_with_log().await;
    let (client, partition) = (client(&broker).await, PartitionId::default());
    let former = client.named_producer("copy").await.unwrap();
    assert_eq!(former.last_sequence("foo", partition).await, Ok(None));
    for position in [10, 20] {
        publish(&former, all("a").sequence(at(position))).await.unwrap();
    }
    let in_between = broker.log().messages.pop().unwrap();
    let later = client.named_producer("copy").await.unwrap();
    assert_eq!(later.last_sequence("foo", partition).await, Ok(Some(at(10))));
    broker.log().messages.push(in_between);
    assert_eq!(publish(&later, all("a").sequence(at(20))).await, Err(PublishError::OutOfSequence { last: at(20) }));
    assert_eq!(publish(&later, all("b").sequence(at(30))).await, Ok(2));
    assert_eq!(publish(&later, all("b").sequence(at(30))).await, Ok(2), "the program may repeat a sequence");
}

#[tokio::test]
async fn sequences_need_a_name() {
    let broker = MockBroker::start_with_log().await;
    let client = client(&broker).await;
    assert!(client.named_producer("").await.unwrap_err().is_callers_fault());
    assert!(client.producer().last_sequence("foo", PartitionId::default()).await.unwrap_err().is_callers_fault());
    let refused = client.publish("foo", all("a").sequence(at(1))).await;
    assert!(matches!(refused, Err(PublishError::BadRequest { .. })), "{refused:?}");
}
