//! Replicas whose disks fail or are full: the leader stops waiting for them, another replica takes over the lead,
//! and they come back.

use super::*;

#[tokio::test]
async fn a_leader_whose_disk_fails_wants_another_to_lead() {
    let faulty: Vec<Arc<FaultyVolume>> = (0..2).map(|seed| Arc::new(FaultyVolume::new(seed))).collect();
    let volumes = faulty.iter().map(|volume| Arc::clone(volume) as Arc<dyn Volume>).collect();
    let mut replicas = Replicas::start(volumes, |_, _| {}).await;
    publish(&replicas, 0, &["a"]).await;
    faulty[0].fail_syncs(Some(std::io::ErrorKind::Other));
    let refused = replicas.partition(0).publish_and_wait("b", AckPolicy::All).await.unwrap_err();
    assert!(matches!(refused, PublishError::WentOffline { .. }), "{refused:?}");
    replicas.settle().await;
    let epoch = replicas.agreed.epoch;
    assert_eq!(replicas.requests_of(0), [MetadataChange::MoveLeader { epoch, to: broker(1), leaves: true }]);
    replicas.elect(1, &[0, 1], &[0, 1]).await;
    assert_eq!(replicas.asked_in_sync(1), Some(vec![1]), "the broken one is not waited for");
}

#[tokio::test]
async fn a_follower_whose_disk_fails_is_not_waited_for() {
    let faulty: Vec<Arc<FaultyVolume>> = (0..3).map(|seed| Arc::new(FaultyVolume::new(seed))).collect();
    let volumes = faulty.iter().map(|volume| Arc::clone(volume) as Arc<dyn Volume>).collect();
    let mut replicas = Replicas::start(volumes, |_, _| {}).await;
    faulty[2].fail_syncs(Some(std::io::ErrorKind::Other));
    let waiting = replicas.partition(0).post_publish("a", AckPolicy::All, -1);
    replicas.settle().await;
    assert!(matches!(replicas.partition(2).status().state, RunState::Offline { .. }));
    assert_eq!(replicas.asked_in_sync(0), Some(vec![0, 1]));
    replicas.agree(|agreed| agreed.in_sync = vec![broker(0), broker(1)], &[0, 1, 2]).await;
    waiting.await.unwrap().unwrap();
}

/// Replicas on disks that the test can fill.
async fn fillable(count: u64) -> (Replicas, Vec<Arc<FaultyVolume>>) {
    let faulty: Vec<Arc<FaultyVolume>> = (0..count).map(|seed| Arc::new(FaultyVolume::new(seed))).collect();
    let volumes = faulty.iter().map(|volume| Arc::clone(volume) as Arc<dyn Volume>).collect();
    (Replicas::start(volumes, |_, _| {}).await, faulty)
}

#[tokio::test]
async fn a_follower_without_room_is_not_waited_for_and_comes_back_when_it_has_some() {
    let (mut replicas, disks) = fillable(3).await;
    publish(&replicas, 0, &["a"]).await;
    disks[2].limit_free_bytes(Some(0));
    let waiting = replicas.partition(0).post_publish("b", AckPolicy::All, -1);
    replicas.settle().await;
    assert_eq!(replicas.asked_in_sync(0), Some(vec![0, 1]), "at once, not after the lag allowed");
    replicas.agree(|agreed| agreed.in_sync = vec![broker(0), broker(1)], &[0, 1, 2]).await;
    waiting.await.unwrap().unwrap();
    publish(&replicas, 0, &["c"]).await;
    replicas.advance(LONG).await;
    assert_eq!(replicas.asked_in_sync(0), None, "while there is no room, nothing changes");
    disks[2].limit_free_bytes(None);
    replicas.advance(Duration::from_secs(1)).await;
    assert_eq!(replicas.asked_in_sync(0), Some(vec![0, 1, 2]));
    replicas.agree(|agreed| agreed.in_sync.push(broker(2)), &[0, 1, 2]).await;
    check_same(&replicas, 3, 3).await;
}

#[tokio::test]
async fn a_leader_without_room_steps_aside_and_the_next_one_knows_that_it_has_none() {
    let (mut replicas, disks) = fillable(3).await;
    publish(&replicas, 0, &["a"]).await;
    disks[0].limit_free_bytes(Some(0));
    for _ in 0..3 {
        let refused = replicas.partition(0).publish_and_wait("b", AckPolicy::All).await;
        assert_eq!(refused.unwrap_err(), PublishError::NotLeader, "another one will take it");
    }
    let epoch = replicas.agreed.epoch;
    let asked = MetadataChange::MoveLeader { epoch, to: broker(1), leaves: true };
    assert_eq!(replicas.requests_of(0), [asked], "once, for as long as the answer is waited for");
    replicas.elect(1, &[1, 2], &[0, 1, 2]).await;
    publish(&replicas, 1, &["b"]).await;
    replicas.advance(LONG).await;
    assert_eq!(replicas.asked_in_sync(1), None, "it has everything that was committed, but no room for more");
    disks[0].limit_free_bytes(None);
    replicas.advance(Duration::from_secs(1)).await;
    assert_eq!(replicas.asked_in_sync(1), Some(vec![1, 0, 2]));
    replicas.agree(|agreed| agreed.in_sync.push(broker(0)), &[0, 1, 2]).await;
    check_same(&replicas, 3, 2).await;
}

