//! A queue on three servers, while servers and members are killed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use liftbridge_tests::cluster::Cluster;
use liftbridge_types::{AckPolicy, PartitionId};
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};

use super::*;

const MEMBERS: usize = 100;
const KILL_EVERY: Duration = Duration::from_secs(5);
/// Each kill comes when the members have got so many more jobs, and more are on their way.
const JOBS_BEFORE_KILL: u64 = 1000;
/// Each message whose number is a multiple of this is rejected.
const REJECT_EVERY: usize = 500;

/// What the members have seen of each message.
struct Tally {
    is_acked: Vec<AtomicBool>,
    is_processed: Vec<AtomicBool>,
    /// A forgotten ack shows here. A job that merely comes after the ack does not: a former leader may have sent it
    /// long before, and its outcome is refused.
    acked_again: AtomicU64,
    job_count: AtomicU64,
}

async fn work(client: Client, tally: Arc<Tally>) {
    let mut member = loop {
        match client.queue("billing").at_once(16).open().await {
            Ok(member) => break member,
            Err(_) => next_check().await,
        }
    };
    let mut acks = JoinSet::new();
    loop {
        let job = member.next().await.unwrap();
        let (number, tally): (usize, _) = (text(&job).parse().unwrap(), Arc::clone(&tally));
        tally.job_count.fetch_add(1, Ordering::SeqCst);
        tally.is_processed[number].store(true, Ordering::SeqCst);
        let settled = if number.is_multiple_of(REJECT_EVERY) { job.reject("wrong") } else { job.ack() };
        acks.spawn(async move {
            let is_again = settled.await.is_ok() && tally.is_acked[number].swap(true, Ordering::SeqCst);
            tally.acked_again.fetch_add(is_again.into(), Ordering::SeqCst);
        });
        while acks.try_join_next().is_some() {}
    }
}

async fn publish(client: Client, numbers: std::ops::Range<usize>) {
    let (producer, mut acks) = (client.producer(), Vec::new());
    for number in numbers {
        let partition = PartitionId::new(u32::try_from(number % 3).unwrap()).unwrap();
        let message = Outgoing::new(number.to_string()).partition(partition).ack(AckPolicy::All);
        acks.push(producer.publish("orders", message).await.unwrap());
    }
    futures_util::future::try_join_all(acks).await.unwrap();
}

/// `QUEUE_TEST_MESSAGES` sets the number of messages, and `QUEUE_TEST_KILLS` that of the kills.
#[tokio::test(flavor = "multi_thread")]
async fn each_message_is_processed_and_no_ack_is_forgotten_although_servers_and_members_are_killed() {
    let setting = |name, usual: usize| std::env::var(name).map_or(usual, |text| text.parse().unwrap());
    let (count, kills) = (setting("QUEUE_TEST_MESSAGES", 15_000), setting("QUEUE_TEST_KILLS", 3));
    let mut cluster = Cluster::start(3, &Options::default()).await;
    run(cluster.members[0].running(), "streams create --name orders --partitions 3 --replication-factor 3").await;
    run(cluster.members[1].running(), "queues create billing --streams orders --tries 1000 --retry 10ms").await;
    let addresses = cluster.members.iter().map(|member| member.running().grpc.to_string());
    // A publish has to outlast a failover. Beside 100 workers on a busy machine, that can take more than the default.
    let patience = Duration::from_mins(1);
    let builder = Client::builder(Vec::from_iter(addresses)).ack_timeout(patience).request_timeout(patience);
    let client = builder.connect().await.unwrap();
    let flags = || Vec::from_iter((0..count).map(|_| AtomicBool::new(false)));
    let (acked_again, job_count) = Default::default();
    let tally = Arc::new(Tally { is_acked: flags(), is_processed: flags(), acked_again, job_count });
    let member = || tokio::spawn(work(client.clone(), Arc::clone(&tally)));
    let (mut members, mut rounds) = (Vec::from_iter((0..MEMBERS).map(|_| member())), interval(KILL_EVERY));
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);

    let (began, mut publishers) = (Instant::now(), JoinSet::new());
    for round in 0..kills {
        rounds.tick().await;
        let busy_at = tally.job_count.load(Ordering::SeqCst) + JOBS_BEFORE_KILL;
        publishers.spawn(publish(client.clone(), count * round / kills..count * (round + 1) / kills));
        within("busy members", async {
            while tally.job_count.load(Ordering::SeqCst) < busy_at {
                next_check().await;
            }
        })
        .await;
        for killed in members.iter_mut().skip(round % 10).step_by(10) {
            std::mem::replace(killed, member()).abort();
        }
        cluster.members[round % 3].kill().await;
        cluster.members[round % 3].restart().await;
    }
    println!("the kills took {:?}", began.elapsed());
    publishers.join_all().await;
    let mut rejected = Vec::from_iter(letters(&client).await.iter().map(|it| it.value.clone()));
    println!("{count} messages, {:?} jobs, {kills} kills, {:?}", tally.job_count, began.elapsed());

    assert!(members.iter().all(|member| !member.is_finished()), "a member has failed");
    assert_eq!(tally.acked_again.load(Ordering::SeqCst), 0);
    assert!(tally.is_processed.iter().all(|it| it.load(Ordering::SeqCst)));
    assert_eq!(rejected.len(), count.div_ceil(REJECT_EVERY));
    rejected.sort();
    assert!(rejected.windows(2).all(|pair| pair[0] != pair[1]));
}

