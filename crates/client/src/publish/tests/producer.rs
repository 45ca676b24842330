//! Tests many outstanding messages: their order, and the window that limits them.

use liftbridge_types::Offset;

use super::*;

#[tokio::test]
async fn pipelined_messages_share_one_stream_and_keep_their_order() {
    let broker = broker_with_foo(1).await;
    let producer = broker.client_without_batches().await.producer();
    let mut acks = Vec::new();
    for number in 0..100u32 {
        acks.push(producer.publish("foo", Outgoing::new(number.to_string())).await.unwrap());
    }
    for (number, ack) in acks.into_iter().enumerate() {
        assert_eq!(ack.await.unwrap().unwrap().offset, Offset::new(number as u64));
    }
    let script = broker.script();
    assert_eq!(script.publish_streams, 1);
    let values: Vec<_> = script.published.iter().map(|sent| sent.value.clone()).collect();
    let expected: Vec<_> = (0..100u32).map(|number| bytes::Bytes::from(number.to_string())).collect();
    assert_eq!(values, expected);
}

#[tokio::test]
async fn a_full_window_makes_publishing_wait() {
    let broker = broker_with_foo(1).await;
    broker.script().acks.extend([ScriptedAck::Ignore, ScriptedAck::Ignore]);
    let client = broker.builder().without_batches().ack_timeout(Duration::from_millis(300)).connect().await.unwrap();
    let producer = client.producer_with(ProducerWindow { messages: 2, bytes: 1 << 20 });
    let first = producer.publish("foo", Outgoing::new("1")).await.unwrap();
    let second = producer.publish("foo", Outgoing::new("2")).await.unwrap();
    let third = producer.publish("foo", Outgoing::new("3"));
    tokio::pin!(third);
    tokio::select! {
        biased;
        _ = &mut third => panic!("the window is full"),
        () = std::future::ready(()) => {}
    }
    // The first two messages keep their places in the window until they are given up.
    assert!(matches!(first.await, Err(PublishError::AckTimeout { .. })));
    assert!(third.await.unwrap().await.unwrap().is_some());
    assert!(matches!(second.await, Err(PublishError::AckTimeout { .. })));
}

#[tokio::test]
async fn a_message_larger_than_the_window_goes_alone() {
    let broker = broker_with_foo(1).await;
    let producer = broker.client_without_batches().await.producer_with(ProducerWindow { messages: 10, bytes: 10 });
    let ack = producer.publish("foo", Outgoing::new(vec![0; 1000])).await.unwrap();
    assert!(ack.await.unwrap().is_some());
    producer.flush().await;
}
