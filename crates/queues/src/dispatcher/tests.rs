//! The rules of a queue, case by case. `histories` runs them against a store that fails.

mod bad_messages;
mod deferring;
mod handovers;
mod histories;
mod jetstream;

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use liftbridge_types::{LeaderEpoch, Offset, PartitionId, QueueSettings, StreamId};

use super::*;
use crate::calls::DelayedMessages;
use crate::error::QueueError;
use crate::log_slice::LogSlice;
use crate::state::{Reason, StateId};
use crate::ticket::{Settlement, Verdict};

fn stream_partition(partition: u32) -> StreamPartition {
    StreamPartition { stream: StreamId::new(1), partition: PartitionId::new(partition).unwrap() }
}

fn span(range: Range<u64>) -> Range<Offset> {
    Offset::new(range.start)..Offset::new(range.end)
}

fn head(partition: u32, epoch: u64) -> Head {
    Head::new(
        StateId { queue: 1, generation: 1, stream_partition: stream_partition(partition) },
        LeaderEpoch::new(epoch),
        Offset::ZERO,
    )
}

fn settings(texts: &[(&str, &str)]) -> QueueSettings {
    let mut settings = QueueSettings::default();
    [("dead-letter", "dead"), ("retry", "0")].iter().chain(texts).for_each(|it| settings.set(it.0, it.1).unwrap());
    settings
}

/// A queue with one partition of 100 messages.
fn queue(texts: &[(&str, &str)]) -> Dispatcher {
    let mut queue = Dispatcher::new(settings(texts), 0);
    queue.set_format(StateFormat::Level17);
    queue.load(State { head: head(0, 1), pages: Vec::new() }, Offset::MAX);
    queue.set_readable_end(stream_partition(0), Offset::new(100));
    queue
}

fn slice(present: &[Range<Offset>], end: u64) -> LogSlice {
    LogSlice { end: Offset::new(end), present: present.to_vec(), messages: Vec::new() }
}

fn retry() -> Verdict {
    Verdict::Retry { error: "no".to_owned(), delay: None }
}

impl Dispatcher {
    fn worker(&mut self) -> WorkerId {
        self.join(String::new(), Assignment::StreamsAt(1), WorkerKind::Stream)
    }

    fn take(&mut self, worker: WorkerId, limit: u64) -> Option<DeliveredOffsets> {
        let offer = self.offer(worker, &[])?;
        self.deliver(worker, &offer, &slice(std::slice::from_ref(&offer.offsets), offer.offsets.end.get()), limit)
    }

    fn taken(&mut self, worker: WorkerId, limit: u64) -> Option<(Range<u64>, u16)> {
        self.take(worker, limit).map(|it| (it.offsets[0].start.get()..it.offsets[0].end.get(), it.tries))
    }

    /// Returns whether the ticket has counted.
    fn answer(&mut self, delivered: &DeliveredOffsets, verdict: Verdict) -> bool {
        let settlement = Settlement {
            stream_partition: stream_partition(0),
            offsets: delivered.offsets[0].clone(),
            serial: delivered.serial,
            verdict,
        };
        self.settle(&settlement).expired.is_empty()
    }

    fn commit(&mut self) {
        let stream_partitions =
            BTreeSet::from_iter(self.begin_write().iter().map(|state| state.head.id.stream_partition));
        self.end_write(&WriteOutcome::Stored(stream_partitions));
    }

    fn totals(&self) -> crate::Totals {
        self.head(stream_partition(0)).unwrap().totals
    }
}

#[test]
fn a_retry_comes_after_its_delay_and_before_new_messages() {
    let mut queue = queue(&[("retry", "1s,10s")]);
    let worker = queue.worker();
    let mut now = 0;
    let mut delivered = queue.take(worker, 1).unwrap();
    for (tries, delay) in [(2, 1000), (3, 10_000), (4, 10_000)] {
        queue.answer(&delivered, retry());
        let due = queue.deadline().unwrap();
        assert!((delay..=delay * 6 / 5 + 1).contains(&(due - now)), "{due}");
        queue.advance_time(due - 1);
        assert!(queue.offer(worker, &[]).unwrap().is_new());
        queue.advance_time(due);
        delivered = queue.take(worker, 5).unwrap();
        now = due;
        assert_eq!((&delivered.offsets[..], delivered.tries), (&[span(0..1)][..], tries));
    }
}

