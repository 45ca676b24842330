//! The throttle with logs that are only numbers, in steps of a millisecond.

use super::*;

const MEGABYTE: u64 = 1_000_000;

struct Log {
    replica: NewReplica,
    batch_bytes: u64,
    bytes: u64,
    written_per_millisecond: u64,
    sent_bytes: u64,
    ask_at: Duration,
    has_caught_up: bool,
}

#[derive(Default)]
struct Sender {
    throttle: MoveThrottle,
    logs: Vec<Log>,
    slow_receivers: BTreeSet<BrokerId>,
    now: Duration,
}

fn server(id: &str) -> BrokerId {
    BrokerId::new(id).unwrap()
}

impl Sender {
    fn add(&mut self, to: &str, batch_bytes: u64) -> &mut Log {
        let partition = PartitionId::new(self.logs.len().try_into().unwrap()).unwrap();
        self.logs.push(Log {
            replica: NewReplica { stream: StreamId::new(1), partition, server: server(to) },
            batch_bytes,
            bytes: batch_bytes << 32,
            written_per_millisecond: 0,
            sent_bytes: 0,
            ask_at: Duration::ZERO,
            has_caught_up: false,
        });
        self.logs.last_mut().unwrap()
    }

    /// Three other servers send to `shared` too.
    fn limit(&mut self, bytes_per_second: u64) {
        let agreed = AgreedCopies {
            bytes_per_second: NonZero::new(bytes_per_second),
            replicas: self.logs.iter().map(|log| log.replica.clone()).collect(),
            sender_counts: [(server("b"), 1), (server("c"), 1), (server("shared"), 4)].into(),
            slow_receivers: self.slow_receivers.clone(),
        };
        self.throttle.agree(agreed, self.now);
    }

    /// Returns the bytes that were sent meanwhile.
    fn run(&mut self, seconds: u64) -> u64 {
        let before = self.throttle.sent_bytes();
        for _ in 0..seconds * 1000 {
            self.now += Duration::from_millis(1);
            for log in &mut self.logs {
                log.bytes += log.written_per_millisecond;
                while log.ask_at <= self.now && log.sent_bytes < log.bytes {
                    log.ask_at = log.push(&mut self.throttle, self.now).err().unwrap_or_default();
                }
                log.has_caught_up |= log.sent_bytes == log.bytes;
            }
        }
        self.throttle.sent_bytes() - before
    }
}

impl Log {
    fn push(&mut self, throttle: &mut MoveThrottle, now: Duration) -> Result<(), Duration> {
        let left = self.bytes - self.sent_bytes;
        let bytes = match throttle.allowance(&self.replica, self.bytes, now) {
            Allowance::WaitUntil(until) => return Err(until),
            Allowance::Unlimited => left,
            Allowance::Bytes(bytes) => left.min((bytes / self.batch_bytes).max(1) * self.batch_bytes),
        };
        let push = ReadPush { bytes, first_batch_bytes: self.batch_bytes, reaches_log_end: bytes == left };
        throttle.pay(&self.replica, push, now)?;
        self.sent_bytes += bytes;
        Ok(())
    }
}

#[track_caller]
fn assert_near(found: u64, expected: u64) {
    assert!(found.abs_diff(expected) <= expected / 10, "{found} is not within a tenth of {expected}");
}

#[test]
fn the_limit_is_reached_and_never_passed_with_batches_of_any_size() {
    for (limit, batch_bytes) in [(100, 500), (200_000, MEGABYTE), (MEGABYTE, 100), (500 * MEGABYTE, 16_000)] {
        for copy_count in [1, 8] {
            let mut sender = Sender::default();
            for to in ["b", "c"].into_iter().cycle().take(copy_count) {
                sender.add(to, batch_bytes);
            }
            sender.limit(limit);
            for second in 1..=60 {
                sender.run(1);
                assert!(sender.throttle.sent_bytes() <= second * limit);
            }
            assert_near(sender.throttle.sent_bytes(), 60 * limit);
        }
    }
}

