//! The order in which the jobs of a pool run. Each stream has a lane, and the lanes take turns.
//!
//! With one queue, a burst to 200 partitions would put 200 long turns before each ack of another stream.

use std::collections::VecDeque;
use std::collections::btree_map::{BTreeMap, Entry};
use std::time::{Duration, Instant};

use liftbridge_types::StreamId;

/// For how long the jobs of one lane begin, while other lanes wait. Most requests take less, so their partitions share
/// a round of the journal.
const SLICE: Duration = Duration::from_millis(2);
/// A slice has at least this many jobs, because the system may interrupt a thread for longer than it lasts.
const SLICE_JOBS_MIN: usize = 4;

/// The jobs of one lane run in the order in which they came.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    /// The job belongs to no stream.
    Common,
    Stream(StreamId),
}

#[derive(Debug)]
pub(super) struct FairQueue<T> {
    /// None of them is empty.
    lanes: BTreeMap<Lane, VecDeque<T>>,
    /// The first one has its slice.
    order: VecDeque<Lane>,
    slice: Option<Slice>,
    len: usize,
}

#[derive(Debug)]
struct Slice {
    began: Instant,
    job_count: usize,
}

impl<T> Default for FairQueue<T> {
    fn default() -> Self {
        Self { lanes: BTreeMap::new(), order: VecDeque::new(), slice: None, len: 0 }
    }
}

impl<T> FairQueue<T> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn push(&mut self, lane: Lane, job: T) {
        let jobs = self.lanes.entry(lane).or_default();
        if jobs.is_empty() {
            self.order.push_back(lane);
        }
        jobs.push_back(job);
        self.len += 1;
    }

    pub(super) fn pop(&mut self, now: Instant) -> Option<T> {
        let is_over = |slice: &mut Slice| slice.job_count >= SLICE_JOBS_MIN && now - slice.began >= SLICE;
        if self.order.len() > 1 && self.slice.take_if(is_over).is_some() {
            self.order.rotate_left(1);
        }
        let Entry::Occupied(mut jobs) = self.lanes.entry(*self.order.front()?) else { return None };
        let job = jobs.get_mut().pop_front()?;
        self.len -= 1;
        self.slice.get_or_insert(Slice { began: now, job_count: 0 }).job_count += 1;
        if jobs.get().is_empty() {
            jobs.remove();
            self.order.pop_front();
            self.slice = None;
        }
        Some(job)
    }

    pub(super) fn take_all(&mut self) -> Vec<T> {
        std::mem::take(self).lanes.into_values().flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The order of ten jobs of one stream, and two of another that came later, if each takes this long.
    fn order_with(job_time: Duration) -> String {
        let mut queue = FairQueue::default();
        "0123456789".chars().for_each(|job| queue.push(Lane::Stream(StreamId::new(2)), job));
        "ab".chars().for_each(|job| queue.push(Lane::Stream(StreamId::new(1)), job));
        let began = Instant::now();
        let order = (0..).map_while(|count| queue.pop(began + job_time * count)).collect();
        assert!(queue.is_empty());
        order
    }

    #[test]
    fn a_stream_with_much_work_lets_the_others_pass_after_each_slice() {
        assert_eq!(order_with(SLICE / 100), "0123456789ab");
        assert_eq!(order_with(SLICE / 5), "01234ab56789");
        assert_eq!(order_with(SLICE), "0123ab456789");
    }
}
