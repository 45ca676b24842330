//! A message that was given up in the middle of a log can be published again with its id.

use liftbridge_commitlog::{CommitLog, LogOptions};
use liftbridge_types::{Header, MESSAGE_ID_HEADER};

use super::unclean_elections::{TIMEOUT, elect_uncleanly};
use super::*;
use crate::testing::request;

const DIRECTORY: &str = "streams/orders/0";

async fn publish_with_id(replicas: &Replicas, leader: usize, id: &'static str) -> u64 {
    let partition = replicas.partition(leader);
    partition.context.server.agreed_producers.write().compares_ids = true;
    let mut publish = request(b"value");
    publish.message.headers.push(Header { name: MESSAGE_ID_HEADER.into(), value: id.into() });
    let answer = partition.post_all(vec![publish]).remove(0);
    replicas.settle().await;
    answer.await.unwrap().unwrap().offset.get()
}

/// Replicas with three messages. Each has a log file of its own, and its id is in the file `producers`.
async fn with_three_ids(count: usize) -> Replicas {
    let replicas = replicas_with(count, |config, spec| {
        config.log_options.checkpoint_interval_bytes = 1;
        spec.settings.min_isr = Some(1);
        spec.settings.segment_max_bytes = 1;
    })
    .await;
    for (offset, id) in (0..).zip(["first", "lost", "last"]) {
        assert_eq!(publish_with_id(&replicas, 0, id).await, offset);
    }
    check_same(&replicas, count, 3).await;
    replicas
}

fn lose_second(volume: &dyn Volume) {
    let storage = volume.directory(DIRECTORY);
    let (log, _) = CommitLog::open(Arc::clone(&storage), LogOptions::default()).unwrap();
    assert!(log.producers_end().unwrap() > Some(Offset::new(1)), "the id outlasts its message");
    drop(log);
    storage.remove("00000000000000000001.log").unwrap();
}

/// Does what `log repair --write` does.
fn set_second_aside(volume: &dyn Volume) {
    lose_second(volume);
    let (mut log, _) = CommitLog::open(volume.directory(DIRECTORY), LogOptions::default()).unwrap();
    log.set_aside(Offset::new(1)).unwrap().expect("it is damaged");
    log.park(log.high_watermark()).unwrap();
}

async fn check_only_second_is_stored_again(replicas: &Replicas, leader: usize) {
    // The ids are read from the files again.
    replicas.partition(leader).pause().await;
    replicas.partition(leader).resume().await;
    replicas.advance(TIMEOUT).await;
    for (offset, id) in [(0, "first"), (3, "lost"), (2, "last")] {
        assert_eq!(publish_with_id(replicas, leader, id).await, offset, "{id}");
    }
}

#[tokio::test]
async fn after_an_unclean_election() {
    let mut replicas = with_three_ids(2).await;
    replicas.cut_off(1, true).await;
    replicas.restart(0, true, lose_second).await;
    elect_uncleanly(&mut replicas).await;
    replicas.advance(TIMEOUT).await;
    check_only_second_is_stored_again(&replicas, 0).await;
}

#[tokio::test]
async fn after_the_only_replica_has_set_it_aside() {
    let mut replicas = with_three_ids(1).await;
    replicas.restart(0, true, set_second_aside).await;
    check_only_second_is_stored_again(&replicas, 0).await;
}

#[tokio::test]
async fn on_the_leader_that_has_set_it_aside_and_on_a_follower_that_has_lost_it_too() {
    for last_leader in [0, 1] {
        let mut replicas = with_three_ids(2).await;
        replicas.agree(|agreed| agreed.leader = None, &[0, 1]).await;
        replicas.restart(0, true, set_second_aside).await;
        replicas.restart(1, true, lose_second).await;
        replicas.elect(0, &[0], &[0, 1]).await;
        for _ in 0..10 {
            if let Some(asked) = replicas.asked_in_sync(0) {
                replicas.agree(|agreed| agreed.in_sync = asked.into_iter().map(broker).collect(), &[0, 1]).await;
            }
            replicas.advance(TIMEOUT).await;
        }
        check_same(&replicas, 2, 3).await;
        replicas.elect(last_leader, &[last_leader], &[0, 1]).await;
        check_only_second_is_stored_again(&replicas, last_leader).await;
    }
}