#[tokio::test]
async fn if_all_disks_are_full_the_leader_stays_and_publishing_goes_on_by_itself_once_there_is_room() {
    let (mut replicas, disks) = fillable(2).await;
    publish(&replicas, 0, &["a"]).await;
    disks[1].limit_free_bytes(Some(0));
    let mut waiting = replicas.partition(0).post_publish("b", AckPolicy::All, -1);
    replicas.settle().await;
    assert_eq!(replicas.asked_in_sync(0), Some(vec![0]));
    replicas.agree(|agreed| agreed.in_sync = vec![broker(0)], &[0, 1]).await;
    disks[0].limit_free_bytes(Some(0));
    for policy in [AckPolicy::Leader, AckPolicy::All] {
        let refused = replicas.partition(0).publish_and_wait("c", policy).await;
        assert_eq!(refused.unwrap_err(), PublishError::DiskFull);
    }
    assert_eq!(replicas.requests_of(0), []);
    assert_eq!(waiting.try_recv().unwrap_err(), TryRecvError::Empty, "one disk is fewer than was promised");
    disks.iter().for_each(|disk| disk.limit_free_bytes(None));
    replicas.advance(Duration::from_secs(1)).await;
    assert_eq!(replicas.asked_in_sync(0), Some(vec![0, 1]));
    replicas.agree(|agreed| agreed.in_sync.push(broker(1)), &[0, 1]).await;
    waiting.await.unwrap().unwrap();
    publish(&replicas, 0, &["c"]).await;
    check_same(&replicas, 2, 3).await;
}

#[tokio::test]
async fn a_leader_that_is_offline_asks_until_another_one_leads() {
    let faulty: Vec<Arc<FaultyVolume>> = (0..2).map(|seed| Arc::new(FaultyVolume::new(seed))).collect();
    let volumes = faulty.iter().map(|volume| Arc::clone(volume) as Arc<dyn Volume>).collect();
    let mut replicas = Replicas::start(volumes, |_, _| ()).await;
    publish(&replicas, 0, &["a"]).await;
    check_same(&replicas, 2, 1).await;
    let failing = Arc::clone(&faulty[0]);
    // The first six operations read which logs were begun or are in doubt, and open the journal.
    replicas.restart(0, true, move |_| failing.fail_operation(6, std::io::ErrorKind::Other)).await;
    assert!(matches!(replicas.partition(0).status().state, RunState::Offline { .. }));
    replicas.agree(|agreed| agreed.leader = Some(broker(0)), &[0, 1]).await;
    let change = MetadataChange::MoveLeader { epoch: replicas.agreed.epoch, to: broker(1), leaves: true };
    replicas.requests_of(0);
    for round in 0..3 {
        replicas.advance(Duration::from_secs(1)).await;
        assert_eq!(replicas.requests_of(0), std::slice::from_ref(&change), "round {round}");
    }
    replicas.elect(1, &[1], &[0, 1]).await;
    replicas.requests_of(0);
    replicas.advance(Duration::from_secs(5)).await;
    assert_eq!(replicas.requests_of(0), [], "another one leads");
}

#[tokio::test]
async fn a_leader_without_descriptors_hands_on_and_comes_back_when_it_has_some() {
    let (mut replicas, disks) = fillable(2).await;
    publish(&replicas, 0, &["a"]).await;
    check_same(&replicas, 2, 1).await;
    let disk = Arc::clone(&disks[0]);
    // The first six operations read which logs were begun or are in doubt, and open the journal.
    replicas.restart(0, true, move |_| disk.exhaust_files(Some(6))).await;
    replicas.agree(|agreed| agreed.leader = Some(broker(0)), &[0, 1]).await;
    replicas.requests_of(0);
    replicas.advance(Duration::from_secs(1)).await;
    let change = MetadataChange::MoveLeader { epoch: replicas.agreed.epoch, to: broker(1), leaves: true };
    assert_eq!(replicas.requests_of(0), [change]);
    replicas.elect(1, &[1], &[0, 1]).await;
    disks[0].exhaust_files(None);
    replicas.advance(Duration::from_secs(1)).await;
    assert_eq!(replicas.asked_in_sync(1), Some(vec![1, 0]));
}

#[tokio::test]
async fn messages_shown_as_committed_stay_so_over_a_pause_that_left_no_clean_files() {
    let (replicas, disks) = fillable(2).await;
    publish(&replicas, 0, &["a"]).await;
    publish(&replicas, 0, &["b"]).await;
    check_same(&replicas, 2, 2).await;
    disks[1].exhaust_files(Some(0));
    replicas.partition(1).pause().await;
    disks[1].exhaust_files(None);
    // The leader cannot tell the follower the high watermark again.
    replicas.link(0, 1, false).await;
    replicas.partition(1).resume().await;
    assert_eq!(replicas.ends(1), (2, 2));
}

#[tokio::test]
async fn a_follower_that_has_no_room_to_cut_its_log_comes_back_when_it_has_some() {
    let (mut replicas, disks) = fillable(3).await;
    publish(&replicas, 0, &["a"]).await;
    // This message never reaches another replica.
    replicas.cut_off(0, true).await;
    replicas.partition(0).publish_and_wait("lost", AckPolicy::Leader).await.unwrap();
    replicas.elect(1, &[1, 2], &[1, 2]).await;
    publish(&replicas, 1, &["b"]).await;
    disks[0].limit_free_bytes(Some(0));
    replicas.cut_off(0, false).await;
    replicas.agree(|_| {}, &[0, 1, 2]).await;
    replicas.settle().await;
    assert!(matches!(replicas.partition(0).status().state, RunState::Offline { .. }));
    disks[0].limit_free_bytes(None);
    replicas.advance(Duration::from_secs(1)).await;
    replicas.agree(|agreed| agreed.in_sync = vec![broker(0), broker(1), broker(2)], &[0, 1, 2]).await;
    check_same(&replicas, 2, 2).await;
}
