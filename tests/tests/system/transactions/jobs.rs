//! Jobs that read, compute and write exactly once.

use std::time::Duration;

use liftbridge_client::{AckPolicy, Committed, Offset};
use liftbridge_tests::cluster::Cluster;

use super::*;

async fn next(source: &mut Consumer) -> Outgoing {
    Outgoing::new(within("a message", source.next()).await.unwrap().value)
}

async fn commit(
    producer: &mut TransactionalProducer,
    copy: Outgoing,
    source: &mut Consumer,
) -> Result<Committed, TransactionError> {
    let mut transaction = producer.begin();
    transaction.publish("invoices", copy).await?;
    transaction.commit_with(source).await
}

#[tokio::test]
async fn no_position_passes_a_message_whose_result_was_aborted() {
    let site = Site::start().await;
    for value in ["a", "b", "c"] {
        site.client.publish("orders", Outgoing::new(value).ack(AckPolicy::All)).await.unwrap();
    }
    let (mut producer, mut source) = (site.producer("one").await, join(&site.client, "one").await);
    producer.begin().publish("invoices", next(&mut source).await).await.unwrap();
    assert_eq!(commit(&mut producer, next(&mut source).await, &mut source).await, Err(TransactionError::AfterAbort));
    commit(&mut producer, next(&mut source).await, &mut source).await.unwrap();
    drop(next(&mut source).await);
    producer.begin().abort_with(&mut source).await.unwrap();

    // The program opens its name again, and keeps its consumer.
    producer.begin().publish("invoices", next(&mut source).await).await.unwrap();
    let mut producer = site.producer("one").await;
    assert_eq!(commit(&mut producer, next(&mut source).await, &mut source).await, Err(TransactionError::AfterAbort));

    // Another process takes the member's place while it works on `b`.
    let stale = next(&mut source).await;
    let (mut other_producer, mut other) = (site.producer("other").await, join(&site.client, "one").await);
    let error = commit(&mut producer, stale, &mut source).await.unwrap_err();
    assert!(matches!(error, TransactionError::Position(_)) && error.retryable(), "{error}");
    commit(&mut other_producer, next(&mut other).await, &mut other).await.unwrap();

    let mut automatic = site.client.join_group("other", ConsumerOptions::new(["orders"])).await.unwrap();
    let refused = commit(&mut producer, next(&mut automatic).await, &mut automatic).await;
    assert_eq!(refused, Err(TransactionError::CommitsByItself));
    site.settled().await;
    assert_eq!(site.values("invoices").await, ["a", "b"]);
    let position = site.client.fetch_group_position("billing", "orders", PartitionId::default()).await;
    assert_eq!(position, Ok(Some(Offset::new(2))));
}

#[tokio::test]
async fn a_partition_that_was_away_between_two_heartbeats_aborts_the_transaction() {
    let site = Site::start().await;
    let mut producer = site.producer("one").await;
    for (partition, value) in [(0, "a"), (0, "b"), (1, "c"), (1, "d")] {
        site.run(&format!("publish orders {value} --partition {partition}")).await;
    }
    let (mut source, mut transaction) = (join(&site.client, "one").await, producer.begin());
    for _ in 0..4 {
        transaction.publish("invoices", next(&mut source).await).await.unwrap();
    }
    let mut visitor = join(&site.client, "visitor").await;
    commit(&mut site.producer("visitor").await, next(&mut visitor).await, &mut visitor).await.unwrap();
    visitor.close().await.unwrap();
    assert!(matches!(transaction.commit_with(&mut source).await, Err(TransactionError::Revoked(_))));
    for _ in 0..3 {
        commit(&mut producer, next(&mut source).await, &mut source).await.unwrap();
    }
    site.settled().await;
    let mut copied = site.values("invoices").await;
    copied.sort();
    assert_eq!(copied, ["a", "b", "c", "d"]);
}

#[tokio::test]
async fn the_deletion_of_its_source_aborts_the_transaction_whether_the_consumer_has_heard_of_it_or_not() {
    for has_heard in [false, true] {
        let site = Site::start().await;
        site.run("publish orders a").await;
        let (mut producer, mut source) = (site.producer("one").await, join(&site.client, "one").await);
        let copy = next(&mut source).await;
        site.client.delete_stream("orders").await.unwrap();
        if has_heard {
            within("the end of the stream", source.next()).await.unwrap_err();
        }
        let error = commit(&mut producer, copy, &mut source).await.unwrap_err();
        assert!(error.is_aborted(), "{error}");
        site.settled().await;
        assert!(site.values("invoices").await.is_empty());
    }
}

/// Copies up to 20 messages in each transaction.
async fn copy_job(client: Client, name: &str) {
    let mut producer = client.transactional(name).open().await.unwrap();
    let mut source = join(&client, name).await;
    loop {
        let mut orders = vec![source.next().await.unwrap()];
        while orders.len() < 20
            && let Ok(order) = tokio::time::timeout(Duration::from_millis(5), source.next()).await
        {
            orders.push(order.unwrap());
        }
        let mut transaction = producer.begin();
        for order in orders {
            // The commit returns the error again.
            let _ = transaction.publish("invoices", Outgoing::new(order.value.clone()).key(order.value).by_key()).await;
        }
        if let Err(error) = transaction.commit_with(&mut source).await {
            assert!(error.retryable(), "{error}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_jobs_copy_each_message_once_while_they_and_the_servers_are_killed() {
    const ROUND: usize = 600;
    let mut cluster = Cluster::start(3, &Options::default().with_config("groups.consumer.timeout: 3s")).await;
    for stream in ["orders", "invoices"] {
        let create = format!("streams create --name {stream} --partitions 3 --replication-factor 3");
        run(cluster.members[0].running(), &create).await.succeeded();
    }
    let addresses = cluster.members.iter().map(|member| member.running().grpc.to_string());
    let client = Client::builder(addresses).request_timeout(Duration::from_mins(1)).connect().await.unwrap();
    let input = client.producer_for("orders").build().await.unwrap();
    let orders = Vec::from_iter((0..3 * ROUND).map(|number| format!("{number:04}")));
    let mut copies = client.subscribe_all(Subscribe::new("invoices").start(Start::Earliest)).await.unwrap();
    let mut read = async |count| {
        for _ in 0..count {
            within("a copy", copies.try_next()).await.unwrap().unwrap();
        }
    };
    let start = |name| tokio::spawn(copy_job(client.clone(), name));
    let mut jobs = ["one", "two"].map(|name| (name, start(name)));
    for (round, orders) in orders.chunks(ROUND).enumerate() {
        for order in orders {
            drop(input.send(liftbridge_client::Record::new(order).key(order)).await.unwrap());
        }
        read(ROUND / 6).await;
        cluster.members[round].kill().await;
        read(ROUND / 3).await;
        let (name, job) = &mut jobs[round % 2];
        job.abort();
        assert!(std::mem::replace(job, start(name)).await.unwrap_err().is_cancelled());
        cluster.members[round].restart().await;
        read(ROUND / 2).await;
        until("a whole cluster", async || run(cluster.members[round].running(), "cluster health").await.code == 0)
            .await;
    }
    let server = cluster.members[0].running();
    until("no lag", async || {
        run(server, "--format json groups lag billing").await.stdout.matches(r#""lag":0"#).count() == 3
    })
    .await;
    assert!(jobs.iter().all(|(_, job)| !job.is_finished()));
    let copied = run(server, "subscribe invoices --values").await.succeeded();
    let mut copied = Vec::from_iter(copied.lines());
    copied.sort_unstable();
    assert!(copied == orders, "{} copies of {} orders", copied.len(), orders.len());
}
