//! What the command line does on a cluster without flags.

use liftbridge_tests::admin::admin;
use liftbridge_tests::api::wire;
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::Options;

#[tokio::test]
async fn a_stream_gets_three_replicas_and_a_publish_waits_until_enough_are_in_sync() {
    let mut cluster = Cluster::start(3, &Options::default()).await;
    let (first, last) = (cluster.members[0].id.clone(), cluster.members[2].id.clone());
    let created = admin(cluster.members[0].running(), &["streams", "create", "strict", "--min-isr", "3"]).await;
    assert_eq!(created.succeeded().trim(), "created stream `strict`, partitions: 1, replicas: 3");

    cluster.member(&last).stop().await;
    let lacks_one = |it: &wire::PartitionMetadata| it.isr.len() == 2 && !it.leader.is_empty() && it.leader != last;
    cluster.until("two replicas in sync", &first, "strict", lacks_one).await;
    let [staying, _, stopped] = &mut cluster.members[..] else { panic!("there are three servers") };
    let created = admin(staying.running(), &["streams", "create", "plain"]).await.succeeded();
    assert!(created.contains("replicas: 3"), "a server that is down counts: {created}");
    let refused = admin(staying.running(), &["--timeout", "1s", "publish", "strict", "early"]).await;
    assert!(refused.code == 1 && refused.stderr.contains("`--ack leader`"), "{refused:?}");

    let publishing = admin(staying.running(), &["--timeout", "1min", "publish", "strict", "patient"]);
    let (published, ()) = tokio::join!(publishing, stopped.restart());
    assert_eq!(published.succeeded().trim(), "stored in partition 0 at offset 0");
}
