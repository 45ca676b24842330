//! A wrong clock deletes nothing early, and the times that are stored after its correction follow it.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::TryStreamExt as _;
use liftbridge_client::{
    AbortCause, Client, Outgoing, Subscribe, Transaction, TransactionError, TransactionalProducer,
};
use liftbridge_tests::clock::ShiftedClock;
use liftbridge_tests::cluster::{Cluster, Member};
use liftbridge_tests::kafka::Kafka;
use liftbridge_tests::server::{Server, within};
use serde_json::Value;
use tempfile::TempDir;

use super::{await_cleanings, client_of, messages, options, run, try_run, until_health, values};
use crate::links::until;

const MINUTE: i64 = 60;
const DAY: i64 = 24 * 60 * MINUTE;

/// The offset that a group has committed for its only partition. `None` if the group is gone.
async fn position(server: &Server, group: &str) -> Option<i64> {
    let lag = try_run(server, &format!("--format json groups lag {group}")).await;
    if lag.stderr.contains("there is no consumer group") {
        return None;
    }
    serde_json::from_str::<Value>(&lag.succeeded()).unwrap()[0]["position"].as_i64()
}

#[tokio::test]
async fn offsets_that_are_committed_after_a_clock_was_corrected_outlive_a_restart() {
    let Some(clock) = ShiftedClock::new() else { return };
    let directory = TempDir::new().unwrap();
    let data = directory.path().join("data");
    let options = clock.added_to(options().with_config("kafka.groups.initial.rebalance.delay: 0s"));
    clock.set_ahead(-10 * DAY);
    let server = Server::start_with(&data, &options).await;
    run(&server, "streams create orders").await;
    let kafka = Kafka::of([&server]);
    // This also loads the coordinators of the groups while the clock is wrong.
    for group in ["with-member", "without-member", "stale"] {
        kafka.commit(group, "orders", 0).await;
    }

    clock.set_ahead(0);
    run(&server, "publish orders first").await;
    kafka.commit_as_member("with-member", "orders", 1).await;
    kafka.commit("without-member", "orders", 1).await;
    server.stop().await;

    let server = Server::start_with(&data, &options).await;
    // No stored time is rewritten, so this offset counts as ten days old.
    until(async || position(&server, "stale").await, Option::is_none).await;
    assert_eq!(position(&server, "with-member").await, Some(1));
    assert_eq!(position(&server, "without-member").await, Some(1));
}

async fn producer(client: &Client, name: &str, timeout: Duration) -> TransactionalProducer {
    client.transactional(name).timeout(timeout).open().await.unwrap()
}

/// Begins a transaction with one message, and waits until that is in the log.
async fn begin<'a>(client: &Client, producer: &'a mut TransactionalProducer, value: &'static str) -> Transaction<'a> {
    let mut new = client.subscribe(Subscribe::new("orders").read_uncommitted()).await.unwrap();
    let mut transaction = producer.begin();
    transaction.publish("orders", Outgoing::new(value)).await.unwrap();
    assert_eq!(within("the open message", new.try_next()).await.unwrap().unwrap().value, value);
    transaction
}

async fn until_no_transaction_is_open(client: &Client) {
    until(async || client.list_transactions(Some(Duration::ZERO)).await.unwrap(), Vec::is_empty).await;
}

#[tokio::test]
async fn a_clock_that_is_set_forward_makes_no_transaction_overdue() {
    let Some(clock) = ShiftedClock::new() else { return };
    let directory = TempDir::new().unwrap();
    clock.set_ahead(-5 * MINUTE);
    let server = Server::start_with(&directory.path().join("data"), &clock.added_to(options())).await;
    run(&server, "streams create orders").await;
    let client = client_of(&server).await;
    let assert_none_overdue = async || {
        assert_eq!(server.metric("liftbridge_transactions_open").await, 1.0);
        assert_eq!(server.metric("liftbridge_transactions_overdue").await, 0.0);
        run(&server, "cluster health").await;
    };

    let mut job = producer(&client, "job", Duration::from_mins(1)).await;
    let transaction = begin(&client, &mut job, "across").await;
    clock.set_ahead(0);
    assert_none_overdue().await;
    transaction.commit().await.unwrap();
    let transaction = begin(&client, &mut job, "after").await;
    assert_none_overdue().await;
    transaction.commit().await.unwrap();

    let mut hanging = producer(&client, "job", Duration::from_secs(2)).await;
    let late = begin(&client, &mut hanging, "late").await;
    until_no_transaction_is_open(&client).await;
    assert_eq!(late.commit().await, Err(TransactionError::Aborted(AbortCause::TimedOut)));
    assert_eq!(values(&server, "orders").await, ["across", "after"]);
}

