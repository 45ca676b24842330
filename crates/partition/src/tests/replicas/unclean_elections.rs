//! An unclean election gives up the records that the leader's log has lost.

use std::io::ErrorKind;

use liftbridge_commitlog::{Batch, CommitLog, LogOptions, Storage};
use liftbridge_types::Stamp;

use super::*;
use crate::requests::Publish;
use crate::testing::request;

const DIRECTORY: &str = "streams/orders/0";
/// Longer than a leader waits for other replicas after an unclean election.
pub(super) const TIMEOUT: Duration = Duration::from_secs(3);

/// Sends the first message of one producer to replica 0. Returns its offset.
async fn publish_stamped(replicas: &Replicas) -> Result<u64, PublishError> {
    let stamp = Stamp::from_wire((7, 0, 0), None, false).ok();
    let message = Publish { stamp, ack_policy: AckPolicy::All, ..request(b"stamped") };
    let answer = replicas.partition(0).post_all(vec![message]).remove(0);
    replicas.settle().await;
    Ok(answer.await.unwrap()?.offset.get())
}

/// Replica 0 has lost the stamped message at offset 1, which its file `producers` still knows. It was just elected
/// uncleanly, and still waits for replica 1.
async fn elected_without_its_end(disk: &FaultyVolume) -> Replicas {
    let volumes: Vec<Arc<dyn Volume>> = vec![Arc::new(disk.clone()), Arc::new(MemoryVolume::new())];
    let mut replicas = Replicas::start(volumes, |config, spec| {
        // With such a short interval, each stamp gets into the file `producers`.
        config.log_options.checkpoint_interval_bytes = 1;
        spec.settings.min_isr = Some(1);
    })
    .await;
    publish(&replicas, 0, &["plain"]).await;
    assert_eq!(publish_stamped(&replicas).await, Ok(1));
    check_same(&replicas, 2, 2).await;
    let kept_bytes = replicas.committed_bytes(0)[0].len() as u64;
    replicas.cut_off(1, true).await;
    let cut = |volume: &dyn Volume| {
        let (log, _) = CommitLog::open(volume.directory(DIRECTORY), LogOptions::default()).unwrap();
        assert_eq!(log.producers_end().unwrap(), Some(Offset::new(2)));
        drop(log);
        let file = volume.directory(DIRECTORY).open("00000000000000000000.log").unwrap();
        file.truncate(kept_bytes).unwrap();
    };
    replicas.restart(0, true, cut).await;
    elect_uncleanly(&mut replicas).await;
    replicas
}

pub(super) async fn elect_uncleanly(replicas: &mut Replicas) {
    replicas.agree(|agreed| agreed.leader = None, &[0]).await;
    replicas.elect(0, &[0], &[]).await;
    replicas.agree(|agreed| agreed.unclean_epoch = Some(agreed.leader_epoch), &[0]).await;
}

#[tokio::test]
async fn a_message_that_was_given_up_is_stored_when_it_is_sent_again() {
    let replicas = elected_without_its_end(&FaultyVolume::new(1)).await;
    replicas.advance(TIMEOUT).await;
    assert_eq!(publish_stamped(&replicas).await, Ok(2));
}

#[tokio::test]
async fn lost_offsets_that_only_the_metadata_knows_are_not_given_out_again() {
    let mut replicas = replicas_with(2, |_, spec| spec.settings.min_isr = Some(1)).await;
    publish(&replicas, 0, &["plain"]).await;
    check_same(&replicas, 2, 1).await;
    replicas.agree(|agreed| agreed.leader = None, &[0, 1]).await;
    replicas.cut_off(1, true).await;
    replicas.agree(|agreed| agreed.given_up_end = Offset::new(8), &[]).await;
    elect_uncleanly(&mut replicas).await;
    replicas.advance(TIMEOUT).await;
    assert_eq!(replicas.ends(0), (8, 8));
    replicas.agree(|_| {}, &[1]).await;
    replicas.cut_off(1, false).await;
    assert_eq!(publish_stamped(&replicas).await, Ok(8));
    replicas.advance(TIMEOUT).await;
    check_same(&replicas, 2, 9).await;
}

#[tokio::test]
async fn an_only_replica_skips_the_offsets_that_an_election_has_given_up() {
    let mut replicas = replicas_with(1, |_, _| {}).await;
    publish(&replicas, 0, &["plain"]).await;
    replicas.agree(|agreed| agreed.given_up_end = Offset::new(8), &[]).await;
    elect_uncleanly(&mut replicas).await;
    assert_eq!(publish_stamped(&replicas).await, Ok(8));
}

