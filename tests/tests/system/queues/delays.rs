//! Delayed messages: when queues deliver them, and what they survive. `publishing` has the protocols.

mod publishing;

use std::time::{Instant, SystemTime};

use liftbridge_client::AckPolicy;
use liftbridge_tests::cluster::Cluster;

use super::*;

/// A delay that a test waits for.
const SHORT: Duration = Duration::from_secs(2);
/// A delay that no test outlasts.
const LONG: Duration = Duration::from_hours(1);

async fn publish(client: &Client, message: Outgoing) {
    client.publish_acked("orders", message.ack(AckPolicy::All)).await.unwrap();
}

/// Takes the next job, which must be the first try of this value, and acks it. Returns when it has arrived.
async fn finish(worker: &mut Queue, value: &str) -> SystemTime {
    let job = next(worker).await;
    let arrived_at = SystemTime::now();
    assert_eq!(text(&job), value);
    assert_eq!(job.tries(), 1, "{value}");
    job.ack().await.unwrap();
    arrived_at
}

/// Leaves `late` and `soon` waiting in the stored state of the queue. Returns when `soon` is due.
async fn leave_two_waiting(client: &Client) -> SystemTime {
    let mut worker = client.queue("billing").at_once(1).open().await.unwrap();
    publish(client, Outgoing::new("late").delay(LONG)).await;
    publish(client, Outgoing::new("first")).await;
    finish(&mut worker, "first").await;
    let due = SystemTime::now() + 2 * SHORT;
    publish(client, Outgoing::new("soon").deliver_at(due)).await;
    publish(client, Outgoing::new("second")).await;
    finish(&mut worker, "second").await;
    due
}

async fn assert_both_have_waited(client: &Client, due: SystemTime) {
    until(client, "billing", |partition| partition.delayed > 0).await;
    let mut worker = client.queue("billing").open().await.unwrap();
    assert!(finish(&mut worker, "soon").await >= due);
    until(client, "billing", |partition| partition.delayed == 1 && is_done(partition)).await;
}

#[tokio::test]
async fn a_delayed_message_is_never_early_and_costs_no_try() {
    let shop = Shop::start("--tries 1").await;
    let mut worker = shop.member(1).await;
    let began = SystemTime::now();
    shop.run("publish orders by-delay --delay 1s").await;
    assert!(finish(&mut worker, "by-delay").await >= began + Duration::from_secs(1));
    let due = SystemTime::now() + SHORT;
    publish(&shop.client, Outgoing::new("by-time").deliver_at(due)).await;
    assert!(finish(&mut worker, "by-time").await >= due);
    shop.run("publish orders past --deliver-at 2020-01-01T00:00:00Z").await;
    finish(&mut worker, "past").await;
}

#[tokio::test]
async fn more_delayed_messages_than_open_max_hold_up_nothing_and_other_readers_see_them() {
    let shop = Shop::start("--open-max 5").await;
    for _ in 0..20 {
        publish(&shop.client, Outgoing::new("late").delay(LONG)).await;
    }
    shop.publish(["now"]).await;
    let mut worker = shop.member(10).await;
    finish(&mut worker, "now").await;
    let partitions = until(&shop.client, "billing", |partition| partition.delayed == 20 && is_done(partition)).await;
    assert_eq!(partitions[0].open_for, Duration::ZERO);
    assert_eq!(shop.run("subscribe orders --values").await.lines().count(), 21);

    let began = Instant::now();
    for _ in 0..20 {
        publish(&shop.client, Outgoing::new("soon").delay(SHORT)).await;
    }
    for _ in 0..20 {
        finish(&mut worker, "soon").await;
        assert!(began.elapsed() >= SHORT);
    }
}

#[tokio::test]
async fn delayed_messages_survive_a_kill() {
    let shop = Shop::start("").await;
    let due = leave_two_waiting(&shop.client).await;
    let shop = shop.killed_and_started().await;
    assert_both_have_waited(&shop.client, due).await;
}

#[tokio::test]
async fn delayed_messages_survive_a_change_of_leader() {
    let mut cluster = Cluster::start(3, &Options::default()).await;
    let first = &cluster.members[0];
    run(first.running(), "streams create --name orders --replication-factor 3").await;
    run(first.running(), "queues create billing --streams orders").await;
    let leader = cluster.until("all in sync", &first.id, "orders", |partition| partition.isr.len() == 3).await.leader;
    let client = client_of(cluster.other_than(&leader)).await;
    let due = leave_two_waiting(&client).await;
    cluster.member(&leader).kill().await;
    assert_both_have_waited(&client, due).await;
}

#[tokio::test]
async fn delayed_messages_survive_a_restore_even_if_their_delay_would_be_refused_by_then() {
    let directory = TempDir::new().unwrap();
    let store = directory.path().join("store");
    std::fs::create_dir(&store).unwrap();
    let options = Options::default()
        .with_config("storage.tiered.remote.type: local")
        .with_config(format!("storage.tiered.remote.path: {}", store.display()));
    let original = Server::start_with(&directory.path().join("original"), &options).await;
    run(&original, "streams create --name orders").await;
    run(&original, "queues create billing --streams orders").await;
    let due = leave_two_waiting(&client_of(&original).await).await;
    run(&original, "streams alter orders --retention-max-age 30m").await;
    run(&original, "backup create monday").await;
    original.kill().await;

    let restored = Server::start_with(&directory.path().join("restored"), &options).await;
    run(&restored, &format!("restore --from {} --backup monday --yes", store.display())).await;
    assert_both_have_waited(&client_of(&restored).await, due).await;
}

#[tokio::test]
async fn a_delayed_message_that_is_removed_counts_as_missed() {
    let shop = Shop::start("").await;
    for value in ["removed", "kept"] {
        publish(&shop.client, Outgoing::new(value).delay(LONG)).await;
    }
    until(&shop.client, "billing", |partition| partition.delayed == 2).await;
    shop.run("streams truncate orders --partition 0 --before 1 --yes").await;
    until(&shop.client, "billing", |partition| partition.delayed == 1 && partition.missed == 1).await;
}
