use bytes::Bytes;
use futures_util::FutureExt;
use liftbridge_commitlog::BatchBuilder;
use liftbridge_proto::v1::{self, QueueOutcome};

use super::*;

/// A worker that is connected to the servers `a` and `b`.
fn member(at_once: usize) -> Queue {
    let shared = Arc::new(Shared::new("q".to_owned(), "m".to_owned(), at_once));
    for server in ["a", "b"] {
        shared.desk.lock().links.entry(server.into()).or_default().is_connected = true;
    }
    shared.desk.lock().plan_asks();
    Queue { shared, task: tokio::spawn(async {}), present: None }
}

fn batch(count: usize) -> Bytes {
    let mut builder = BatchBuilder::new();
    (0..count).for_each(|_| builder.push(None, b"v", &[]).unwrap());
    builder.encode().unwrap()
}

impl Queue {
    fn deliver(&self, server: &str, serial: u64, count: usize, has_more: bool) {
        let handouts = vec![v1::WorkHandout { serial, tries: 1, batch: batch(count), ..Default::default() }];
        let delivery = v1::WorkDelivery { handouts, has_more, lock_ms: 1000 };
        self.shared.desk.lock().on_delivery(&self.shared, &server.into(), delivery).unwrap();
    }

    /// The limit of the next ask to a server, and its outcomes.
    fn sent(&self, server: &str) -> (Option<u32>, Vec<(QueueOutcome, std::ops::Range<u64>)>) {
        let request = self.shared.desk.lock().next_request(server).unwrap_or_default();
        let outcome = |it: &v1::RangeOutcome| (it.outcome(), it.offsets.unwrap().start..it.offsets.unwrap().end);
        (request.ask.map(|ask| ask.limit), request.outcomes.iter().map(outcome).collect())
    }

    fn job(&mut self) -> Job {
        self.next().now_or_never().unwrap().unwrap()
    }
}

#[tokio::test]
async fn a_member_holds_no_more_than_at_once_from_all_servers_together() {
    let mut queue = member(4);
    assert_eq!((queue.sent("a").0, queue.sent("b").0), (Some(1), Some(1)));
    queue.deliver("a", 1, 1, true);
    assert_eq!(queue.sent("a").0, Some(3));
    queue.deliver("b", 2, 1, false);
    assert_eq!(queue.sent("b"), (None, vec![(QueueOutcome::Release, 0..1)]));

    queue.job().ack();
    assert_eq!(queue.sent("b").0, Some(1), "it has the message that was released");
}

#[tokio::test]
async fn neighbours_share_an_outcome_and_each_job_gets_its_own_result() {
    let mut queue = member(8);
    queue.deliver("a", 1, 5, false);
    let [first, second] = [(); 2].map(|()| queue.job().ack());
    drop(queue.job());
    queue.begin_closing();
    let outcomes = [(QueueOutcome::Ack, 0..2), (QueueOutcome::Retry, 2..3), (QueueOutcome::Release, 3..5)];
    assert_eq!(queue.sent("a").1, outcomes);

    let results = vec![v1::RangeResult { over: vec![v1::OffsetSpan { start: 1, end: 2 }], is_in_doubt: false }];
    queue.shared.desk.lock().links.get_mut("a").unwrap().on_answer(v1::WorkAnswer { results });
    assert_eq!((first.await, second.await), (Ok(()), Err(QueueError::TicketOver)));
}

#[tokio::test]
async fn after_a_broken_call_no_further_job_of_it_begins_and_a_sent_ack_is_in_doubt() {
    let mut queue = member(8);
    queue.deliver("a", 1, 5, false);
    let ack = queue.job().ack();
    queue.sent("a");
    queue.shared.desk.lock().on_end("a");
    assert_eq!(ack.await, Err(QueueError::InDoubt));
    assert!(queue.next().now_or_never().is_none());
}
