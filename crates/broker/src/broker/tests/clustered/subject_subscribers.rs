//! Messages that come through subscriptions while the leadership moves.

use super::super::subjects::on;
use super::*;
use crate::publish::{DirectPublisher, SubjectSubscriber};

/// Publishes a message for this subscriber and returns the outcome.
async fn outcome(broker: &Broker, subscriber: &SubjectSubscriber, value: &'static str) -> PublishOutcome {
    let mut publisher = DirectPublisher::new(broker.clone());
    let (reply, outcome) = PublishReply::one();
    assert!(publisher.publish(subscriber, on("orders", value), || reply).is_none());
    assert!(publisher.hand_over().is_none());
    tokio::time::timeout(Duration::from_secs(20), outcome).await.expect("it is answered").unwrap()
}

/// The leader in between had its own subscription and has stored the same message.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_comes_under_a_lost_leadership_is_not_stored_even_if_the_broker_leads_again() {
    let cluster = Cluster::of(3).await;
    cluster.create_on_all("orders").await;
    let lost = cluster.leader(&cluster.brokers[0], "orders").unwrap();
    let old = cluster.brokers.iter().find(|broker| *broker.id() == lost).unwrap();
    let subscribers = old.publishing().subject_subscribers();
    let listens = |_: &Broker| subscribers.stream("orders").is_some_and(|stream| !subscribers.of(stream).is_empty());
    cluster.until("it listens", listens).await;
    let stream = subscribers.stream("orders").unwrap();
    let subscriber = subscribers.of(stream).remove(0);
    assert_eq!(outcome(old, &subscriber, "in time").await.unwrap().offset, Offset::ZERO);

    cluster.network.cut_off(&lost);
    let is_led_elsewhere = |broker: &Broker| leader(broker, "orders").is_some_and(|leader| leader != lost);
    cluster.until("another one leads", is_led_elsewhere).await;
    // The server that was cut off does not know yet that its leadership is over.
    let late = tokio::join!(outcome(old, &subscriber, "late"), async { cluster.network.let_back(&lost) }).0;
    assert_eq!(late.map(|acked| acked.offset), Err(PublishError::NotLeader));

    let leads_again = |broker: &Broker| *broker.id() != lost || !subscribers.of(stream).is_empty();
    cluster.until("its leadership is given back", leads_again).await;
    let later = outcome(old, &subscriber, "from before").await;
    assert_eq!(later.map(|acked| acked.offset), Err(PublishError::NotLeader));
    let subscriber = subscribers.of(stream).remove(0);
    assert_eq!(outcome(old, &subscriber, "anew").await.unwrap().offset, Offset::new(1));
    assert_eq!(values(old, "orders", 0).await, ["in time", "anew"]);
    cluster.stop().await;
}
