//! Threads that run turns: those of partitions, syncs beside them, and the passes of compaction and scrubbing.
//! This module bounds the number of threads and keeps the order of the turns.

use std::collections::VecDeque;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};

use parking_lot::{Condvar, Mutex, MutexGuard};

/// Work that takes turns on a worker. At most one turn of it may be queued or under way at a time.
pub(crate) trait Job: Send + Sync + 'static {
    /// The buffers that a thread lends to the jobs it runs, so that an idle job holds none.
    type Scratch: Default;

    /// Does a bounded piece of work.
    fn run(self: Arc<Self>, scratch: &mut Self::Scratch) -> AfterTurn;

    /// There will be no more turns: give the answers that the job owes.
    fn abandon(self: Arc<Self>, cause: Abandoned);
}

/// What a job wants after its turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AfterTurn {
    /// Nothing, until it is queued again.
    Rest,
    /// Another turn, after the jobs that wait already.
    Again,
}

/// Why a job does not get its turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Abandoned {
    /// The turn panicked: a bug, whose message the panic hook has printed.
    Panicked,
    /// The workers were stopped.
    Stopped,
}

/// A bounded pool of threads and the queue they serve. Threads are started when there is work for them.
pub(crate) struct Workers<J: Job> {
    shared: Arc<Shared<J>>,
    threads_max: usize,
    /// The name of its threads, which a number follows.
    name: &'static str,
}

struct Shared<J> {
    queue: Mutex<Queue<J>>,
    changed: Condvar,
}

struct Queue<J> {
    jobs: VecDeque<Arc<J>>,
    threads: Vec<JoinHandle<()>>,
    waiting_threads: usize,
    phase: Phase,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Jobs are accepted and run.
    Open,
    /// No new jobs are accepted. Those in the queue still run.
    Finishing,
    /// No more jobs run.
    Stopped,
}

impl<J: Job> fmt::Debug for Workers<J> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Workers").field("threads_max", &self.threads_max).finish_non_exhaustive()
    }
}

impl<J: Job> Workers<J> {
    /// Creates a pool of at most `threads_max` threads that append. None of them runs yet.
    pub(crate) fn new(threads_max: usize) -> Self {
        Self::named("log-worker", threads_max)
    }

    /// The same with another name for the threads.
    pub(crate) fn named(name: &'static str, threads_max: usize) -> Self {
        Self::of(name, threads_max.max(1))
    }

    /// Creates a pool without threads: queued jobs wait for [`Workers::run_queued`].
    pub(crate) fn without_threads() -> Self {
        Self::of("caller", 0)
    }

    fn of(name: &'static str, threads_max: usize) -> Self {
        let queue = Queue { jobs: VecDeque::new(), threads: Vec::new(), waiting_threads: 0, phase: Phase::Open };
        let shared = Arc::new(Shared { queue: Mutex::new(queue), changed: Condvar::new() });
        Self { shared, threads_max, name }
    }

    /// Whether jobs run on threads of their own, beside the caller.
    pub(crate) fn has_threads(&self) -> bool {
        self.threads_max > 0
    }

    /// Whether a queued job would get its turn. Not if the system refuses to start the first thread.
    pub(crate) fn can_run(&self) -> bool {
        let mut queue = self.shared.queue.lock();
        if queue.phase == Phase::Open && queue.threads.is_empty() && self.has_threads() {
            self.start_thread(&mut queue);
        }
        !queue.threads.is_empty() || !self.has_threads()
    }

    /// How many jobs wait for their turn.
    pub(crate) fn queued(&self) -> usize {
        self.shared.queue.lock().jobs.len()
    }

    /// Runs all queued turns on the calling thread, in their order, and also the turns that these lead to. A panic
    /// reaches the caller. Returns the job of each turn.
    pub(crate) fn run_queued(&self) -> Vec<Arc<J>> {
        let (mut scratch, mut worked) = (J::Scratch::default(), Vec::new());
        let next = || self.shared.queue.lock().jobs.pop_front();
        while let Some(job) = next() {
            if Arc::clone(&job).run(&mut scratch) == AfterTurn::Again {
                requeue(&self.shared, Arc::clone(&job));
            }
            worked.push(job);
        }
        worked
    }

