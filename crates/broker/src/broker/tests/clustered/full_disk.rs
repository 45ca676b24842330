//! A cluster of three in which one disk is full.

use liftbridge_metadata_raft::Part;

use super::*;

/// Less free space than a server needs, but more than these tests store.
const HARDLY_ANY_ROOM: u64 = 3 * 1024 * 1024;
/// Each sync takes a block of the journal, however small its message is. At full speed, a publisher would use up the
/// room before the server looks at its disk, and a leader that cannot write rightly refuses a publish.
const PUBLISH_INTERVAL: Duration = Duration::from_millis(5);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn publishers_do_not_notice_that_a_leaders_disk_gets_full() {
    // A leader whose lease lapses rightly refuses a publish, and a busy machine must not cause that here. So the
    // sessions are long, and the leader is not the controller, whose lease is always shorter than a second.
    let cluster = Cluster::with_session_timeouts(&[Duration::from_mins(1); 3]).await;
    let names = ["s0", "s1", "s2"];
    for name in names {
        cluster.create_on_all(name).await;
    }
    let is_member = |broker: &Broker| broker.node.member.raft_status.borrow().part != Part::Controller;
    let at = cluster.brokers.iter().position(is_member).unwrap();
    let full = id(at);
    cluster.until("all know the streams", |broker| names.iter().all(|name| leader(broker, name).is_some())).await;
    let name = names.into_iter().find(|name| leader(&cluster.brokers[at], name).as_ref() == Some(&full)).unwrap();
    cluster.volumes[at].limit_free_bytes(Some(HARDLY_ANY_ROOM));
    let is_led_elsewhere = || leader(&cluster.brokers[0], name).is_some_and(|leader| leader != full);
    let published = async {
        let mut turns = tokio::time::interval(PUBLISH_INTERVAL);
        turns.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut next = 0;
        while !is_led_elsewhere() {
            assert_eq!(publish_ok(&cluster.brokers[at], name, 0, "x").await, next);
            next += 1;
            turns.tick().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), published).await.expect("another one leads");
    publish_ok(&cluster.brokers[at], name, 0, "x").await;
    assert_eq!(in_sync(&cluster.brokers[0], name), 2);
    cluster.volumes[at].limit_free_bytes(None);
    cluster.until("all are in sync again", |broker| in_sync(broker, name) == 3).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_whose_disk_gets_full_is_not_waited_for_by_the_next_publish() {
    let cluster = Cluster::of(3).await;
    cluster.create_on_all("orders").await;
    let leader = leader(&cluster.brokers[0], "orders").unwrap();
    let at = cluster.brokers.iter().position(|broker| *broker.id() != leader).unwrap();
    cluster.volumes[at].limit_free_bytes(Some(HARDLY_ANY_ROOM));
    cluster.until("it is out of sync before any client publishes", |broker| in_sync(broker, "orders") == 2).await;
    cluster.volumes[at].limit_free_bytes(None);
    cluster.until("all are in sync again", |broker| in_sync(broker, "orders") == 3).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_whose_metadata_log_fails_has_to_stop() {
    let cluster = Cluster::of(3).await;
    cluster.volumes[2].fail_syncs(Some(std::io::ErrorKind::Other));
    // Any command makes the server sync its log, whatever its outcome is.
    let _ = cluster.brokers[0].node.member.agreement.agree(crate::Command::RebalanceReplicas).await;
    let reason = tokio::time::timeout(Duration::from_secs(30), cluster.brokers[2].expelled()).await;
    assert!(reason.expect("it stops").contains("cannot sync"));
    cluster.stop().await;
}
