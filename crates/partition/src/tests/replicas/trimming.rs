//! A log start in the metadata log holds for every replica, whatever the replica has and whenever it hears of it.

use liftbridge_replication::{Assignment, Body, LogTail, Message};
use liftbridge_types::{ArchivePointer, Damage, Stamp};

use super::*;
use crate::requests::Publish;
use crate::testing::request;
use crate::turn::PeerEvent;

fn starts(replicas: &Replicas) -> Vec<u64> {
    (0..3).map(|number| replicas.partition(number).status().log_start.get()).collect()
}

#[tokio::test]
async fn all_replicas_begin_at_the_agreed_offset_also_after_another_was_elected_and_restarted() {
    let mut replicas = replicas(3).await;
    publish(&replicas, 0, &["a", "b", "c", "d", "e"]).await;
    replicas.agree(|agreed| agreed.trimmed_to = Offset::new(3), &[0, 1, 2]).await;
    assert_eq!(starts(&replicas), [3, 3, 3]);
    replicas.elect(1, &[0, 1, 2], &[0, 1, 2]).await;
    publish(&replicas, 1, &["f"]).await;
    for in_order in [true, false] {
        replicas.restart(2, in_order, |_| {}).await;
        assert_eq!(starts(&replicas), [3, 3, 3]);
    }
    publish(&replicas, 1, &["g"]).await;
    replicas.advance(A_MOMENT).await;
    assert_eq!((0..3).map(|number| replicas.ends(number)).collect::<Vec<_>>(), [(7, 7); 3]);
}

#[tokio::test]
async fn a_replica_that_was_down_while_all_it_had_was_removed_goes_on_behind_that() {
    let mut replicas = replicas(3).await;
    publish(&replicas, 0, &["a", "b"]).await;
    replicas.cut_off(2, true).await;
    replicas.agree(|agreed| agreed.in_sync = vec![broker(0), broker(1)], &[0, 1]).await;
    publish(&replicas, 0, &["c", "d", "e"]).await;
    // The replica hears of the first new start while it is cut off, and of the second only when it starts.
    for (start, hears) in [(4, true), (5, false)] {
        let who_hears: &[usize] = if hears { &[0, 1, 2] } else { &[0, 1] };
        replicas.agree(|agreed| agreed.trimmed_to = Offset::new(start), who_hears).await;
        if !hears {
            replicas.restart(2, true, |_| {}).await;
        }
        assert_eq!((starts(&replicas), replicas.ends(2)), (vec![start; 3], (start, start)));
    }
    replicas.cut_off(2, false).await;
    publish(&replicas, 0, &["f"]).await;
    replicas.advance(Duration::from_secs(3)).await;
    assert_eq!((starts(&replicas), replicas.ends(2)), (vec![5; 3], (6, 6)));
    assert_eq!(replicas.partition(2).status().state, RunState::Open);
}

#[tokio::test]
async fn followers_go_on_if_they_hear_of_a_start_beyond_the_end_before_their_leader() {
    let mut replicas = replicas(3).await;
    replicas.agree(|agreed| agreed.trimmed_to = Offset::new(100), &[1, 2]).await;
    replicas.advance(A_MOMENT).await;
    assert_eq!(starts(&replicas), [0, 100, 100]);
    assert_eq!([1, 2].map(|number| replicas.partition(number).status().state), [RunState::Open, RunState::Open]);

    replicas.agree(|_| {}, &[0, 1, 2]).await;
    publish(&replicas, 0, &["a"]).await;
    replicas.advance(A_MOMENT).await;
    assert_eq!([0, 1, 2].map(|number| replicas.ends(number)), [(101, 101); 3]);
}

#[tokio::test]
async fn a_paused_replica_removes_the_records_from_its_files_and_stays_paused() {
    let mut replicas = replicas(3).await;
    publish(&replicas, 0, &["a", "b", "c"]).await;
    for number in 0..3 {
        replicas.partition(number).pause().await;
    }
    replicas.agree(|agreed| agreed.trimmed_to = Offset::new(2), &[0, 1, 2]).await;
    for partition in (0..3).map(|number| replicas.partition(number)) {
        let on_disk = liftbridge_commitlog::LogEnds::of_parked(&*partition.context.storage()).unwrap().unwrap();
        assert_eq!((on_disk.log_start.get(), on_disk.log_end.get()), (2, 3));
        assert_eq!(partition.status().state, RunState::Paused);
    }
}

#[tokio::test]
async fn an_emptied_replica_gets_the_state_of_producers_also_if_an_older_position_of_it_arrives_late() {
    let mut replicas = replicas(3).await;
    publish(&replicas, 0, &["a"]).await;
    replicas.cut_off(2, true).await;
    replicas.agree(|agreed| agreed.in_sync = vec![broker(0), broker(1)], &[0, 1]).await;
    publish(&replicas, 0, &["b", "c"]).await;
    replicas.agree(|agreed| agreed.trimmed_to = Offset::new(3), &[0, 1, 2]).await;
    replicas.cut_off(2, false).await;

    let Assignment { leader_epoch, replicas: lives, .. } = replicas.agreed();
    let tail = LogTail { epoch: Some(*leader_epoch), end: Offset::new(1) };
    let incarnation = lives[2].incarnation;
    let late = Body::Position {
        incarnation,
        tail,
        durable_end: tail.end,
        high_watermark: tail.end,
        damaged: Damage::default(),
        full: false,
    };
    replicas.partition(0).hear(PeerEvent::Message { from: broker(2), message: Message::new(*leader_epoch, late) });
    replicas.settle().await;

    // The leader cannot know whether the append before this one has arrived.
    drop(replicas.partition(0).post_publish("d", AckPolicy::All, -1));
    replicas.partition(0).settle().await;
    let sent = replicas.under_way_to(2);
    assert!(sent.iter().any(|sent| matches!(sent.message.body, Body::Append { producers: Some(_), .. })), "{sent:?}");
}

