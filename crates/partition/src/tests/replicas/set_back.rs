//! A leader whose log is shorter than others say, although its own files show no loss.

use liftbridge_replication::Assignment;
use liftbridge_types::ArchivePointer;

use super::*;

/// Three replicas have two messages. Replica 0 is cut off while the others commit the offsets 2 to 5 and archive those
/// before 4. So its files are like an older copy. It is elected, and replica 1 counts as complete.
async fn elected_behind_the_archive() -> Replicas {
    let mut replicas = replicas(3).await;
    publish(&replicas, 0, &["a", "b"]).await;
    check_same(&replicas, 3, 2).await;
    replicas.cut_off(0, true).await;
    replicas.elect(1, &[1, 2], &[0, 1, 2]).await;
    publish(&replicas, 1, &["c", "d", "e", "f"]).await;
    replicas.advance(A_MOMENT).await;
    archive(&replicas, 4);
    replicas.agree(elect_first, &[0, 1, 2]).await;
    replicas
}

fn archive(replicas: &Replicas, end: u64) {
    let pointer = Arc::new(ArchivePointer { end: Offset::new(end), ..ArchivePointer::default() });
    (0..3).for_each(|number| replicas.partition(number).published_state().show_archived(Some(Arc::clone(&pointer))));
}

fn elect_first(agreed: &mut Assignment) {
    agreed.leader = Some(broker(0));
    agreed.in_sync = vec![broker(0)];
    agreed.eligible = vec![broker(1)];
}

fn reported_losses(replicas: &mut Replicas) -> Vec<MetadataChange> {
    replicas.requests_of(0).into_iter().filter(|change| matches!(change, MetadataChange::ReportLoss { .. })).collect()
}

#[tokio::test]
async fn a_leader_that_ends_before_the_archive_waits_for_a_replica_with_the_later_messages() {
    let mut replicas = elected_behind_the_archive().await;
    replicas.advance(LONG).await;
    assert!(!replicas.partition(0).status().leads);
    let loss = MetadataChange::ReportLoss { epoch: replicas.agreed().epoch, offsets: Offset::new(2)..Offset::new(4) };
    assert_eq!(reported_losses(&mut replicas), [loss]);

    replicas.cut_off(0, false).await;
    assert!(replicas.requests_of(0).iter().any(|change| matches!(change, MetadataChange::GiveWay { .. })));
    replicas.elect(1, &[1, 2], &[0, 1, 2]).await;
    replicas.advance(LONG).await;
    assert_eq!([0, 1, 2].map(|number| replicas.ends(number)), [(6, 6); 3]);
}

#[tokio::test]
async fn a_leader_continues_after_the_archive_when_it_is_elected_uncleanly() {
    let mut replicas = elected_behind_the_archive().await;
    unclean_elections::elect_uncleanly(&mut replicas).await;
    replicas.advance(unclean_elections::TIMEOUT).await;
    let acked = replicas.partition(0).publish_and_wait("g", AckPolicy::Leader).await.unwrap();
    assert_eq!(acked.offset, Offset::new(4));
}

#[tokio::test]
async fn replicas_that_all_end_before_the_archive_continue_after_it() {
    let mut replicas = replicas(3).await;
    publish(&replicas, 0, &["a", "b"]).await;
    check_same(&replicas, 3, 2).await;
    archive(&replicas, 4);
    replicas.agree(|agreed| agreed.leader = None, &[0, 1, 2]).await;
    replicas.elect(0, &[0], &[0, 1, 2]).await;
    replicas.advance(LONG).await;
    assert_eq!(reported_losses(&mut replicas), []);
    replicas.elect(0, &[0, 1, 2], &[0, 1, 2]).await;
    publish(&replicas, 0, &["e"]).await;
    check_same(&replicas, 3, 5).await;
    let first = liftbridge_commitlog::Batch::parse(&replicas.committed_bytes(0)[0]).unwrap();
    assert_eq!(first.header().base_offset, Offset::new(4), "no gap hides the archived messages");
}

#[tokio::test]
async fn a_follower_that_hears_first_where_a_new_mirror_begins_proves_no_loss() {
    let mut replicas = replicas(3).await;
    replicas.cut_off(1, true).await;
    replicas.restart(0, true, |_| {}).await;
    replicas.agree(|agreed| agreed.leader = None, &[0]).await;
    replicas.agree(elect_first, &[0]).await;
    replicas.agree(|agreed| agreed.trimmed_to = Offset::new(100), &[2]).await;
    replicas.advance(LONG).await;
    assert_eq!(reported_losses(&mut replicas), []);
}

#[tokio::test]
async fn the_high_watermark_does_not_go_back_when_a_comparison_ends_with_a_gap() {
    let mut replicas = replicas(3).await;
    publish(&replicas, 0, &["a"]).await;
    replicas.cut_off(0, true).await;
    drop(replicas.partition(0).post_publish("b", AckPolicy::All, -1));
    replicas.agree(|agreed| agreed.given_up_end = Offset::new(8), &[]).await;
    unclean_elections::elect_uncleanly(&mut replicas).await;
    assert_eq!(replicas.ends(0), (1, 2));

    // With this minimum, one step of the leader both skips the offsets and commits its own records.
    let settings = liftbridge_types::StreamSettings { min_isr: Some(1), ..crate::testing::spec(0).settings };
    replicas.partition(0).set_settings(settings).await;
    replicas.advance(unclean_elections::TIMEOUT).await;
    assert_eq!(replicas.ends(0), (8, 8));
}
