//! Servers that are stopped in an orderly way, as for an upgrade, while clients publish.

use std::collections::VecDeque;

use liftbridge_client::{AckFuture, AckPolicy, Client, Outgoing};
use liftbridge_tests::api::{connect, read_committed, stream, values, wire};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::{Options, within};
use tokio::sync::watch;

const STREAM: &str = "rolling";
/// Messages of one publisher that may be on their way at once.
const UNDER_WAY_MAX: usize = 64;

/// Publishes numbered texts under `ALL`, many at a time, until told to stop; how many. Each has to be acknowledged.
async fn publish_on(client: Client, name: &'static str, mut stopped: watch::Receiver<bool>) -> usize {
    let producer = client.producer();
    let (mut under_way, mut count) = (VecDeque::<AckFuture>::new(), 0);
    while !*stopped.borrow_and_update() {
        if under_way.len() >= UNDER_WAY_MAX {
            under_way.pop_front().expect("some are under way").await.expect("no publish fails");
        }
        let message = Outgoing::new(format!("{name}-{count}")).ack(AckPolicy::All);
        under_way.push_back(producer.publish(STREAM, message).await.expect("no publish fails"));
        count += 1;
    }
    for ack in under_way {
        ack.await.expect("no publish fails");
    }
    count
}

#[tokio::test]
async fn no_pipelined_publish_fails_while_each_server_is_restarted_in_turn() {
    let mut cluster = Cluster::start(3, &Options::default()).await;
    let replicated = wire::CreateStreamRequest { replication_factor: 3, ..stream(STREAM) };
    connect(cluster.members[0].running()).await.create_stream(replicated).await.expect("the stream is created");
    let addresses: Vec<String> = cluster.members.iter().map(|member| member.running().grpc.to_string()).collect();
    let (stop, stopped) = watch::channel(false);
    let mut publishers = Vec::new();
    for name in ["a", "b"] {
        let client = Client::builder(addresses.clone()).connect().await.expect("the cluster is there");
        publishers.push((name, tokio::spawn(publish_on(client, name, stopped.clone()))));
    }

    for at in 0..cluster.members.len() {
        let id = cluster.members[at].id.clone();
        let asked = cluster.members[(at + 1) % 3].id.clone();
        cluster.until("a full set", &asked, STREAM, |partition| partition.isr.len() == 3).await;
        cluster.member(&id).stop().await;
        cluster.member(&id).restart().await;
    }
    stop.send(true).expect("they publish");

    let mut counts = Vec::new();
    for (name, publisher) in publishers {
        counts.push((name, within("the last acks", publisher).await.expect("no publish fails")));
    }
    let leader = cluster.until("a full set", "node-0", STREAM, |partition| partition.isr.len() == 3).await.leader;
    let kept = values(&read_committed(&mut connect(cluster.member(&leader).running()).await, STREAM, 0).await);
    for (name, count) in counts {
        let of_publisher: Vec<&String> = kept.iter().filter(|text| text.starts_with(name)).collect();
        let published: Vec<String> = (0..count).map(|number| format!("{name}-{number}")).collect();
        assert_eq!(of_publisher, published.iter().collect::<Vec<_>>(), "each is there once, in order");
    }
}
