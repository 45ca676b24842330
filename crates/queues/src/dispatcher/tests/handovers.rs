//! Jobs that run while their partition gets another leader.

use super::*;

const ONE_TRY: &[(&str, &str)] = &[("tries", "1")];

/// The leader that loads the next write of `former`, an hour later.
fn successor(mut former: Dispatcher) -> Dispatcher {
    let State { head, pages } = former.begin_write().remove(0);
    let pages = pages.iter().map(|page| Page::decode(&page.encode()).unwrap()).collect();
    let mut queue = queue(ONE_TRY);
    queue.advance_time(3_600_000);
    queue.load(State { head: Head { term: head.term + 1, ..head }, pages }, Offset::MAX);
    queue.set_readable_end(stream_partition(0), Offset::new(100));
    queue
}

#[test]
fn a_running_job_keeps_its_lock_and_one_whose_worker_stays_away_loses_no_attempt() {
    let mut former = queue(ONE_TRY);
    let worker = former.worker();
    let [running, _abandoned] = [(); 2].map(|()| former.take(worker, 1).unwrap());
    former.leave(worker, LeaveReason::Interrupted);
    assert!(former.hand_over(stream_partition(0)).is_some());

    let mut queue = successor(former);
    let worker = queue.worker();
    assert_eq!(queue.taken(worker, 1), Some((2..3, 1)));
    assert!(queue.answer(&running, Verdict::Extend));
    queue.advance_time(queue.now + 10_000);
    assert_eq!(queue.taken(worker, 9), Some((1..2, 1)));
    assert!(queue.answer(&running, Verdict::Ack));
}

#[test]
fn a_late_ack_counts_after_an_idle_queue_is_loaded_again() {
    let mut former = queue(&[]);
    let worker = former.worker();
    let delivered = former.take(worker, 1).unwrap();
    former.leave(worker, LeaveReason::KeepsLocks);
    former.advance_time(60_000);
    former.commit();
    former.hand_over(stream_partition(0));
    assert!(successor(former).answer(&delivered, Verdict::Ack));
}

#[test]
fn a_handover_that_was_called_off_leaves_no_locks_in_the_store() {
    let mut former = queue(ONE_TRY);
    let worker = former.worker();
    let delivered = former.take(worker, 1).unwrap();
    former.hand_over(stream_partition(0));
    former.commit();
    former.take(worker, 1);

    let mut queue = successor(former);
    assert!(!queue.answer(&delivered, Verdict::Ack));
    assert_eq!(queue.progress()[0].waiting, 2);
}

#[test]
fn below_feature_level_17_no_ticket_is_saved() {
    let mut queue = queue(&[]);
    queue.set_format(StateFormat::Level13);
    let worker = queue.worker();
    queue.take(worker, 1);
    assert_eq!(queue.hand_over(stream_partition(0)), None);
}