#[tokio::test]
async fn the_largest_letter_arrives_once_although_its_stream_refuses_and_the_leader_is_killed() {
    let mut cluster = Cluster::start(3, &Options::default()).await;
    run(cluster.members[0].running(), "streams create --name orders --replication-factor 3").await;
    run(cluster.members[0].running(), "queues create billing --streams orders").await;
    let leader = cluster.until("a leader", &cluster.members[0].id, "orders", |it| it.isr.len() == 3).await.leader;
    let client = client_of(cluster.other_than(&leader)).await;
    let bytes = publish_largest(&client).await;
    run(cluster.other_than(&leader), "streams set-readonly billing.dead").await;
    let mut member = client.queue("billing").open().await.unwrap();
    next(&mut member).await.reject("x".repeat(5000)).await.unwrap();
    member.close().await;
    until(&client, "billing", |it| it.leaving == 1).await;

    cluster.member(&leader).kill().await;
    until(&client, "billing", |it| it.leaving == 1).await;
    run(cluster.other_than(&leader), "streams set-readonly billing.dead --off").await;
    assert_is_largest_letter(letters(&client).await, bytes);
}

#[tokio::test]
async fn the_commands_work_on_any_server() {
    let cluster = Cluster::start(3, &Options::default()).await;
    let [a, b, c] = [0, 1, 2].map(|index| cluster.members[index].running());
    run(a, "streams create --name orders --partitions 3 --replication-factor 3").await;
    run(b, "queues create billing --streams orders --lock 30s --tries 2 --retry 1ms").await;
    let client = client_of(c).await;
    publish(client.clone(), 0..6).await;
    let script = r#"v=$(cat); [ "$v" != 4 ] || { echo bank is down >&2; exit 1; }"#;
    admin(c, &["queues", "work", "billing", "--count", "7", "--exec", script]).await.succeeded();
    until(&client, "billing", is_done).await;
    assert!(run(a, "queues dead billing").await.contains("orders/1/1"));
    assert!(run(b, "queues replay billing --yes").await.contains("returned to the queue: 1"));
    assert_eq!(run(a, "queues work billing --count 1 --exec cat").await, "4");
}

#[tokio::test]
async fn the_number_of_workers_is_unknown_while_their_leader_does_not_answer() {
    let mut cluster = Cluster::start(3, &Options::default()).await;
    let first = cluster.members[0].id.clone();
    run(cluster.members[0].running(), "streams create --name orders --replication-factor 1").await;
    run(cluster.members[0].running(), "queues create billing --streams orders").await;
    let leader = cluster.until("a leader", &first, "orders", |partition| !partition.leader.is_empty()).await.leader;
    let client = client_of(cluster.other_than(&leader)).await;
    until(&client, "billing", is_done).await;
    assert!(!client.describe_queue("billing").await.unwrap().lacks_members);

    cluster.member(&leader).kill().await;
    until(&client, "billing", |partition| partition.backlog.is_none()).await;
    let other = cluster.other_than(&leader);
    let queue = crate::http::client::get(other, "/v1/queues/billing").send().await.json(200);
    for figure in ["member_count", "given", "open"] {
        assert_eq!(queue.get(figure), Some(&serde_json::Value::Null), "{queue}");
    }
    let described = run(other, "queues describe billing").await;
    assert!(described.lines().any(|line| line.starts_with("workers") && line.ends_with("unknown")), "{described}");
    let row = described.lines().find(|line| line.trim_start().starts_with("orders")).expect("a row for the partition");
    assert_eq!(row.split_whitespace().nth(3), Some("?"), "the column `IN-FLIGHT` of {described}");
}
