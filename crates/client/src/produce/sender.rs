//! The one sender of batches. It keeps a window of them under way on an `Append` call, gives each answer to its batch,
//! and notices a leader that does not answer. A [`BatchSource`] makes the batches, and decides about those that a
//! broken call leaves over.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use liftbridge_types::Stamp;
use tokio::time::{Instant, sleep_until};

use crate::cluster::Router;
use crate::produce::append_call::{AppendCall, Appended, Unanswered};

/// A call without batches ends after this time, because it takes memory in the client and in the server.
pub(super) const IDLE_TIME_MAX: Duration = Duration::from_secs(5);

/// The batches of one partition, in their order.
pub(crate) trait BatchSource: Send {
    /// What is kept of a batch until it is answered.
    type Kept: Send;

    /// Waits for the next batch, while so many have no answer. `None` = the call gets no more. Must be cancel safe.
    fn next(&mut self, under_way_count: usize) -> impl Future<Output = Option<BatchTry<Self::Kept>>> + Send;

    /// When the oldest batch is late. At `heard_at` the leader last answered, or got a batch while it owed no answer.
    fn deadline(&self, oldest: &Self::Kept, heard_at: Instant) -> Instant;

    /// The oldest batch is stored.
    fn acknowledge(&mut self, batch: Self::Kept, appended: Appended);
}

/// One try of a batch.
pub(crate) struct BatchTry<K> {
    pub(crate) bytes: Bytes,
    /// The stamp in its header, with the message that it has to follow.
    pub(crate) stamp: Option<Stamp>,
    pub(crate) kept: K,
}

/// A call that has ended before its source.
pub(crate) struct Broken<K> {
    pub(crate) why: Unanswered,
    /// The batches without an answer, oldest first.
    pub(crate) batches: VecDeque<K>,
}

/// How batches are sent on one call.
pub(crate) struct Sender<'a> {
    pub(crate) router: &'a Router,
    /// The next batch waits while so many batches or bytes have no answer.
    pub(crate) batches_max: usize,
    pub(crate) bytes_max: usize,
    /// Whether to break the call off before its deadline if the leader answers no other call either.
    pub(crate) leaves_silent_leader: bool,
}

impl Sender<'_> {
    /// Sends until all batches are stored, and the source has ended or has been idle for a while.
    pub(crate) async fn carry<S: BatchSource>(
        self,
        mut call: AppendCall,
        mut source: S,
    ) -> Result<(), Broken<S::Kept>> {
        let mut under_way: VecDeque<(S::Kept, usize)> = VecDeque::new();
        let (mut under_way_bytes, mut has_ended, mut heard_at) = (0, false, Instant::now());
        let (leader, sent_count, answer_count) = (call.address.clone(), AtomicU64::new(0), AtomicU64::new(0));
        let silent = self.router.until_silent(&leader, || {
            let count = answer_count.load(Ordering::Relaxed);
            (count < sent_count.load(Ordering::Relaxed)).then_some(count)
        });
        tokio::pin!(silent);
        let trouble = loop {
            let has_room = under_way.len() < self.batches_max && under_way_bytes < self.bytes_max;
            let deadline = match under_way.front() {
                Some((oldest, _)) => source.deadline(oldest, heard_at),
                None if has_ended => break None,
                None => heard_at + IDLE_TIME_MAX,
            };
            tokio::select! {
                biased;
                answer = call.answer() => match answer {
                    Ok(appended) => {
                        heard_at = Instant::now();
                        answer_count.fetch_add(1, Ordering::Relaxed);
                        if let Some((batch, bytes)) = under_way.pop_front() {
                            under_way_bytes -= bytes;
                            source.acknowledge(batch, appended);
                        }
                    }
                    Err(why) => break Some(why),
                },
                next = source.next(under_way.len()), if has_room && !has_ended => match next {
                    Some(BatchTry { bytes, stamp, kept }) => {
                        if under_way.is_empty() {
                            heard_at = Instant::now();
                        }
                        sent_count.fetch_add(1, Ordering::Relaxed);
                        under_way_bytes += bytes.len();
                        under_way.push_back((kept, bytes.len()));
                        call.send(bytes, stamp);
                    }
                    None => has_ended = true,
                },
                () = sleep_until(deadline) => {
                    break (!under_way.is_empty()).then_some(Unanswered::Late(self.router.limits().ack_timeout));
                }
                cause = &mut silent, if self.leaves_silent_leader => break Some(Unanswered::MayBeStored(cause)),
            }
        };
        if let Some(why) = trouble {
            return Err(Broken { why, batches: under_way.into_iter().map(|(batch, _)| batch).collect() });
        }
        call.finish();
        Ok(())
    }
}