#[tokio::test]
async fn transactions_time_out_after_a_clock_was_set_back() {
    let Some(clock) = ShiftedClock::new() else { return };
    let directory = TempDir::new().unwrap();
    clock.set_ahead(10 * DAY);
    let server = Server::start_with(&directory.path().join("data"), &clock.added_to(options())).await;
    run(&server, "streams create orders").await;
    let client = client_of(&server).await;

    for value in ["across", "after"] {
        let mut hanging = producer(&client, "job", Duration::from_secs(2)).await;
        let late = begin(&client, &mut hanging, value).await;
        clock.set_ahead(0);
        until_no_transaction_is_open(&client).await;
        assert!(late.commit().await.unwrap_err().is_aborted());
    }
    run(&server, "publish orders plain").await;
    until(async || values(&server, "orders").await, |found| *found == ["plain"]).await;
}

/// Asserts that `node-2` reports its clock, which is eight days ahead, and that it goes by the time of the others.
async fn assert_wrong_clock_is_named_and_ignored(cluster: &Cluster, groups: &[String]) {
    let wrong = cluster.members[2].running();
    let health = until_health(cluster.members[0].running(), 0, "warning: `node-2`: its clock is ").await;
    assert_eq!(health.matches("its clock").count(), 1, "{health}");
    assert!(health.contains("ahead of those of most servers"), "{health}");
    for (member, days) in cluster.members.iter().zip([0.0, 0.0, 8.0]) {
        let offset = member.running().metric("liftbridge_clock_offset_seconds").await;
        assert!((offset - days * 86_400.0).abs() < 5.0, "the clock of `{}` is {offset} s ahead", member.id);
        assert_eq!(member.running().metric("liftbridge_clock_confirmed").await, 1.0);
    }

    cluster.until("the wrong server to lead", "node-2", "orders", |partition| partition.leader == "node-2").await;
    run(wrong, "publish orders new").await;
    await_cleanings(wrong).await;
    let kept = messages(wrong, "orders").await;
    assert_eq!(kept[0].value, "old");
    let now = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_nanos()).unwrap();
    assert!(kept.iter().all(|message| message.time.as_nanos() < now), "{kept:?}");
    for group in groups {
        assert_eq!(position(wrong, group).await, Some(1), "{group}");
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
async fn one_wrong_clock_of_three_deletes_nothing_and_is_named() {
    let Some(clock) = ShiftedClock::new() else { return };
    let mut cluster = Cluster::start(2, &options()).await;
    cluster.grow(&clock.added_to(options())).await;
    let first = cluster.members[0].running();
    run(first, "streams create orders --replication-factor 3").await;
    run(first, "partitions prefer orders 0 node-2").await;
    run(first, "publish orders old").await;
    // Each server coordinates some of so many groups.
    let groups = Vec::from_iter((0..8).map(|number| format!("group-{number}")));
    let kafka = Kafka::of(cluster.members.iter().map(Member::running));
    for group in &groups {
        kafka.commit(group, "orders", 1).await;
    }

    // Messages and offsets stay for seven days.
    clock.set_ahead(8 * DAY);
    assert_wrong_clock_is_named_and_ignored(&cluster, &groups).await;
    cluster.members[2].stop().await;
    cluster.members[2].restart().await;
    assert_wrong_clock_is_named_and_ignored(&cluster, &groups).await;

    clock.set_ahead(0);
    let health = async || run(cluster.members[0].running(), "cluster health").await;
    until(health, |health| !health.contains("its clock")).await;
}
