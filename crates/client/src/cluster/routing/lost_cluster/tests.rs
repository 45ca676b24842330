use futures_util::StreamExt as _;
use parking_lot::Mutex;

use crate::testing::{MockBroker, Wire, message, open_read};
use crate::{Client, NewStream, Subscribe};

/// Two brokers that list only themselves, as those on the two sides of a broken network do.
async fn apart() -> (MockBroker, MockBroker) {
    (MockBroker::start().await, MockBroker::start().await)
}

async fn client_of(first: &MockBroker, second: &MockBroker) -> Client {
    Client::builder([first.address.to_string(), second.address.to_string()]).impatient().connect().await.unwrap()
}

#[tokio::test]
async fn a_change_goes_only_to_the_seed_that_has_a_cluster() {
    let (lost, healthy) = apart().await;
    let earlier = client_of(&lost, &healthy).await;
    lost.script().has_lost_cluster = true;
    for client in [earlier, client_of(&lost, &healthy).await] {
        client.create_stream(NewStream::new("foo")).await.unwrap();
        assert_eq!(client.fetch_metadata(&[]).await.unwrap().brokers[0].id, healthy.id());
    }
    assert_eq!(lost.script().created.len(), 0);
    assert_eq!(healthy.script().created.len(), 2);
}

#[tokio::test]
async fn without_a_majority_the_client_searches_once_and_takes_the_answers_that_it_gets() {
    let (lost, frozen) = apart().await;
    lost.script().has_lost_cluster = true;
    frozen.script().is_frozen = true;
    let client = client_of(&lost, &frozen).await;
    for _ in 0..10 {
        assert_eq!(client.fetch_metadata(&[]).await.unwrap().brokers[0].id, lost.id());
    }
    assert_eq!(frozen.script().metadata_asked.len(), 1);
}

#[tokio::test]
async fn the_program_is_told_once_that_the_answers_may_be_old() {
    static REPORTED: Mutex<Vec<String>> = Mutex::new(Vec::new());
    let lost = MockBroker::start().await;
    lost.script().has_lost_cluster = true;
    let builder = Client::builder([lost.address.to_string()]);
    let client = builder.on_lost_cluster(|address| REPORTED.lock().push(address.to_owned())).connect().await.unwrap();
    client.fetch_metadata(&[]).await.unwrap();
    assert_eq!(*REPORTED.lock(), [lost.address.to_string()]);
}

#[tokio::test]
async fn a_partition_with_one_replica_is_read_from_its_lost_broker() {
    let (lost, healthy) = apart().await;
    lost.script().has_lost_cluster = true;
    lost.script().reads.push_back(open_read(vec![message(0, "kept")]));
    healthy.has_stream_led_by("foo", 1, &lost);
    healthy.edit_partition("foo", 0, |partition| partition.leader.clear());
    let mut messages = client_of(&lost, &healthy).await.subscribe(Subscribe::new("foo")).await.unwrap();
    assert_eq!(messages.next().await.unwrap().unwrap().value, "kept");
}

#[tokio::test]
async fn a_subscription_leaves_a_lost_broker_when_a_majority_forms_elsewhere() {
    let (lost, other) = apart().await;
    for broker in [&lost, &other] {
        broker.script().has_lost_cluster = true;
        broker.has_stream("foo", 1);
    }
    let mut messages = client_of(&lost, &other).await.subscribe(Subscribe::new("foo")).await.unwrap();
    assert_eq!(lost.script().subscribed.len(), 1);
    other.script().reads.push_back(open_read(vec![message(0, "new")]));
    other.script().has_lost_cluster = false;
    assert_eq!(messages.next().await.unwrap().unwrap().value, "new");
}

#[tokio::test]
async fn a_stalled_connection_is_replaced_and_an_idle_one_is_kept() {
    let (mut stalled, idle) = apart().await;
    idle.has_stream("foo", 1);
    stalled.has_stream("foo", 1);
    let wire = Wire::to(&mut stalled).await;
    let mut kept = idle.client().await.subscribe(Subscribe::new("foo")).await.unwrap();
    let mut messages = stalled.client().await.subscribe(Subscribe::new("foo")).await.unwrap();
    stalled.script().reads.push_back(open_read(vec![message(0, "again")]));
    wire.stall();
    tokio::select! {
        message = messages.next() => assert_eq!(message.unwrap().unwrap().value, "again"),
        message = kept.next() => panic!("{message:?}"),
    }
    assert!(messages.take_interruption().unwrap().message.contains("stopped answering"));
    assert_eq!(kept.take_interruption(), None);
}