#[test]
fn a_late_ack_counts_until_the_message_is_redelivered() {
    let mut queue = queue(&[]);
    let worker = queue.worker();
    let [first, second] = [(); 2].map(|()| queue.take(worker, 1).unwrap());
    queue.advance_time(30_000);
    assert!(!queue.answer(&second, Verdict::Extend));
    let again = queue.take(worker, 1).unwrap();
    assert!(!queue.answer(&first, Verdict::Ack));
    assert!(queue.answer(&second, Verdict::Ack) && queue.answer(&again, Verdict::Ack));
    assert!(!queue.answer(&again, Verdict::Ack));
}

#[test]
fn a_release_takes_the_attempt_back_and_ends_the_ticket() {
    let mut queue = queue(&[("tries", "1")]);
    let worker = queue.worker();
    let delivered = queue.take(worker, 3).unwrap();
    queue.answer(&delivered, Verdict::Release);
    assert_eq!(queue.taken(worker, 9), Some((0..3, 1)));
    assert!(!queue.answer(&delivered, Verdict::Ack));
}

#[test]
fn an_extension_begins_the_lock_anew() {
    let mut queue = queue(&[]);
    let worker = queue.worker();
    let delivered = queue.take(worker, 1).unwrap();
    queue.advance_time(20_000);
    queue.answer(&delivered, Verdict::Extend);
    assert_eq!(queue.deadline(), Some(50_000));
}

#[test]
fn a_message_that_crashes_its_worker_dies_alone() {
    for tries in ["2", "3", "5"] {
        let mut queue = queue(&[("tries", tries)]);
        let mut worker = queue.worker();
        while let Some(delivered) = queue.take(worker, 10) {
            if delivered.offsets[0].contains(&Offset::new(13)) {
                queue.leave(worker, LeaveReason::Disconnected);
                worker = queue.worker();
            } else {
                queue.answer(&delivered, Verdict::Ack);
            }
        }
        queue.commit();
        let dead = Vec::from_iter(queue.dead_lettering(None).map(|it| (it.offsets, it.tries.to_string())));
        assert_eq!((dead, queue.totals().acked), (vec![(span(13..14), tries.to_owned())], 99));
    }
}

#[test]
fn one_busy_worker_is_drained_for_the_last_attempt_of_a_suspect_and_the_others_go_on() {
    let mut queue = queue(&[("tries", "3")]);
    let [one, other] = [(); 2].map(|()| queue.worker());
    let held = [one, other].map(|worker| queue.take(worker, 1).unwrap());
    for _ in 0..2 {
        let killed = queue.worker();
        queue.take(killed, 1);
        queue.leave(killed, LeaveReason::Disconnected);
    }
    assert_eq!((queue.taken(one, 1), queue.taken(other, 1)), (None, Some((3..4, 1))));
    queue.answer(&held[0], Verdict::Ack);
    assert_eq!((queue.taken(one, 9), queue.taken(one, 9)), (Some((2..3, 3)), None));
}

#[test]
fn a_message_is_copied_only_after_it_is_stored_as_dead_lettering() {
    let mut queue = queue(&[]);
    let worker = queue.worker();
    let delivered = queue.take(worker, 1).unwrap();
    queue.answer(&delivered, Verdict::Reject { error: "bad".to_owned(), reason: Reason::Rejected });
    queue.begin_write();
    queue.end_write(&WriteOutcome::Unknown);
    assert_eq!(queue.dead_lettering(None).next(), None);
    queue.commit();
    let dead_lettering = queue.dead_lettering(None).next().unwrap();
    assert_eq!((dead_lettering.final_failure.error.as_str(), queue.progress()[0].oldest), ("bad", Offset::ZERO));
    queue.finish_dead_lettering(&dead_lettering, DeadLetterResult::Copied);
    assert_eq!((queue.totals().dead, queue.progress()[0].oldest), ([0, 1, 0], Offset::new(1)));
}

#[test]
fn a_replay_that_overtakes_the_end_of_dead_lettering_is_not_lost() {
    let mut queue = queue(&[("tries", "1")]);
    let worker = queue.worker();
    let delivered = queue.take(worker, 1).unwrap();
    queue.answer(&delivered, retry());
    queue.commit();
    let dead_lettering = queue.dead_lettering(None).next().unwrap();
    queue.redeliver(stream_partition(0), &[Offset::ZERO]).unwrap();
    queue.finish_dead_lettering(&dead_lettering, DeadLetterResult::Copied);
    assert_eq!(queue.taken(worker, 9), Some((0..1, 1)));
}

