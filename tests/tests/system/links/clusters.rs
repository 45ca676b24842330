//! Links between clusters of three servers.

use std::cell::Cell;

use liftbridge_client::{AckPolicy, Client, Outgoing};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::{Options, next_check};

use super::{client_of, messages, run, until, until_state, values};

/// A cluster that has a link to the other one.
async fn linked(own: &Cluster, other: &Cluster) -> Client {
    let servers = Vec::from_iter(other.members.iter().map(|it| it.running().grpc.to_string())).join(",");
    run(own.members[0].running(), &format!("links add other --servers {servers}")).await;
    client_of(own.members.iter().map(|it| it.running().grpc)).await
}

#[tokio::test]
async fn switches_under_load_and_the_loss_of_both_leaders_lose_nothing_and_repeat_nothing() {
    let options = Options::default();
    let (eu, us) = tokio::join!(Cluster::start(3, &options), Cluster::start(3, &options));
    let clients = [linked(&eu, &us).await, linked(&us, &eu).await];
    let mut clusters = [eu, us];
    run(clusters[0].members[0].running(), "streams create orders --replication-factor 3 --duplicate-window 10m").await;
    run(clusters[1].members[1].running(), "links mirror other orders").await;
    until_state(&clients[1], "orders", "copying").await;
    let is_over = Cell::new(false);
    // Each message goes to one cluster after the other, until one takes it.
    let publishing = async {
        let mut count = 0;
        let mut writer = 0;
        while !is_over.get() {
            let message = Outgoing::new(count.to_string()).id(count.to_string()).ack(AckPolicy::All);
            match clients[writer].publish_acked("orders", message).await {
                Ok(_) => count += 1,
                Err(_) => writer = 1 - writer,
            }
            next_check().await;
        }
        count
    };
    let switching = async {
        for round in 0..4 {
            let cluster = &mut clusters[1 - round % 2];
            let mut gone = String::new();
            if round >= 2 {
                let info = clients[1 - round % 2].fetch_metadata(&["orders"]).await.unwrap();
                gone = info.streams[0].partitions[0].leader.clone().unwrap();
                cluster.member(&gone).kill().await;
            }
            run(cluster.other_than(&gone), "links switch orders").await;
        }
        is_over.set(true);
    };
    let (count, ()) = tokio::join!(publishing, switching);
    let wanted = Vec::from_iter((0..count).map(|it: u32| it.to_string())).join(" ");
    for client in &clients {
        until(async || values(&messages(client, "orders").await), |found| *found == wanted).await;
    }
}
