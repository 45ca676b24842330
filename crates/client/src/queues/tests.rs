use std::ops::Range;

use bytes::Bytes;
use futures_util::FutureExt;
use liftbridge_commitlog::BatchBuilder;
use liftbridge_proto::v1::QueueOutcome::{Ack, Extend, Release, Retry};
use liftbridge_proto::v1::{self, QueueOutcome};
use tokio::time::Instant;

use super::outbox::CONFIRMATION_TIMEOUT;
use super::*;

const LOCK: Duration = Duration::from_secs(1);
const STORED: v1::RangeResult = v1::RangeResult { over: Vec::new(), is_in_doubt: false };
const IN_DOUBT: v1::RangeResult = v1::RangeResult { over: Vec::new(), is_in_doubt: true };

fn over(Range { start, end }: Range<u64>) -> v1::RangeResult {
    v1::RangeResult { over: vec![v1::OffsetSpan { start, end }], is_in_doubt: false }
}

/// A worker that is connected to the servers `a` and `b`. It extends locks for three hours.
fn member(at_once: usize) -> Queue {
    let shared = Arc::new(Shared::new(Options {
        queue: "q".to_owned(),
        member: "m".to_owned(),
        at_once,
        extension_time: Duration::from_hours(3),
        has_independent_jobs: false,
    }));
    for server in ["a", "b"] {
        shared.desk.lock().links.entry(server.into()).or_default();
        shared.desk.lock().on_connected(server);
    }
    Queue { shared, task: tokio::spawn(async {}), present: None }
}

fn batch(count: usize) -> Bytes {
    let mut builder = BatchBuilder::new();
    (0..count).for_each(|_| builder.push(None, b"v", &[]).unwrap());
    builder.encode().unwrap()
}

fn delivery(serial: u64, count: usize) -> v1::WorkDelivery {
    let handouts = vec![v1::WorkHandout { serial, tries: 1, batch: batch(count), ..Default::default() }];
    v1::WorkDelivery { handouts, has_more: false, lock_ms: 1000 }
}

fn suspect(serial: u64) -> v1::WorkDelivery {
    let mut delivery = delivery(serial, 1);
    delivery.handouts[0].is_suspect = true;
    delivery
}

fn with_more(delivery: v1::WorkDelivery) -> v1::WorkDelivery {
    v1::WorkDelivery { has_more: true, ..delivery }
}

fn result(settled: Settled) -> Result<(), QueueError> {
    settled.into_future().now_or_never().unwrap()
}

#[derive(Debug, Default, PartialEq)]
struct Sent {
    limit: Option<u32>,
    outcomes: Vec<(QueueOutcome, Range<u64>)>,
    closes: bool,
}

impl Queue {
    fn deliver(&self, server: &str, delivery: v1::WorkDelivery) {
        self.shared.desk.lock().on_delivery(&self.shared, &server.into(), delivery).unwrap();
    }

    /// The next request to a server.
    fn sent(&self, server: &str) -> Sent {
        let request = self.shared.desk.lock().next_request(&server.into()).unwrap_or_default();
        let outcome = |it: &v1::RangeOutcome| (it.outcome(), it.offsets.unwrap().start..it.offsets.unwrap().end);
        Sent {
            limit: request.ask.map(|ask| ask.limit),
            outcomes: request.outcomes.iter().map(outcome).collect(),
            closes: request.closes,
        }
    }

    fn answer(&self, server: &str, results: &[v1::RangeResult]) {
        self.shared.desk.lock().on_answer(server, v1::WorkAnswer { results: results.to_vec() });
    }

    fn end(&self, server: &str) {
        self.shared.desk.lock().on_end(server);
    }

    fn tick_after(&self, time: Duration) {
        self.shared.desk.lock().on_tick(Instant::now() + time);
    }

    fn job(&mut self) -> Job {
        self.next().now_or_never().unwrap().unwrap()
    }
}

#[tokio::test]
async fn a_member_holds_no_more_than_at_once_from_all_servers_together() {
    let mut queue = member(4);
    assert_eq!(queue.sent("a").limit, Some(1));
    assert_eq!(queue.sent("b").limit, Some(1));
    queue.deliver("a", with_more(delivery(1, 1)));
    assert_eq!(queue.sent("a").limit, Some(3));
    queue.deliver("b", delivery(2, 1));
    assert_eq!(queue.sent("b"), Sent { outcomes: vec![(Release, 0..1)], ..Sent::default() });

    queue.job().ack();
    assert_eq!(queue.sent("b").limit, Some(1), "it has the message that was released");
}

#[tokio::test]
async fn neighbours_share_an_outcome_and_each_job_gets_its_own_result() {
    let mut queue = member(8);
    queue.deliver("a", delivery(1, 5));
    let first = queue.job().ack();
    let second = queue.job().ack();
    drop(queue.job());
    queue.begin_closing();
    assert_eq!(queue.sent("a").outcomes, [(Ack, 0..2), (Retry, 2..3), (Release, 3..5)]);

    queue.answer("a", &[over(1..2), STORED, STORED]);
    assert_eq!(result(first), Ok(()));
    assert_eq!(result(second), Err(QueueError::TicketOver));
}

