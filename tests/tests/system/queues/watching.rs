//! What operators see of a queue that stands still: its backlog, the age of that, its workers, and the cause.

use std::time::Instant;

use liftbridge_tests::cluster::Cluster;
use liftbridge_types::{AckPolicy, DELAY_HEADER, PartitionId};
use tokio::time::sleep;

use super::*;

/// How long messages lie before the first look at them.
const AGE: Duration = Duration::from_secs(1);

async fn figures(client: &Client) -> QueuePartitionInfo {
    until(client, "billing", |partition| partition.backlog_age.is_some()).await.remove(0)
}

fn series(name: &str) -> String {
    format!("liftbridge_queue_{name}{{queue=\"billing\",stream=\"orders\"}}")
}

/// The first value that one of the servers shows for a series.
async fn first_value(servers: &[&Server], series: &str) -> f64 {
    within(series, async {
        loop {
            for server in servers {
                let (_, page) = server.http_get("/metrics").await;
                if let Some(value) = page.lines().find_map(|line| line.strip_prefix(series)) {
                    return value.trim().parse().unwrap();
                }
            }
            next_check().await;
        }
    })
    .await
}

async fn gauge(shop: &Shop, name: &str) -> f64 {
    first_value(&[&shop.server], &series(name)).await
}

async fn publish_delayed(shop: &Shop, delay: &'static str) {
    shop.client.publish_acked("orders", Outgoing::new("later").header(DELAY_HEADER, delay)).await.unwrap();
}

#[tokio::test]
async fn a_backlog_without_workers_has_its_age_at_the_first_look_after_a_restart() {
    let shop = Shop::start("").await;
    let began = Instant::now();
    shop.publish(0..3).await;
    sleep(AGE).await;
    let shop = shop.killed_and_started().await;

    let partition = figures(&shop.client).await;
    assert_eq!(partition.backlog, Some(3));
    assert!((AGE..began.elapsed()).contains(&partition.backlog_age.unwrap()), "{partition:?}");
    assert!(gauge(&shop, "backlog_age_seconds").await >= AGE.as_secs_f64());
    assert_eq!(gauge(&shop, "members").await, 0.0);
    let shown: serde_json::Value =
        serde_json::from_str(&shop.run("--format json queues describe billing").await).unwrap();
    assert!(shown["partitions"][0]["backlog_age_seconds"].as_u64() >= Some(AGE.as_secs()), "{shown}");
    // Only a loaded queue has this series.
    assert!(!shop.server.http_get("/metrics").await.1.contains("liftbridge_queue_copies_stuck{"));
}

#[tokio::test]
async fn a_running_job_is_no_backlog_and_its_retry_shows_without_workers() {
    let shop = Shop::start("--retry 1h").await;
    shop.publish(["slow"]).await;
    let mut worker = shop.member(1).await;
    let job = next(&mut worker).await;
    assert_eq!(gauge(&shop, "backlog").await, 0.0);
    assert_eq!(gauge(&shop, "backlog_age_seconds").await, 0.0);
    assert_eq!(gauge(&shop, "members").await, 1.0);

    job.retry("bank is down").await.unwrap();
    let shop = shop.killed_and_started().await;
    assert_eq!(gauge(&shop, "waiting").await, 1.0);
    assert_eq!(gauge(&shop, "members").await, 0.0);

    shop.run("streams truncate orders --before end --yes").await;
    let partitions = until(&shop.client, "billing", |partition| partition.waiting == 0).await;
    assert_eq!(partitions[0].missed, 1);
}

#[tokio::test]
async fn an_open_transaction_is_named_and_its_aborted_message_has_no_age() {
    let shop = Shop::start("").await;
    let mut producer = shop.client.transactional("slow").open().await.unwrap();
    let mut transaction = producer.begin();
    transaction.publish("orders", Outgoing::new("undecided")).await.unwrap();
    until(&shop.client, "billing", |partition| partition.backlog == Some(1)).await;
    sleep(AGE).await;
    let later = Instant::now();
    shop.publish(0..4).await;

    let partition = until(&shop.client, "billing", |partition| partition.backlog == Some(5)).await.remove(0);
    assert!(partition.trouble.unwrap().contains("open transaction"));
    assert!(figures(&shop.client).await.backlog_age >= Some(AGE));
    assert_eq!(gauge(&shop, "backlog").await, 5.0);

    transaction.abort().await.unwrap();
    until(&shop.client, "billing", |partition| partition.trouble.is_none()).await;
    assert!(figures(&shop.client).await.backlog_age <= Some(later.elapsed()));
}