    /// Queues a turn of `job`. After [`Workers::stop`] it abandons the job instead.
    pub(crate) fn queue(&self, job: Arc<J>) {
        let mut queue = self.shared.queue.lock();
        if queue.phase != Phase::Open {
            drop(queue);
            return abandon(job, Abandoned::Stopped);
        }
        queue.jobs.push_back(job);
        if queue.jobs.len() <= queue.waiting_threads {
            self.shared.changed.notify_one();
        } else if queue.threads.len() < self.threads_max {
            self.start_thread(&mut queue);
        }
    }

    /// Ends the threads and waits for them. With `finish` they first run everything that is queued. Without it,
    /// each ends after its present turn.
    pub(crate) fn stop(&self, finish: bool) {
        let mut queue = self.shared.queue.lock();
        let unstarted = if finish && !queue.threads.is_empty() {
            queue.phase = Phase::Finishing;
            VecDeque::new()
        } else {
            queue.phase = Phase::Stopped;
            std::mem::take(&mut queue.jobs)
        };
        let threads = std::mem::take(&mut queue.threads);
        drop(queue);
        self.shared.changed.notify_all();
        unstarted.into_iter().for_each(|job| abandon(job, Abandoned::Stopped));
        let this_thread = std::thread::current().id();
        for thread in threads.into_iter().filter(|thread| thread.thread().id() != this_thread) {
            // A worker catches the panics of its jobs. If it died all the same, there is nothing left to wait for.
            drop(thread.join());
        }
    }

    fn start_thread(&self, queue: &mut Queue<J>) {
        let shared = Arc::clone(&self.shared);
        let name = format!("{}-{}", self.name, queue.threads.len());
        match Builder::new().name(name).spawn(move || work(&shared)) {
            Ok(thread) => queue.threads.push(thread),
            Err(error) if queue.threads.is_empty() => {
                tracing::error!(%error, threads = self.name, "could not start a thread: queued work keeps waiting");
            }
            Err(error) => tracing::warn!(%error, threads = self.name, "could not start another thread"),
        }
    }
}

impl<J: Job> Drop for Workers<J> {
    fn drop(&mut self) {
        self.stop(false);
    }
}

/// What each thread runs.
fn work<J: Job>(shared: &Shared<J>) {
    let mut scratch = J::Scratch::default();
    while let Some(job) = next_job(shared) {
        let turn = catch_unwind(AssertUnwindSafe(|| Arc::clone(&job).run(&mut scratch)));
        match turn {
            Ok(AfterTurn::Rest) => {}
            Ok(AfterTurn::Again) => requeue(shared, job),
            Err(_) => {
                // After a panic the scratch may be damaged, too.
                scratch = J::Scratch::default();
                abandon(job, Abandoned::Panicked);
            }
        }
    }
}

/// The next job, waiting for one; `None` when the thread is to end.
fn next_job<J>(shared: &Shared<J>) -> Option<Arc<J>> {
    let mut queue = shared.queue.lock();
    loop {
        if let Some(job) = queue.jobs.pop_front() {
            return Some(job);
        }
        if queue.phase != Phase::Open {
            return None;
        }
        queue.waiting_threads += 1;
        shared.changed.wait(&mut queue);
        queue.waiting_threads -= 1;
        // The first event of a burst wakes a thread. If no core is idle, yielding lets the rest of the burst come
        // in first, so that it is one turn.
        MutexGuard::unlocked(&mut queue, std::thread::yield_now);
    }
}

/// Queues a job for another turn, behind the others. The calling thread looks for work next, so no other thread has
/// to be woken.
fn requeue<J: Job>(shared: &Shared<J>, job: Arc<J>) {
    let mut queue = shared.queue.lock();
    if queue.phase == Phase::Stopped {
        drop(queue);
        return abandon(job, Abandoned::Stopped);
    }
    queue.jobs.push_back(job);
}

/// Abandons a job. If that panics, neither the thread nor the jobs after it are harmed.
fn abandon<J: Job>(job: Arc<J>, cause: Abandoned) {
    if catch_unwind(AssertUnwindSafe(|| job.abandon(cause))).is_err() {
        tracing::error!(?cause, "a partition panicked while it was being abandoned");
    }
}

#[cfg(test)]
mod tests;