#[test]
fn at_a_limit_only_retries_are_delivered_and_the_progress_says_why() {
    let mut queue = queue(&[("open-max", "4")]);
    let worker = queue.worker();
    let [acked, failed] = [3, 9].map(|limit| queue.take(worker, limit).unwrap());
    queue.answer(&acked, Verdict::Ack);
    assert_eq!(queue.taken(worker, 9), None, "the acks are not stored");
    assert!(queue.progress()[0].trouble.as_ref().unwrap().contains("`open-max`"));
    queue.commit();
    queue.set_free_bytes(0);
    queue.answer(&failed, retry());
    assert_eq!((queue.taken(worker, 9), queue.taken(worker, 9)), (Some((3..4, 2)), None));
    assert!(queue.progress()[0].trouble.as_ref().unwrap().contains("`limits.queues.bytes`"));
}

#[test]
fn offsets_without_a_message_are_done_and_only_removed_messages_are_missed() {
    let mut queue = queue(&[]);
    let worker = queue.worker();
    let offer = queue.offer(worker, &[]).unwrap();
    queue.skip_removed(&offer, Offset::new(10));
    let offer = queue.offer(worker, &[]).unwrap();
    let delivered = queue.deliver(worker, &offer, &slice(&[span(5..12), span(20..30)], 40), 5).unwrap();
    assert_eq!(delivered.offsets, [span(10..12), span(20..23)]);
    queue.answer(&delivered, retry());
    let offer = queue.offer(worker, &[]).unwrap();
    assert_eq!(queue.deliver(worker, &offer, &slice(&[span(11..12)], 40), 5).unwrap().offsets, [span(11..12)]);
    assert_eq!((queue.totals().missed, queue.progress()[0].pending_count()), (11, 4));
}

#[test]
fn retries_that_have_left_the_log_free_their_places_at_once() {
    let mut queue = queue(&[("open-max", "5"), ("retry", "1h")]);
    let worker = queue.worker();
    let delivered = queue.take(worker, 5).unwrap();
    queue.answer(&delivered, retry());
    queue.drop_removed(stream_partition(0), &span(0..3));
    queue.commit();
    assert_eq!((queue.totals().missed, queue.taken(worker, 9)), (3, Some((5..8, 1))));
}

#[test]
fn a_held_stream_delivers_nothing_and_takes_verdicts() {
    let mut queue = queue(&[]);
    let worker = queue.worker();
    let delivered = queue.take(worker, 1).unwrap();
    let stream = stream_partition(0).stream;
    queue.set_held_streams([stream].into());
    assert!(queue.answer(&delivered, retry()));
    assert_eq!(queue.taken(worker, 9), None);

    queue.begin_write();
    assert!(queue.progress()[0].has_unsaved_changes);
    queue.end_write(&WriteOutcome::Stored([stream_partition(0)].into()));
    assert!(!queue.progress()[0].has_unsaved_changes);

    assert_eq!(queue.set_held_streams([].into()), [stream].into());
    assert_eq!(queue.taken(worker, 9), Some((0..1, 2)));
}

#[test]
fn a_paused_queue_delivers_nothing_and_takes_verdicts() {
    let mut queue = queue(&[]);
    let worker = queue.worker();
    let delivered = queue.take(worker, 1).unwrap();
    queue.set_settings(settings(&[("paused", "true")]));
    assert!(queue.answer(&delivered, retry()));
    assert_eq!(queue.taken(worker, 9), None);
    queue.set_settings(settings(&[]));
    assert_eq!(queue.taken(worker, 9), Some((0..1, 2)));
}

#[test]
fn the_error_of_an_encrypted_message_gets_into_its_letter_and_not_into_the_state() {
    let mut queue = queue(&[]);
    queue.set_confidential_streams([stream_partition(0).stream].into());
    let worker = queue.worker();
    let delivered = queue.take(worker, 1).unwrap();
    queue.answer(&delivered, Verdict::Reject { error: "card 4711".to_owned(), reason: Reason::Rejected });
    assert!(!String::from_utf8_lossy(&queue.begin_write()[0].pages[0].encode()).contains("4711"));
    queue.end_write(&WriteOutcome::Stored([stream_partition(0)].into()));
    assert_eq!(queue.dead_lettering(None).next().unwrap().final_failure.error, "card 4711");
}

