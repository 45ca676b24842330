//! The rules of a queue that is a JetStream consumer.

use super::*;

fn consumer(texts: &[(&str, &str)]) -> Dispatcher {
    queue(&[&[("api", "jetstream"), ("dead-letter", "drop"), ("tries", "unlimited")], texts].concat())
}

impl Dispatcher {
    /// Settles messages as a JetStream client does, which has no ticket. Returns those for which it has not counted.
    fn settle_offsets(&mut self, offsets: Range<u64>, verdict: Verdict) -> Vec<Range<Offset>> {
        self.settle(&Settlement { stream_partition: stream_partition(0), offsets: span(offsets), serial: 0, verdict })
            .expired
    }
}

#[test]
fn an_ack_counts_after_a_redelivery_and_can_be_repeated() {
    let mut queue = consumer(&[]);
    let worker = queue.worker();
    queue.take(worker, 1).unwrap();
    queue.advance_time(30_000);
    assert_eq!(queue.taken(worker, 1), Some((0..1, 2)));
    for _ in 0..2 {
        assert_eq!(queue.settle_offsets(0..1, Verdict::Ack), []);
    }
    assert_eq!(queue.totals().acked, 1);
}

#[test]
fn an_ack_of_a_message_that_this_leader_has_not_delivered_does_not_count() {
    let mut queue = consumer(&[]);
    let worker = queue.worker();
    queue.take(worker, 2).unwrap();
    assert_eq!(queue.settle_offsets(0..5, Verdict::Ack), [span(2..5)]);
    assert_eq!(queue.taken(worker, 9), Some((2..11, 1)));
}

#[test]
fn each_attempt_has_its_own_lock_and_the_end_of_the_last_one_is_announced() {
    let mut queue = consumer(&[("backoff", "10ms,200ms"), ("tries", "3"), ("open-max", "1")]);
    let worker = queue.worker();
    for (attempt, expires_at) in [(1, 10), (2, 210), (3, 410)] {
        assert_eq!(queue.taken(worker, 9), Some((0..1, attempt)));
        queue.advance_time(expires_at - 1);
        assert!(queue.offer(worker, &[]).is_none() && !queue.has_exhausted());
        queue.advance_time(expires_at);
    }
    assert_eq!(queue.take_exhausted(), [Exhausted { offsets: span(0..1), tries: 3 }]);
    assert_eq!(queue.taken(worker, 9), Some((1..2, 1)));
}

#[test]
fn the_consumer_sequences_of_released_messages_are_used_again() {
    let mut queue = consumer(&[]);
    let worker = queue.worker();
    assert_eq!(queue.take(worker, 2).unwrap().serial, 1);
    let unsent = queue.take(worker, 3).unwrap();
    assert_eq!(unsent.serial, 3);
    queue.answer(&unsent, Verdict::Release);
    let again = queue.take(worker, 3).unwrap();
    assert_eq!((again.serial, again.tries, again.offsets), (3, 1, unsent.offsets));
}

#[test]
fn an_ack_of_all_earlier_messages_leaves_out_those_that_no_client_has_got() {
    let mut queue = consumer(&[]);
    let worker = queue.worker();
    let [_, unsent, _] = [(); 3].map(|()| queue.take(worker, 2).unwrap());
    queue.answer(&unsent, Verdict::Release);
    let all =
        Settlement { stream_partition: stream_partition(0), offsets: span(0..6), serial: 6, verdict: Verdict::Ack };
    assert_eq!(queue.settle(&all).expired, []);
    assert_eq!(queue.totals().acked, 4);
    assert_eq!(queue.taken(worker, 9), Some((2..4, 1)));
}

#[test]
fn an_exhausted_message_stays_unfinished_through_a_load_until_it_is_acked_or_removed() {
    let mut queue = consumer(&[("tries", "1"), ("open-max", "3"), ("keeps-exhausted", "true")]);
    let worker = queue.worker();
    queue.take(worker, 3).unwrap();
    queue.settle_offsets(1..2, Verdict::Ack);
    queue.advance_time(30_000);
    let mut state = queue.begin_write().remove(0);
    state.pages = state.pages.iter().map(|page| Page::decode(&page.encode()).unwrap()).collect();
    queue.load(state, Offset::MAX);
    assert_eq!(queue.unfinished_offsets(stream_partition(0)), [span(0..1), span(2..3)]);

    assert_eq!(queue.settle_offsets(0..1, Verdict::Ack), []);
    queue.drop_removed(stream_partition(0), &span(2..3));
    assert_eq!(queue.unfinished_offsets(stream_partition(0)), []);
    assert_eq!((queue.totals().dropped, queue.totals().missed), (2, 0));
}

#[test]
fn a_seek_leaves_the_exhausted_messages_that_it_passes() {
    let mut queue = consumer(&[("tries", "1"), ("keeps-exhausted", "true")]);
    let worker = queue.worker();
    queue.take(worker, 1).unwrap();
    queue.advance_time(30_000);
    queue.leave(worker, LeaveReason::Closed);
    queue.seek(stream_partition(0), Offset::new(5), DelayedMessages::Skip).unwrap();
    assert_eq!(queue.unfinished_offsets(stream_partition(0)), [span(0..1)]);
}