#[tokio::test]
async fn a_delayed_message_is_overdue_only_from_its_time_on() {
    let shop = Shop::start("").await;
    publish_delayed(&shop, "1h").await;
    let partition = until(&shop.client, "billing", |partition| partition.delayed == 1).await.remove(0);
    assert_eq!(partition.backlog, Some(0));
    assert_eq!(partition.backlog_age, Some(Duration::ZERO));
    assert_eq!(gauge(&shop, "delayed").await, 1.0);

    let due = Instant::now() + Duration::from_secs(1);
    publish_delayed(&shop, "1s").await;
    let is_overdue = |partition: &QueuePartitionInfo| partition.backlog_age > Some(Duration::from_millis(100));
    let partition = until(&shop.client, "billing", is_overdue).await.remove(0);
    // States keep whole milliseconds.
    assert!(partition.backlog_age <= Some(due.elapsed() + Duration::from_millis(1)), "{partition:?}");
    assert_eq!(partition.backlog, Some(1));
    assert_eq!(partition.delayed, 1);
}

#[tokio::test]
async fn messages_behind_their_key_count_for_the_backlog_and_its_age() {
    let shop = Shop::start("--order key").await;
    for key in ["ada", "ada", "ada", "bob"] {
        shop.client.publish_acked("orders", Outgoing::new(key).key(key)).await.unwrap();
    }
    sleep(AGE).await;
    let mut worker = shop.member(4).await;
    let _held = [next(&mut worker).await, next(&mut worker).await];

    let partition = figures(&shop.client).await;
    assert_eq!(partition.blocked, 2);
    assert_eq!(partition.backlog, Some(2));
    assert!(partition.backlog_age >= Some(AGE), "{partition:?}");
    assert_eq!(gauge(&shop, "blocked_messages").await, 2.0);
}

#[tokio::test]
async fn a_paused_queue_says_so() {
    let shop = Shop::start("").await;
    shop.run("queues pause billing").await;
    publish_delayed(&shop, "1h").await;
    shop.publish(0..2).await;
    until(&shop.client, "billing", |partition| partition.delayed == 1 && partition.backlog == Some(2)).await;
    assert!(shop.run("queues describe billing").await.contains("the queue is paused"));
    assert_eq!(gauge(&shop, "paused").await, 1.0);

    shop.run("queues resume billing").await;
    assert!(!shop.run("queues describe billing").await.contains("trouble"));
    assert_eq!(gauge(&shop, "paused").await, 0.0);
}

#[tokio::test]
async fn the_age_in_a_paused_partition_is_unknown_and_not_zero() {
    let shop = Shop::start("").await;
    shop.publish(0..2).await;
    shop.run("streams pause orders").await;
    let partition = until(&shop.client, "billing", |partition| partition.trouble.is_some()).await.remove(0);
    assert_eq!(partition.backlog_age, None);
    assert_eq!(gauge(&shop, "backlog").await, 2.0);
    assert!(!shop.server.http_get("/metrics").await.1.contains(&series("backlog_age_seconds")));
}

#[tokio::test]
async fn ages_and_workers_come_from_all_leaders() {
    let cluster = Cluster::start(3, &Options::default()).await;
    let servers = [0, 1, 2].map(|index| cluster.members[index].running());
    run(servers[0], "streams create --name orders --partitions 3 --replication-factor 3").await;
    run(servers[0], "queues create billing --streams orders").await;
    run(servers[0], "groups seek audit --stream orders --to earliest").await;
    let client = client_of(servers[0]).await;
    for number in 0..3 {
        let message = Outgoing::new("order").partition(PartitionId::new(number).unwrap()).ack(AckPolicy::All);
        client.publish_acked("orders", message).await.unwrap();
    }
    sleep(AGE).await;

    let lag = r#"liftbridge_consumer_group_lag_seconds{group="audit",protocol="liftbridge",stream="orders"}"#;
    assert!(first_value(&servers, lag).await >= AGE.as_secs_f64());
    for partition in until(&client, "billing", |partition| partition.backlog_age.is_some()).await {
        assert!(partition.backlog_age >= Some(AGE), "{partition:?}");
    }

    let mut first = client.queue("billing").at_once(1).open().await.unwrap();
    let mut second = client.queue("billing").at_once(1).open().await.unwrap();
    let _held = [next(&mut first).await, next(&mut second).await];
    assert_eq!(first_value(&servers, &series("members")).await, 2.0);
}