#[tokio::test]
async fn a_message_that_was_given_up_never_passes_for_stored_after_a_failure_of_the_disk() {
    let mut offline_count = 0;
    // Each operation fails in turn.
    for after in 0.. {
        let disk = FaultyVolume::new(1);
        let mut replicas = elected_without_its_end(&disk).await;
        let failing = disk.operation_count() + after;
        disk.fail_operation(after, ErrorKind::Other);
        replicas.advance(TIMEOUT).await;
        if disk.operation_count() <= failing {
            break;
        }
        match publish_stamped(&replicas).await {
            Ok(offset) => assert_eq!(offset, 2, "operation {after}"),
            Err(PublishError::Offline { .. }) => offline_count += 1,
            Err(error) => panic!("operation {after}: {error}"),
        }
        replicas.restart(0, false, |_| {}).await;
        elect_uncleanly(&mut replicas).await;
        replicas.advance(TIMEOUT).await;
        let offset = publish_stamped(&replicas).await.unwrap();
        assert_eq!(offset, 2, "operation {after}");
    }
    assert!(offline_count > 0, "some of the failures stop the leader");
}

#[tokio::test]
async fn a_leader_without_room_gives_up_its_lost_end_when_there_is_room_again() {
    let disk = FaultyVolume::new(1);
    let replicas = elected_without_its_end(&disk).await;
    disk.limit_free_bytes(Some(0));
    replicas.advance(TIMEOUT).await;
    assert!(matches!(publish_stamped(&replicas).await, Err(PublishError::Offline { .. })));
    disk.limit_free_bytes(None);
    for _ in 0..3 {
        replicas.advance(TIMEOUT).await;
    }
    assert_eq!(publish_stamped(&replicas).await, Ok(2));
}

/// Replica 1 has the first four of ten messages. Replica 0 is killed, `harm` takes records from it, and it is elected.
/// Returns the offsets of the messages that are left when the two have repaired what they can.
async fn offsets_after_election(mut replicas: Replicas, harm: impl FnOnce(&dyn Storage)) -> Vec<u64> {
    for number in 0..10 {
        if number == 4 {
            check_same(&replicas, 2, 4).await;
            replicas.cut_off(1, true).await;
            replicas.agree(|agreed| agreed.in_sync = vec![broker(0)], &[0, 1]).await;
        }
        publish(&replicas, 0, &["some value or other"]).await;
    }
    // In this time the replica notes what is committed.
    replicas.advance(Duration::from_secs(1)).await;
    replicas.restart(0, false, |volume| harm(&*volume.directory(DIRECTORY))).await;
    elect_uncleanly(&mut replicas).await;
    replicas.agree(|_| {}, &[0, 1]).await;
    replicas.cut_off(1, false).await;
    for _ in 0..3 {
        replicas.advance(TIMEOUT).await;
    }
    assert_eq!(replicas.partition(1).status().state, RunState::Open);
    assert_eq!(replicas.ends(1), (10, 10), "the follower has caught up");
    replicas.elect(1, &[1], &[0, 1]).await;
    for _ in 0..3 {
        replicas.advance(TIMEOUT).await;
    }
    check_same(&replicas, 2, 10).await;
    let headers = replicas.committed_bytes(0).into_iter().map(|bytes| *Batch::parse(&bytes).unwrap().header());
    headers.filter(|header| header.record_count > 0).map(|header| header.base_offset.get()).collect()
}

#[tokio::test]
async fn the_part_that_a_follower_has_of_lost_files_in_the_middle_is_kept() {
    let replicas = replicas_with(2, |_, spec| {
        spec.settings.min_isr = Some(1);
        spec.settings.segment_max_bytes = 1;
    });
    let remove = |storage: &dyn Storage| (2..9).for_each(|base| storage.remove(&format!("{base:020}.log")).unwrap());
    assert_eq!(offsets_after_election(replicas.await, remove).await, [0, 1, 2, 3, 9]);
}

#[tokio::test]
async fn a_follower_supplies_its_part_although_the_leader_has_lost_the_beginning_of_their_epoch() {
    let replicas = replicas_with(2, |_, spec| spec.settings.min_isr = Some(1));
    let empty = |storage: &dyn Storage| {
        storage.open("00000000000000000000.log").unwrap().truncate(0).unwrap();
        // Only a checkpoint writes this file.
        drop(storage.remove("leader-epochs"));
    };
    assert_eq!(offsets_after_election(replicas.await, empty).await, [0, 1, 2, 3]);
}
