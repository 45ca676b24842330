//! A replica with acknowledged messages that its leader lacks is kept and reported, until an operator discards it.

use std::path::PathBuf;

use liftbridge_tests::admin::{admin, admin_offline};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::Server;

use super::{files_with, json, options, run, try_run, until_health, values};
use crate::links::until;

/// The value that only `node-2` has.
const ONLY_COPY: &str = "acknowledged-by-one";
const DISCARD: &str = "partitions discard pay 0 node-2";

/// How `node-2` ends. After a kill, it does not know that its last message was committed.
#[derive(Clone, Copy, Debug)]
enum End {
    Stop,
    Kill,
}

/// `node-1` and `node-2` keep the stream `pay`. `node-2` has acknowledged a message alone and is down now, and an
/// operator has elected `node-1`. Balancing is off.
async fn after_unclean_election(end: End) -> Cluster {
    let mut cluster = Cluster::start(3, &options().with_config("clustering.balancing.delay: 1s")).await;
    let first = cluster.members[0].running();
    run(first, "cluster balancing off").await;
    run(first, "streams create pay --replication-factor 2 --min-isr 1").await;
    run(first, "partitions assign pay 0 node-2 node-1 --wait").await;
    run(first, "publish pay early").await;

    cluster.members[1].stop().await;
    cluster.until("one replica in sync", "node-0", "pay", |partition| partition.isr == ["node-2"]).await;
    run(cluster.members[0].running(), &format!("publish pay {ONLY_COPY}")).await;
    match end {
        End::Stop => cluster.members[2].stop().await,
        End::Kill => cluster.members[2].kill().await,
    }
    cluster.members[1].restart().await;
    cluster.until("no leader", "node-0", "pay", |partition| partition.leader.is_empty()).await;
    let first = cluster.members[0].running();
    run(first, "partitions elect pay 0 node-1 --yes").await;
    run(first, "publish pay later").await;
    cluster
}

async fn until_replicas_are(server: &Server, replicas: [&str; 2]) {
    let partition = async || json(server, "streams describe pay").await["partitions"][0].take();
    let wanted = serde_json::json!(replicas);
    until(partition, |partition| partition["replicas"] == wanted && partition["isr"] == wanted).await;
}

/// Waits until health is degraded and names the copy. Asserts that the command in that text saves the lost message.
async fn assert_reported(server: &Server) {
    let health = until_health(server, 1, DISCARD).await;
    let export = health.split('`').find_map(|part| part.strip_prefix("liftbridge-admin log export")).expect(&health);
    let line = format!("log export {export} --as values");
    assert_eq!(admin_offline(&Vec::from_iter(line.split_whitespace())).await.succeeded(), format!("{ONLY_COPY}\n"));
}

/// Discards the copy, and asserts that nothing else has gone.
async fn discard(cluster: &Cluster) {
    let first = cluster.members[0].running();
    let keeper = cluster.members[2].running();
    run(first, &format!("{DISCARD} --yes")).await;
    assert_eq!(files_with(&keeper.data.join("streams"), ONLY_COPY), Vec::<PathBuf>::new());
    assert_eq!(keeper.metric("liftbridge_kept_copies").await, 0.0);
    until_health(first, 0, "healthy").await;
    assert_eq!(values(first, "pay").await, ["early", "later"]);
}

async fn assert_refused(server: &Server, line: &str, code: i32, text: &str) {
    let ran = try_run(server, line).await;
    assert!(ran.code == code && ran.stderr.contains(text), "{line}: {ran:?}");
}

#[tokio::test]
async fn healing_keeps_the_last_copy_across_restarts_until_it_is_discarded() {
    let mut cluster = after_unclean_election(End::Kill).await;
    run(cluster.members[0].running(), "cluster balancing on").await;
    until_replicas_are(cluster.members[0].running(), ["node-0", "node-1"]).await;
    run(cluster.members[0].running(), "cluster balancing off").await;

    cluster.members[2].restart().await;
    assert_reported(cluster.members[0].running()).await;
    cluster.members[2].kill().await;
    cluster.members[2].restart().await;
    assert_reported(cluster.members[0].running()).await;
    assert_eq!(cluster.members[2].running().metric("liftbridge_kept_copies").await, 1.0);
    discard(&cluster).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
async fn a_move_keeps_the_last_copy_and_no_wrong_command_discards_it() {
    let mut cluster = after_unclean_election(End::Stop).await;
    let first = cluster.members[0].running();
    run(first, "partitions assign pay 0 node-1 node-0 --wait").await;
    let while_down = admin(first, &Vec::from_iter(format!("{DISCARD} --yes --timeout 1s").split(' '))).await;
    assert_eq!(while_down.code, 1, "{while_down:?}");

    cluster.members[2].restart().await;
    let first = cluster.members[0].running();
    assert_reported(first).await;
    assert_refused(first, DISCARD, 2, "--yes").await;
    assert_refused(first, "partitions discard missing 0 node-2 --yes", 1, "not found").await;
    assert_refused(first, "partitions discard pay 1 node-2 --yes", 1, "not found").await;
    assert_refused(first, "partitions discard pay 0 node-9 --yes", 1, "server not found").await;
    for replica in ["node-0", "node-1"] {
        assert_refused(first, &format!("partitions discard pay 0 {replica} --yes"), 1, "keeps no messages").await;
    }

    // The copy also stays beside a new replica of its partition.
    run(first, "partitions assign pay 0 node-2 node-1 --wait").await;
    assert_reported(first).await;
    discard(&cluster).await;
    assert_refused(first, &format!("{DISCARD} --yes"), 1, "keeps no messages").await;
}

async fn a_replica_that_returns_keeps_its_copy(end: End) {
    let mut cluster = after_unclean_election(end).await;
    cluster.members[2].restart().await;
    assert_reported(cluster.members[0].running()).await;
    discard(&cluster).await;
    until_replicas_are(cluster.members[0].running(), ["node-1", "node-2"]).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
async fn a_stopped_replica_keeps_what_an_election_has_given_up_and_is_in_sync_after_the_discard() {
    a_replica_that_returns_keeps_its_copy(End::Stop).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
async fn a_killed_replica_keeps_what_an_election_has_given_up_and_is_in_sync_after_the_discard() {
    a_replica_that_returns_keeps_its_copy(End::Kill).await;
}
