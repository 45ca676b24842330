//! Replicas that confirm records before they are synced, and whose sync then fails.

use std::io::ErrorKind;

use liftbridge_commitlog::SyncPolicy;

use super::*;
use crate::files::{KnownLogs, Missing, clean_stop};
use crate::testing::{Node, spec};

/// Replicas that have acknowledged a message and have not synced it, and the disk of replica 0.
async fn unsynced(count: u64) -> (Replicas, FaultyVolume) {
    let disks: Vec<FaultyVolume> = (0..count).map(FaultyVolume::new).collect();
    let volumes = disks.iter().map(|disk| Arc::new(disk.clone()) as Arc<dyn Volume>).collect();
    let replicas = Replicas::start(volumes, |_, spec| spec.settings.sync = SyncPolicy::Never).await;
    publish(&replicas, 0, &["a"]).await;
    (replicas, disks[0].clone())
}

/// Whether a start would find a log in doubt.
fn is_doubted(disk: &FaultyVolume) -> bool {
    !KnownLogs::open(disk).unwrap().doubted().all().is_empty()
}

/// Pauses replica 0 while its disk cannot sync, and resumes it on a healthy disk.
async fn fail_in_pause(replicas: &Replicas, disk: &FaultyVolume) -> RunState {
    disk.fail_syncs(Some(ErrorKind::Other));
    replicas.partition(0).pause().await;
    disk.fail_syncs(None);
    replicas.partition(0).resume().await;
    replicas.partition(0).status().state
}

#[tokio::test]
async fn a_log_that_a_pause_cannot_sync_is_not_opened_again() {
    let (replicas, disk) = unsynced(2).await;
    let state = fail_in_pause(&replicas, &disk).await;
    assert!(matches!(state, RunState::Offline { .. }), "{state:?}");
    assert!(is_doubted(&disk));
}

#[tokio::test]
async fn the_only_replica_goes_on_with_what_it_has() {
    let (replicas, disk) = unsynced(1).await;
    assert_eq!(fail_in_pause(&replicas, &disk).await, RunState::Open);
    assert!(!is_doubted(&disk));
}

#[tokio::test]
async fn a_log_that_a_stop_cannot_sync_is_doubted() {
    let (replicas, disk) = unsynced(2).await;
    disk.fail_syncs(Some(ErrorKind::Other));
    replicas.partition(0).shutdown().await;
    assert!(is_doubted(&disk));
}

#[tokio::test]
async fn a_log_that_cannot_be_synced_after_a_kill_is_doubted() {
    // The first six operations belong to the server. The log's opening follows.
    for after in 6..60 {
        let (mut replicas, disk) = unsynced(2).await;
        replicas.restart(0, false, |_| disk.fail_operation(after, ErrorKind::Other)).await;
        let RunState::Offline { reason } = replicas.partition(0).status().state else { continue };
        let is_sync = reason.starts_with("cannot sync `00000000000000000000.log`");
        assert_eq!(is_doubted(&disk), is_sync, "{reason}");
        if is_sync {
            return;
        }
    }
    panic!("no opening has synced the log");
}

#[tokio::test]
async fn a_log_that_cannot_be_synced_for_a_stricter_policy_is_doubted() {
    let (replicas, disk) = unsynced(2).await;
    disk.fail_syncs(Some(ErrorKind::Other));
    replicas.partition(0).set_settings(spec(0).settings).await;
    assert!(is_doubted(&disk));
}

#[tokio::test]
async fn a_failed_sync_under_commit_loses_no_confirmed_record() {
    let disk = FaultyVolume::new(1);
    let replicas = Replicas::start(vec![Arc::new(disk.clone()), Arc::new(MemoryVolume::new())], |_, _| {}).await;
    publish(&replicas, 0, &["a"]).await;
    disk.fail_syncs(Some(ErrorKind::Other));
    replicas.partition(0).publish_and_wait("b", AckPolicy::All).await.unwrap_err();
    replicas.settle().await;
    assert!(!is_doubted(&disk));
}

#[tokio::test]
async fn a_note_that_the_disk_refuses_is_written_later() {
    let (replicas, disk) = unsynced(2).await;
    disk.fail_syncs(Some(ErrorKind::Other));
    disk.exhaust_files(Some(0));
    replicas.partition(0).pause().await;
    replicas.advance(LONG).await;
    disk.exhaust_files(None);
    assert!(!is_doubted(&disk));
    replicas.advance(LONG).await;
    assert!(is_doubted(&disk));
}

#[tokio::test]
async fn a_doubt_ends_when_the_partition_moves_away() {
    let (mut replicas, disk) = unsynced(3).await;
    fail_in_pause(&replicas, &disk).await;
    replicas.elect(1, &[1, 2], &[0]).await;
    assert!(is_doubted(&disk));
    replicas.agree(|agreed| drop(agreed.replicas.remove(0)), &[0]).await;
    assert!(!is_doubted(&disk));
}

#[tokio::test]
async fn a_stop_is_not_clean_while_a_note_may_not_be_on_the_medium() {
    let disk = FaultyVolume::new(1);
    let begin = |boot| clean_stop::begin(&disk, SyncPolicy::Never, Some(boot)).unwrap();
    begin("first");
    let node = Node::new(Arc::new(disk.clone()), |_| {});
    disk.fail_syncs(Some(ErrorKind::Other));
    node.host.server.known_logs.doubted().add((spec(0).stream_id, spec(0).route.partition)).unwrap();
    node.host.stop(true);
    node.host.record_clean_stop().unwrap_err();
    disk.fail_syncs(None);
    assert_eq!(begin("second"), Missing::OfAnyStream);
}