#[test]
fn a_retry_that_cannot_be_read_holds_up_no_other_message() {
    let mut queue = queue(&[]);
    let worker = queue.worker();
    let delivered = queue.take(worker, 1).unwrap();
    queue.answer(&delivered, retry());
    let offer = queue.offer(worker, &[]).unwrap();
    queue.postpone(&offer, Duration::from_secs(1), Some("damaged".to_owned()));
    assert_eq!(queue.taken(worker, 1), Some((1..2, 1)));
    queue.advance_time(1000);
    assert_eq!(queue.taken(worker, 1), Some((0..1, 2)));
}

#[test]
fn the_acks_of_a_share_consumer_count_together_or_not_at_all() {
    let mut queue = queue(&[]);
    let [one, other] = [(); 2].map(|()| queue.worker());
    [one, other].iter().for_each(|worker| drop(queue.take(*worker, 5)));
    let acks = |range| [(span(0..2), Verdict::Ack), (span(range), Verdict::Ack)];
    assert_eq!(queue.settle_held(one, stream_partition(0), &acks(2..6)), Err(NotHeld::Expired));
    assert_eq!(queue.totals().acked, 0);
    assert!(queue.settle_held(one, stream_partition(0), &acks(2..5)).is_ok());
    assert!(
        queue.settle_held(other, stream_partition(0), &acks(4..10)).is_ok(),
        "offsets before the oldest open one pass"
    );
    assert_eq!(queue.totals().acked, 10);
}

#[test]
fn a_message_wakes_only_the_first_worker_that_reads_its_partition() {
    let mut queue = queue(&[]);
    let elsewhere = queue.join(String::new(), Assignment::Partitions([stream_partition(1)].into()), WorkerKind::Stream);
    let [first, second] = [(); 2].map(|()| queue.worker());
    [elsewhere, first, second].iter().for_each(|worker| queue.wait(*worker));
    assert_eq!(queue.next_to_wake(), Some(first));
    queue.take(first, 100);
    assert_eq!(queue.next_to_wake(), None);
}

#[test]
fn partitions_take_turns() {
    let mut queue = queue(&[]);
    queue.load(State { head: head(1, 1), pages: Vec::new() }, Offset::MAX);
    queue.set_readable_end(stream_partition(1), Offset::new(100));
    let worker = queue.worker();
    let order = [(); 3].map(|()| {
        let stream_partition = queue.offer(worker, &[]).unwrap().stream_partition;
        queue.take(worker, 1).map(|_| stream_partition)
    });
    assert_eq!(order, [0, 1, 0].map(|partition| Some(stream_partition(partition))));
}

#[test]
fn a_seek_needs_a_queue_without_workers() {
    let mut queue = queue(&[]);
    let worker = queue.worker();
    let delivered = queue.take(worker, 50).unwrap();
    assert_eq!(queue.seek(stream_partition(0), Offset::new(20), DelayedMessages::Skip), Err(QueueError::HasWorkers));
    queue.leave(worker, LeaveReason::KeepsLocks);
    queue.seek(stream_partition(0), Offset::new(20), DelayedMessages::Skip).unwrap();
    let worker = queue.worker();
    assert_eq!(queue.taken(worker, 9), Some((20..29, 1)));
    assert!(!queue.answer(&delivered, Verdict::Ack));
}

#[test]
fn a_new_leader_forgets_what_its_log_has_lost_and_does_not_wait_for_its_slow_clock() {
    let mut before = queue(&[("retry", "10s")]);
    before.advance_time(3_600_000);
    let worker = before.worker();
    let delivered = before.take(worker, 50).unwrap();
    before.answer(&delivered, retry());

    let mut queue = Dispatcher::new(settings(&[]), 0);
    queue.load(before.begin_write().remove(0), Offset::new(30));
    queue.set_readable_end(stream_partition(0), Offset::new(100));
    queue.advance_time(12_000);
    let worker = queue.worker();
    assert_eq!((queue.taken(worker, 99), queue.taken(worker, 99)), (Some((0..30, 2)), Some((30..100, 1))));
}
