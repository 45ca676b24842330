//! Tests to which broker and partition a message goes.

use liftbridge_proto::api::publish_async_error::Code as AsyncCode;

use super::*;

#[tokio::test]
async fn publishes_go_to_the_leader() {
    let broker = MockBroker::start().await;
    let leader = broker.start_another().await;
    broker.has_stream_led_by("foo", 1, &leader);
    broker.client().await.publish("foo", Outgoing::new("hello")).await.unwrap();
    assert_eq!((broker.script().published.len(), leader.script().published.len()), (0, 1));
}

#[tokio::test]
async fn publishes_go_to_any_broker_while_no_leader_is_known() {
    let broker = broker_with_foo(1).await;
    broker.edit_partition("foo", 0, |partition| partition.leader.clear());
    broker.client().await.publish("foo", Outgoing::new("hello")).await.unwrap();
    assert_eq!(broker.script().published.len(), 1);
}

#[tokio::test]
async fn a_broker_that_cannot_be_reached_is_replaced_once_another_leads() {
    let broker = broker_with_foo(1).await;
    let gone = broker.start_another().await;
    broker.has_stream_led_by("foo", 1, &gone);
    // No server listens on this port.
    broker.cluster().brokers[1].port = 1;
    let client = broker.client().await;
    client.fetch_metadata(&["foo"]).await.unwrap();
    broker.has_stream("foo", 1);
    assert!(client.publish("foo", Outgoing::new("hello")).await.unwrap().is_some());
    assert_eq!(broker.script().published.len(), 1);
}

#[tokio::test]
async fn a_message_refused_because_another_broker_leads_is_sent_there() {
    let former = broker_with_foo(1).await;
    let next = former.start_another().await;
    let client = former.client().await;
    client.publish("foo", Outgoing::new("first")).await.unwrap();
    former.script().acks.push_back(ScriptedAck::Refuse(AsyncCode::Internal, "Server not partition leader"));
    former.has_stream_led_by("foo", 1, &next);
    let about_foo =
        |broker: &MockBroker| broker.script().metadata_asked.iter().filter(|asked| asked.streams == ["foo"]).count();
    let asked = || (about_foo(&former), about_foo(&next));
    let (asked_former, asked_next) = asked();
    client.publish("foo", Outgoing::new("second")).await.unwrap();
    assert_eq!((former.script().published.len(), next.script().published.len()), (2, 1));
    assert_eq!(asked(), (asked_former, asked_next + 1), "a broker that does not know better is not asked again");
}

#[tokio::test]
async fn a_partition_changes_its_stream_only_when_nothing_is_outstanding() {
    let old = broker_with_foo(1).await;
    let new = old.start_another().await;
    let client = old.client_without_batches().await;
    let producer = client.producer();
    old.script().acks.push_back(ScriptedAck::Ignore);
    let unanswered = producer.publish("foo", Outgoing::new("1")).await.unwrap();
    old.has_stream_led_by("foo", 1, &new);
    client.fetch_metadata(&["foo"]).await.unwrap();
    client.publish("foo", Outgoing::new("2")).await.unwrap();
    assert_eq!((old.script().published.len(), new.script().published.len()), (2, 0));

    old.script().acks.push_back(ScriptedAck::Break(Status::unavailable("going away")));
    let _ = client.publish("foo", Outgoing::new("3")).await;
    assert!(unanswered.await.is_err());
    client.publish("foo", Outgoing::new("4")).await.unwrap();
    assert_eq!(new.script().published.len(), 1);
}

#[tokio::test]
async fn round_robin_takes_the_partitions_in_turn() {
    let broker = broker_with_foo(3).await;
    let client = broker.client().await;
    let turns = RoundRobin::new();
    for _ in 0..4 {
        client.publish("foo", Outgoing::new("").round_robin(&turns)).await.unwrap();
    }
    let partitions: Vec<_> = broker.script().published.iter().map(|sent| sent.partition).collect();
    assert_eq!(partitions, [0, 1, 2, 0]);
}

#[tokio::test]
async fn keys_choose_the_partition_and_no_partition_of_an_unknown_stream_is_guessed() {
    let broker = broker_with_foo(2).await;
    let client = broker.client().await;
    client.publish("foo", Outgoing::new("").key("foobarbazqux").by_key()).await.unwrap();
    client.publish("foo", Outgoing::new("").key("blah").by_key()).await.unwrap();
    let unknown = client.publish("bar", Outgoing::new("").key("foobarbazqux").by_key()).await;
    assert_eq!(unknown, Err(PublishError::NotFound { message: "no such stream: bar".to_owned() }));
    let partitions: Vec<_> = broker.script().published.iter().map(|sent| sent.partition).collect();
    assert_eq!(partitions, [1, 0]);
}

/// During a failover, every publish stream that breaks makes the client forget what it knows of streams.
#[tokio::test]
async fn a_key_keeps_its_partition_while_other_tasks_empty_the_cache() {
    const TRIES: usize = 500;
    let broker = broker_with_foo(2).await;
    let client = broker.client().await;
    let (stop, stopped) = std::sync::mpsc::channel::<()>();
    let router = std::sync::Arc::clone(client.router());
    let emptying = std::thread::spawn(move || {
        while stopped.try_recv() == Err(std::sync::mpsc::TryRecvError::Empty) {
            router.cache().forget_streams();
        }
    });
    for _ in 0..TRIES {
        client.publish("foo", Outgoing::new("").key("foobarbazqux").by_key()).await.unwrap();
    }
    drop(stop);
    emptying.join().unwrap();
    let partitions: Vec<_> = broker.script().published.iter().map(|sent| sent.partition).collect();
    assert_eq!(partitions.iter().filter(|partition| **partition == 1).count(), TRIES);
}
