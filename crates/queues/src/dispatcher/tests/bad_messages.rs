//! A bad message costs no other message its life, and the search for it stops no other jobs.

use proptest::prelude::*;

use super::*;

const MESSAGES: u64 = 300;

/// What a worker does with a batch that has a bad message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reaction {
    Crash,
    Close,
    Freeze,
    RetryAll,
    RetryOneByOne,
}

impl Dispatcher {
    fn worker_of(&mut self, kind: WorkerKind) -> WorkerId {
        self.join(String::new(), Assignment::StreamsAt(1), kind)
    }

    /// Takes up to `limit` messages, as deliveries with one range each.
    fn take_batch(&mut self, worker: WorkerId, mut limit: u64) -> Vec<DeliveredOffsets> {
        let mut batch = Vec::new();
        while limit > 0
            && let Some(delivered) = self.take(worker, limit)
        {
            for offsets in &delivered.offsets {
                limit -= offsets.end.since(offsets.start);
                batch.push(DeliveredOffsets { offsets: vec![offsets.clone()], ..delivered });
            }
        }
        batch
    }

    fn react(&mut self, worker: WorkerId, batch: &[DeliveredOffsets], reaction: Reaction) {
        match reaction {
            Reaction::Crash => self.leave(worker, LeaveReason::Disconnected),
            Reaction::Close => self.leave(worker, LeaveReason::Abandoned),
            Reaction::Freeze => self.advance_time(self.now + 30_000),
            Reaction::RetryAll => batch.iter().for_each(|delivered| assert!(self.answer(delivered, retry()))),
            Reaction::RetryOneByOne => {
                for delivered in batch {
                    for offset in numbers(&delivered.offsets[0]) {
                        self.answer(
                            &DeliveredOffsets { offsets: vec![span(offset..offset + 1)], ..*delivered },
                            retry(),
                        );
                    }
                }
            }
        }
    }
}

fn numbers(offsets: &Range<Offset>) -> Range<u64> {
    offsets.start.get()..offsets.end.get()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn only_the_bad_messages_die_however_the_attempts_end(
        bad in prop::collection::btree_set(0..MESSAGES, 1..6),
        kind in prop::sample::select(&[WorkerKind::Stream, WorkerKind::Batch, WorkerKind::ShareSession]),
        reaction in prop::sample::select(&[
            Reaction::Crash, Reaction::Close, Reaction::Freeze, Reaction::RetryAll, Reaction::RetryOneByOne,
        ]),
        tries in 1..7_u16,
        limit in 1..MESSAGES,
    ) {
        // With one attempt, a worker that asks for a retry gets what it has asked for.
        prop_assume!(tries > 1 || !matches!(reaction, Reaction::RetryAll | Reaction::RetryOneByOne));
        let mut queue = queue(&[("tries", &tries.to_string())]);
        queue.set_readable_end(stream_partition(0), Offset::new(MESSAGES));
        for _ in 0..MESSAGES * 10 {
            let worker = queue.worker_of(kind);
            let batch = queue.take_batch(worker, limit);
            if batch.is_empty() {
                break;
            }
            if batch.iter().any(|delivered| bad.range(numbers(&delivered.offsets[0])).next().is_some()) {
                queue.react(worker, &batch, reaction);
            } else {
                batch.iter().for_each(|delivered| assert!(queue.answer(delivered, Verdict::Ack)));
            }
            queue.leave(worker, LeaveReason::Closed);
        }
        queue.commit();
        prop_assert_eq!(queue.totals().acked, MESSAGES - bad.len() as u64);
        prop_assert_eq!(BTreeSet::from_iter(queue.dead_lettering(None).flat_map(|it| numbers(&it.offsets))), bad);
    }
}

fn after_a_crash_with(count: u64) -> Dispatcher {
    let mut queue = queue(&[("tries", "2")]);
    queue.set_readable_end(stream_partition(0), Offset::new(count + 100));
    let killed = queue.worker();
    queue.take(killed, count);
    queue.leave(killed, LeaveReason::Disconnected);
    queue
}

#[test]
fn a_worker_runs_new_jobs_beside_a_suspect() {
    let mut queue = after_a_crash_with(8);
    let worker = queue.worker();
    assert_eq!([queue.taken(worker, 8), queue.taken(worker, 7)], [Some((0..1, 2)), Some((8..15, 1))]);
}

#[test]
fn slow_suspects_take_turns_with_new_batches() {
    let mut queue = after_a_crash_with(8);
    let worker = queue.worker_of(WorkerKind::ShareSession);
    let batches = [(); 3].map(|()| {
        let first = queue.take(worker, 8).unwrap();
        queue.advance_time(queue.now + 4000);
        queue.answer(&first, Verdict::Ack);
        numbers(&first.offsets[0])
    });
    assert_eq!(batches, [0..1, 8..16, 1..2]);
}

#[test]
fn after_an_outage_suspects_soon_come_in_large_batches() {
    let mut queue = after_a_crash_with(50_000);
    let worker = queue.worker_of(WorkerKind::Batch);
    for _ in 0..200 {
        queue.take(worker, 1000).inspect(|delivered| assert!(queue.answer(delivered, Verdict::Ack)));
    }
    assert!(queue.totals().acked >= 50_000);
}

#[test]
fn independent_jobs_are_retried_together() {
    let mut queue = queue(&[("tries", "2")]);
    let worker = queue.worker_of(WorkerKind::IndependentJobs);
    let delivered = queue.take(worker, 8).unwrap();
    queue.answer(&delivered, retry());
    assert_eq!(queue.taken(worker, 9), Some((0..8, 2)));
}
