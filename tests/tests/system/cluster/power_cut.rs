//! All servers lose their power at once, and none of them had synced what it acknowledged.

use liftbridge_tests::admin::admin;
use liftbridge_tests::api::{connect, read_committed, values};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::Options;

use super::{STREAM, assert_kept, publish_through, replicated};

#[tokio::test]
async fn an_operator_chooses_the_leader_if_no_replica_is_known_to_be_complete() {
    let mut cluster = Cluster::start(3, &Options::default().with_config("log.sync: never")).await;
    connect(cluster.members[0].running()).await.create_stream(replicated()).await.expect("the stream is created");
    let before = publish_through(&mut connect(cluster.members[0].running()).await, "before").await;
    cluster.until("a full set", "node-0", STREAM, |partition| partition.isr.len() == 3).await;
    for member in &mut cluster.members {
        member.lose_power().await;
    }
    cluster.restart_all().await;

    cluster.until("no replica in sync", "node-0", STREAM, |partition| partition.isr.is_empty()).await;
    let server = cluster.members[0].running();
    let explained = admin(server, &["partitions", "explain", STREAM, "0"]).await.succeeded();
    assert!(explained.contains("liftbridge-admin partitions elect"), "{explained}");
    let elect = ["partitions", "elect", STREAM, "0", "node-1"];
    let unconfirmed = admin(server, &elect).await;
    assert!(unconfirmed.code == 2 && unconfirmed.stderr.contains("lose every committed message"), "{unconfirmed:?}");
    let told = admin(server, &[&elect[..], &["--yes"]].concat()).await.succeeded();
    assert!(told.contains("`node-1` leads partition 0"), "{told}");

    let leader =
        cluster.until("all replicas in sync", "node-0", STREAM, |partition| partition.isr.len() == 3).await.leader;
    let again = admin(server, &[&elect[..], &["--yes"]].concat()).await;
    assert!(again.code == 1 && again.stderr.contains("has a leader"), "{again:?}");
    let after = publish_through(&mut connect(server).await, "after").await;
    let kept = read_committed(&mut connect(cluster.member(&leader).running()).await, STREAM, 0).await;
    assert_kept(&values(&kept), &[before, after]);
}