#[tokio::test]
async fn an_emptied_replica_takes_no_append_that_the_leader_has_sent_without_the_state_of_producers() {
    let mut replicas = replicas(3).await;
    replicas.partition(2).context.server.agreed_producers.write().compares_ids = true;
    publish(&replicas, 0, &["a"]).await;
    drop(replicas.partition(0).post_publish("b", AckPolicy::All, -1));
    replicas.lose_messages().await;
    drop(replicas.partition(0).post_publish("c", AckPolicy::All, -1));
    replicas.partition(0).settle().await;
    let early = replicas.under_way_to(2).pop().unwrap().message;
    replicas.cut_off(2, true).await;
    replicas.agree(|agreed| agreed.in_sync = vec![broker(0), broker(1)], &[0, 1]).await;
    replicas.advance(Duration::from_secs(3)).await;
    replicas.agree(|agreed| agreed.trimmed_to = Offset::new(2), &[0, 1, 2]).await;

    assert!(matches!(early.body, Body::Append { previous, producers: None, .. } if previous.end == Offset::new(2)));
    replicas.partition(2).hear(PeerEvent::Message { from: broker(0), message: early });
    replicas.settle().await;
    assert_eq!(replicas.ends(2), (2, 2));
    replicas.cut_off(2, false).await;
    replicas.advance(Duration::from_secs(3)).await;
    assert_eq!(replicas.ends(2), (3, 3));
}

#[tokio::test]
async fn a_replica_that_was_cut_off_passes_archived_records_only_when_it_knows_of_them() {
    let mut replicas = replicas(3).await;
    publish(&replicas, 0, &["a", "b"]).await;
    replicas.cut_off(2, true).await;
    replicas.agree(|agreed| agreed.in_sync = vec![broker(0), broker(1)], &[0, 1]).await;
    publish(&replicas, 0, &["c", "d", "e"]).await;
    let pointer = Some(Arc::new(ArchivePointer { end: Offset::new(4), ..ArchivePointer::default() }));
    replicas.partition(0).published_state().show_archived(pointer.clone());
    replicas.partition(0).shed_archived(Offset::new(4)).await;

    replicas.cut_off(2, false).await;
    replicas.advance(Duration::from_secs(3)).await;
    assert_eq!(starts(&replicas), [0; 3], "no reader is told that records are removed");
    assert_eq!(replicas.ends(2).1, 2);

    replicas.partition(2).published_state().show_archived(pointer);
    replicas.advance(Duration::from_secs(10)).await;
    assert_eq!((starts(&replicas), replicas.ends(2)), (vec![0; 3], (5, 5)));
}

#[tokio::test]
async fn a_replica_that_is_emptied_and_then_killed_and_elected_knows_its_producers() {
    let replicas = replicas(2).await;
    drop(replicas.partition(0).post_all(stamped_message()));
    replicas.settle().await;
    check_same(&replicas, 2, 1).await;
    check_emptied_follower_knows_the_stamp(replicas).await;
}

#[tokio::test]
async fn a_replica_that_is_emptied_before_it_hears_of_a_commit_knows_its_producers() {
    let replicas = replicas(2).await;
    drop(replicas.partition(0).post_all(stamped_message()));
    replicas.settle().await;
    assert_eq!(replicas.ends(0), (1, 1));
    assert_eq!(replicas.ends(1), (0, 1));
    check_emptied_follower_knows_the_stamp(replicas).await;
}

fn stamped_message() -> Vec<Publish> {
    let stamp = Stamp::from_wire((7, 0, 0), None, false).ok();
    vec![Publish { stamp, ack_policy: AckPolicy::All, ..request(b"value") }]
}

/// Empties, kills and elects replica 1, whose only record is the stamped message. Then repeats that message.
async fn check_emptied_follower_knows_the_stamp(mut replicas: Replicas) {
    replicas.cut_off(1, true).await;
    let epoch = replicas.agreed().leader_epoch;
    let start = Offset::new(1);
    let reset = Body::Reset { asked: LogTail { epoch: Some(epoch), end: start }, start, archived_end: Offset::ZERO };
    replicas.partition(1).hear(PeerEvent::Message { from: broker(0), message: Message::new(epoch, reset) });
    replicas.settle().await;
    assert_eq!(replicas.partition(1).status().log_start, start);
    replicas.restart(1, false, |_| {}).await;
    replicas.elect(1, &[1], &[1]).await;
    replicas.advance(LONG).await;

    let repeated = replicas.partition(1).post_all(stamped_message()).remove(0).await.unwrap().unwrap();
    assert_eq!((repeated.offset, repeated.duplicate.is_some()), (Offset::ZERO, true));
}