#[test]
fn copies_get_equal_bytes_whatever_their_batches() {
    let mut sender = Sender::default();
    for batch_bytes in [100, 30_000, 300_000, 500_000] {
        sender.add("b", batch_bytes);
    }
    sender.limit(MEGABYTE);
    sender.run(100);
    sender.logs.iter().for_each(|log| assert_near(log.sent_bytes, 25 * MEGABYTE));
}

#[test]
fn a_receiver_with_other_senders_gets_a_share_and_another_gets_the_rest() {
    let mut sender = Sender::default();
    for to in ["shared", "shared", "b"] {
        sender.add(to, 1000);
    }
    sender.limit(MEGABYTE);
    assert_near(sender.run(20), 20 * MEGABYTE);
    assert_near(sender.logs[0].sent_bytes + sender.logs[1].sent_bytes, 5 * MEGABYTE);
}

#[test]
fn a_new_limit_also_applies_to_a_copy_that_waits() {
    let mut sender = Sender::default();
    sender.add("b", 100);
    sender.limit(1);
    assert_eq!(sender.run(2), 0);
    for limit in [100 * MEGABYTE, 10_000] {
        sender.limit(limit);
        assert_near(sender.run(1), limit);
    }
    sender.limit(0);
    sender.run(1);
    assert!(sender.logs[0].has_caught_up);
}

#[test]
fn a_copy_waits_while_the_disk_of_its_receiver_is_slow_even_without_a_limit() {
    let mut sender = Sender::default();
    sender.add("b", 100).bytes = 1000;
    sender.add("c", 100).bytes = 2000;
    sender.slow_receivers.insert(server("b"));
    sender.limit(0);
    assert_eq!(sender.run(1), 2000);
    sender.slow_receivers.clear();
    sender.limit(0);
    assert_eq!(sender.run(1), 1000);
}

#[test]
fn other_changes_of_the_metadata_cost_a_copy_nothing() {
    let mut sender = Sender::default();
    sender.add("b", 2500);
    for _ in 0..3 {
        sender.limit(1000);
        sender.run(1);
    }
    assert_eq!(sender.throttle.sent_bytes(), 2500);
}

#[test]
fn no_copy_waits_for_one_that_was_cancelled() {
    let mut sender = Sender::default();
    sender.add("b", MEGABYTE);
    sender.add("b", 100).bytes = 15_000;
    sender.limit(10_000);
    assert_eq!(sender.run(1), 0);
    sender.logs.remove(0);
    sender.limit(10_000);
    assert_eq!(sender.run(2), 15_000);
}

#[test]
fn a_growing_log_catches_up_beside_a_copy_that_uses_the_whole_limit() {
    let mut sender = Sender::default();
    sender.add("b", 1000);
    let growing = sender.add("b", 100);
    growing.bytes = MEGABYTE;
    growing.written_per_millisecond = 100;
    sender.limit(MEGABYTE);
    sender.run(4);
    assert!(sender.logs[1].has_caught_up);
}

#[test]
fn rates_are_unknown_at_first_and_then_cover_the_recent_past() {
    let mut sender = Sender::default();
    sender.add("b", 100).written_per_millisecond = 2000;
    sender.limit(10 * MEGABYTE);
    assert_eq!(sender.throttle.traffic(sender.now), MoveTraffic::default());
    sender.run(5);
    sender.limit(MEGABYTE);
    sender.run(11);
    let traffic = sender.throttle.traffic(sender.now);
    let rates = traffic.copies[&sender.logs[0].replica];
    assert!(traffic.is_throttled);
    assert_near(traffic.bytes_per_second.unwrap(), MEGABYTE);
    assert_near(rates.sent, MEGABYTE);
    assert_near(rates.written, 2 * MEGABYTE);
}

#[test]
fn a_copy_rests_only_while_it_gains_on_the_producers_and_has_not_reached_the_end() {
    let mut sender = Sender::default();
    sender.add("b", 1000);
    sender.add("b", 1000).written_per_millisecond = 400;
    sender.add("b", 1000).bytes = 1000;
    sender.limit(MEGABYTE);
    sender.run(10);
    let may_rest = sender.logs.iter().map(|log| sender.throttle.may_rest_since(&log.replica, sender.now).is_some());
    assert_eq!(Vec::from_iter(may_rest), [true, false, false]);
}