#[tokio::test]
async fn after_a_broken_call_its_jobs_go_on_by_another_server_and_no_further_one_begins() {
    let mut queue = member(8);
    queue.deliver("a", delivery(1, 5));
    let unanswered = queue.job().ack();
    let running = queue.job();
    queue.sent("a");
    queue.end("a");
    assert!(queue.next().now_or_never().is_none());

    let later = running.ack();
    assert_eq!(queue.sent("b").outcomes, [(Extend, 0..2)]);
    assert_eq!(queue.sent("b").outcomes, [(Ack, 0..1)]);
    assert_eq!(queue.sent("b").outcomes, [(Release, 2..5), (Ack, 1..2)]);
    queue.answer("b", &[over(0..1)]);
    queue.answer("b", &[over(0..1)]);
    queue.answer("b", &[STORED, STORED]);
    assert_eq!(result(unanswered), Err(QueueError::InDoubt), "its first copy may have counted");
    assert_eq!(result(later), Ok(()));
}

#[tokio::test]
async fn only_an_outcome_in_doubt_is_sent_again_after_a_pause_and_by_another_server() {
    let mut queue = member(8);
    queue.deliver("a", delivery(1, 2));
    let ack = queue.job().ack();
    let retry = queue.job().retry("no");
    assert!(queue.next().now_or_never().is_none());
    queue.sent("a");
    queue.answer("a", &[STORED, IN_DOUBT]);
    assert_eq!(result(ack), Ok(()));
    assert_eq!(queue.sent("b").outcomes, []);

    queue.tick_after(LOCK);
    assert_eq!(queue.sent("a").outcomes, []);
    assert_eq!(queue.sent("b").outcomes, [(Retry, 1..2)]);
    queue.answer("b", &[STORED]);
    assert_eq!(result(retry), Ok(()));
}

#[tokio::test]
async fn a_closing_worker_extends_on_a_new_call_and_stays_until_its_ack_is_confirmed() {
    let mut queue = member(1);
    queue.deliver("a", delivery(1, 1));
    let job = queue.job();
    queue.begin_closing();
    queue.end("a");
    queue.end("b");
    queue.shared.desk.lock().on_connected("a");
    assert_eq!(queue.sent("a").outcomes, [(Extend, 0..1)]);
    queue.answer("a", &[STORED]);

    job.ack();
    assert_eq!(queue.sent("a"), Sent { outcomes: vec![(Ack, 0..1)], ..Sent::default() });
    queue.answer("a", &[STORED]);
    assert!(queue.sent("a").closes);
}

#[tokio::test]
async fn an_outcome_is_given_up_when_servers_are_silent_or_away() {
    for away in [&[][..], &["a", "b"]] {
        let mut queue = member(1);
        queue.deliver("a", delivery(1, 1));
        let mut ack = queue.job().ack().into_future();
        queue.begin_closing();
        queue.sent("a");
        away.iter().for_each(|server| queue.end(server));
        queue.tick_after(LOCK);
        assert_eq!((&mut ack).now_or_never(), None);
        queue.tick_after(CONFIRMATION_TIMEOUT);
        assert_eq!(ack.now_or_never(), Some(Err(QueueError::InDoubt)));
        assert_eq!(queue.shared.desk.lock().stage, desk::Stage::Finished);
    }
}

#[tokio::test]
async fn locks_are_extended_for_the_chosen_time_also_while_outcomes_wait() {
    let mut queue = member(20);
    queue.deliver("a", delivery(1, 20));
    for _ in 0..10 {
        queue.job().ack();
        queue.sent("a");
    }
    queue.tick_after(Duration::from_hours(2));
    assert_eq!(queue.sent("a").outcomes, [(Extend, 0..20)]);
    queue.tick_after(Duration::from_hours(3));
    assert_eq!(queue.sent("a").outcomes, []);
}

#[tokio::test]
async fn a_job_learns_that_its_lock_is_lost_and_such_a_message_is_not_begun() {
    let mut queue = member(8);
    queue.deliver("a", delivery(1, 3));
    let kept = queue.job();
    let lost = queue.job();
    let mut waiting = pin!(lost.lock_lost());
    queue.tick_after(LOCK);
    queue.sent("a");
    queue.answer("a", &[IN_DOUBT]);
    assert!((&mut waiting).now_or_never().is_none());

    queue.tick_after(Duration::ZERO);
    assert_eq!(queue.sent("a").outcomes, [(Extend, 0..3)]);
    queue.answer("a", &[over(1..3)]);
    assert!(waiting.now_or_never().is_some());
    assert!(!kept.is_lock_lost());
    assert!(queue.next().now_or_never().is_none());
}

#[tokio::test]
async fn the_suspect_of_a_second_server_is_released_and_the_messages_behind_it_run() {
    let mut queue = member(8);
    queue.deliver("a", suspect(1));
    let first = queue.job();
    queue.deliver("b", with_more(suspect(2)));
    assert!(queue.next().now_or_never().is_none());
    assert_eq!(queue.sent("b"), Sent { limit: Some(7), ..Sent::default() });
    queue.deliver("b", delivery(3, 1));
    let _ordinary = queue.job();
    assert_eq!(queue.sent("b"), Sent { outcomes: vec![(Release, 0..1)], ..Sent::default() });

    queue.tick_after(LOCK);
    assert_eq!(queue.sent("b").limit, Some(1), "it may have new messages");
    queue.deliver("b", suspect(4));
    assert_eq!(queue.sent("b").limit, None);
    first.ack();
    assert_eq!(queue.sent("b").limit, Some(1));
    queue.deliver("b", suspect(5));
    assert!(queue.next().now_or_never().is_some());
}
