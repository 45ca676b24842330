//! Each rule accepts a right history, and finds a fault that is planted in it. Times are in seconds.

use liftbridge_types::{PartitionId, StreamId};

use super::*;
use crate::cluster::parcel::Delay;

/// Two messages with the same key, and one with another. Each has its number as its offset.
const FIRST: u64 = 1;
const OTHER_KEY: u64 = 2;
const SAME_KEY: u64 = 6;

fn time(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn clock(seconds: u64) -> Timestamp {
    Timestamp::from_nanos(0).plus(time(seconds))
}

fn at(seconds: u64) -> Exchange {
    Exchange { sent_at: time(seconds), answered_at: time(seconds) }
}

fn position(number: u64) -> Position {
    let partition = PartitionKey { stream: StreamId::new(1), partition: PartitionId::default() };
    Position { partition, offset: Offset::new(number) }
}

fn message(number: u64, serial: u64) -> DeliveredMessage {
    let stream_partition = StreamPartition { stream: StreamId::new(1), partition: PartitionId::default() };
    DeliveredMessage::with_ticket(Ticket { queue: 1, stream_partition, offset: Offset::new(number), serial }, 1, number)
}

fn queue_with(numbers: &[u64]) -> QueuedMessages {
    let mut queue = QueuedMessages::default();
    for &number in numbers {
        queue.on_stored(position(number), number, clock(0));
    }
    queue
}

/// Delivers a message, and confirms its outcome.
fn settle(queue: &mut QueuedMessages, delivered: DeliveredMessage, outcome: Outcome, seconds: u64) -> Verdict {
    queue.on_delivered(delivered, at(seconds), 1)?;
    queue.check(delivered.number, Duration::ZERO)?;
    queue.on_sent(delivered, outcome);
    queue.on_confirmed(delivered, at(seconds));
    queue.check(delivered.number, Duration::ZERO)
}

fn ack(queue: &mut QueuedMessages, number: u64, seconds: u64) -> Verdict {
    settle(queue, message(number, seconds), Outcome::Ack, seconds)
}

#[track_caller]
fn assert_broken(verdict: Verdict, rule: &str) {
    let broken = verdict.unwrap_err();
    assert!(broken.contains(rule), "{broken}");
}

#[test]
fn only_a_last_attempt_beside_other_messages_may_be_repeated() {
    let four_attempts = |batch_size| {
        let mut queue = queue_with(&[FIRST]);
        for (serial, tries) in (1..).zip(1..=TRIES) {
            queue.on_delivered(DeliveredMessage { tries, ..message(FIRST, serial) }, at(serial), batch_size)?;
        }
        settle(&mut queue, DeliveredMessage { tries: TRIES, ..message(FIRST, 4) }, Outcome::Ack, 4)
    };
    four_attempts(2).unwrap();
    assert_broken(four_attempts(1), "too many tries");
}

#[test]
fn a_message_comes_again_after_the_retry_of_a_share_session_but_not_after_its_ack() {
    let in_session = |member| {
        let handle = Handle::Session(ShareSession { server: 1, member });
        DeliveredMessage { handle, ..message(FIRST, 0) }
    };
    let mut queue = queue_with(&[FIRST]);
    settle(&mut queue, in_session(1), Outcome::Retry { error: String::new(), delay: None }, 1).unwrap();
    settle(&mut queue, in_session(2), Outcome::Ack, 2).unwrap();
    assert_broken(ack(&mut queue, FIRST, 3), "a share session has finished it");
}

#[test]
fn a_seek_skips_the_earlier_messages_and_repeats_the_later_ones_once() {
    let mut queue = queue_with(&[FIRST, OTHER_KEY]);
    ack(&mut queue, OTHER_KEY, 1).unwrap();
    queue.on_seek_sent(position(OTHER_KEY), time(2));
    assert_eq!(queue.unfinished(clock(2)), []);
    queue.on_seek_confirmed(time(3));
    assert_eq!(queue.unfinished(clock(3)), [position(OTHER_KEY)]);
    ack(&mut queue, OTHER_KEY, 4).unwrap();
    assert_eq!(queue.unfinished(clock(4)), []);

    assert_broken(ack(&mut queue, FIRST, 5), "after a seek");
    assert_broken(ack(&mut queue, OTHER_KEY, 6), "comes again after its ack");
}

#[test]
fn a_letter_is_replayed_once_and_its_message_must_end_again() {
    let mut queue = queue_with(&[FIRST]);
    queue.on_letter(FIRST, time(1)).unwrap();
    queue.on_replay_sent(FIRST, time(2));
    assert_eq!(queue.unfinished(clock(2)), []);
    queue.on_replayed(FIRST, at(2)).unwrap();
    assert_eq!(queue.unfinished(clock(2)), [position(FIRST)]);
    ack(&mut queue, FIRST, 3).unwrap();
    assert_eq!(queue.unfinished(clock(3)), []);

    queue.on_replay_sent(FIRST, time(4));
    assert_broken(queue.on_replayed(FIRST, at(4)), "replayed twice");
    assert_broken(ack(&mut queue, FIRST, 5), "too many ends");
}

#[test]
fn a_delayed_message_may_come_by_the_fastest_clock_and_must_by_the_slowest() {
    for delay in [Delay::For(time(8)), Delay::Until { unix_seconds: 10 }] {
        let mut queue = QueuedMessages::default();
        queue.on_delayed(FIRST, delay, clock(1));
        queue.on_stored(position(FIRST), FIRST, clock(2));
        assert_eq!(queue.unfinished(clock(9)), []);
        assert_eq!(queue.unfinished(clock(11)), [position(FIRST)]);

        queue.on_clocks_moved(clock(9));
        assert_broken(ack(&mut queue, FIRST, 9), "before its time");
        queue.on_clocks_moved(clock(10));
        queue.on_clocks_moved(clock(3));
        ack(&mut queue, FIRST, 10).unwrap();
    }
}

#[test]
fn a_message_waits_for_the_end_of_the_one_before_it_with_its_key() {
    let mut queue = queue_with(&[FIRST, OTHER_KEY, SAME_KEY]);
    assert_eq!(queue.overtaken_by(message(OTHER_KEY, 1), at(1)), []);
    assert_eq!(queue.overtaken_by(message(SAME_KEY, 1), at(1)), [position(FIRST)]);
    ack(&mut queue, FIRST, 2).unwrap();
    assert_eq!(queue.overtaken_by(message(SAME_KEY, 3), at(3)), []);
    ack(&mut queue, SAME_KEY, 3).unwrap();
    queue.check_not_overtaken(message(OTHER_KEY, 4), at(4)).unwrap();
    assert_broken(queue.check_not_overtaken(message(FIRST, 4), at(4)), "the same key");

    queue.on_seek_sent(position(FIRST), time(5));
    queue.on_seek_confirmed(time(5));
    queue.check_not_overtaken(message(FIRST, 6), at(6)).unwrap();
    assert_eq!(queue.overtaken_by(message(SAME_KEY, 6), at(6)), [position(FIRST)]);
}

#[test]
fn a_delayed_message_does_not_hold_up_its_key() {
    let mut queue = queue_with(&[FIRST, SAME_KEY]);
    queue.on_delayed(FIRST, Delay::For(time(2)), clock(0));
    assert_eq!(queue.overtaken_by(message(SAME_KEY, 1), at(1)), []);
    ack(&mut queue, SAME_KEY, 1).unwrap();
    queue.check_not_overtaken(message(FIRST, 2), at(2)).unwrap();
}

#[test]
fn an_old_ticket_may_count_only_at_a_later_leader() {
    let ack_with_old_ticket = |led_since| {
        let mut queue = queue_with(&[FIRST]);
        queue.on_delivered(message(FIRST, 1), at(1), 1)?;
        queue.on_delivered(message(FIRST, 2), at(2), 1)?;
        queue.on_new_leader(position(FIRST).partition, time(led_since));
        queue.on_sent(message(FIRST, 1), Outcome::Ack);
        queue.on_confirmed(message(FIRST, 1), at(4));
        queue.check(FIRST, Duration::ZERO)
    };
    ack_with_old_ticket(3).unwrap();
    assert_broken(ack_with_old_ticket(0), "comes again after its ack");
}
