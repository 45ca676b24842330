//! Threads that run turns: those of partitions, syncs beside them, and the passes of compaction and scrubbing.
//! This module bounds the number of threads and keeps the order of the turns.
//!
//! Waking a thread costs more than most turns do. So a pool may keep few threads at work, which take one job after the
//! other. While jobs wait for these, one more thread watches the queue. It joins them if a job has waited for too long,
//! and the next one watches. More threads than processors would only take time from the listeners. So beyond that
//! number, a thread joins only in place of one that has stalled, such as on the disk.

use std::cell::Cell;
use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{Builder, JoinHandle};
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::turn::fair_queue::{FairQueue, Lane};

/// How long a job waits for the threads that are at work, before another one joins them.
const TIMEOUT: Duration = Duration::from_millis(1);
/// A job that runs for longer probably waits for the disk, and so needs no processor.
const STALL_TIME: Duration = Duration::from_millis(4);

thread_local! {
    /// The address of the pool that this thread belongs to, or 0.
    static OWN_POOL: Cell<usize> = const { Cell::new(0) };
}

/// Work that takes turns on a worker. At most one turn of it may be queued or under way at a time.
pub(crate) trait Job: Send + Sync + 'static {
    /// The buffers that a thread lends to the jobs it runs, so that an idle job holds none.
    type Scratch: Default;

    /// Does a bounded piece of work.
    fn run(self: Arc<Self>, scratch: &mut Self::Scratch) -> AfterTurn;

    /// Where it waits for its turn.
    fn lane(&self) -> Lane {
        Lane::Common
    }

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
pub(crate) struct Workers<J: Job + ?Sized> {
    shared: Arc<Shared<J>>,
}

struct Shared<J: ?Sized> {
    queue: Mutex<Queue<J>>,
    threads_max: usize,
    /// Up to this many threads are at work without a job having to wait.
    eager_max: usize,
    /// Up to this many are at work while jobs wait, not counting those that have stalled.
    busy_max: usize,
    /// The name of the threads, which a number follows.
    name: &'static str,
}

struct Queue<J: ?Sized> {
    jobs: FairQueue<Arc<J>>,
    /// How many jobs have left the queue.
    taken: u64,
    threads: Vec<JoinHandle<()>>,
    /// What wakes each idle thread. The last one is woken first, because its memory is still in the caches.
    idle: Vec<Arc<Condvar>>,
    /// When each job that is under way has begun.
    working: Vec<Instant>,
    /// How many of them wait in [`Workers::blocking`].
    blocked: usize,
    /// Whether a thread was woken or started, and has not looked at the queue yet.
    is_waking: bool,
    is_watched: bool,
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

impl<J: Job + ?Sized> fmt::Debug for Workers<J> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Workers").field("threads_max", &self.shared.threads_max).finish_non_exhaustive()
    }
}

impl<J: Job + ?Sized> Workers<J> {
    /// Creates a pool of at most `threads_max` threads that append, on a machine with this many processors. None
    /// of them runs yet.
    pub(crate) fn new(threads_max: usize, processor_count: usize) -> Self {
        Self::of("log-worker", threads_max.max(1), processor_count.max(2))
    }

    /// Creates a pool for jobs that all take long, so each gets a thread at once.
    pub(crate) fn named(name: &'static str, threads_max: usize) -> Self {
        Self::of(name, threads_max.max(1), usize::MAX)
    }

    /// Creates a pool without threads: queued jobs wait for [`Workers::run_queued`].
    pub(crate) fn without_threads() -> Self {
        Self::of("caller", 0, 0)
    }

    fn of(name: &'static str, threads_max: usize, busy_max: usize) -> Self {
        let eager_max = busy_max / 2;
        let queue = Queue {
            jobs: FairQueue::default(),
            taken: 0,
            threads: Vec::new(),
            idle: Vec::new(),
            working: Vec::new(),
            blocked: 0,
            is_waking: false,
            is_watched: false,
            phase: Phase::Open,
        };
        Self { shared: Arc::new(Shared { queue: Mutex::new(queue), threads_max, eager_max, busy_max, name }) }
    }

    /// Whether jobs run on threads of their own, beside the caller.
    pub(crate) fn has_threads(&self) -> bool {
        self.shared.threads_max > 0
    }

    /// Whether a queued job would get its turn. Not if the system refuses to start the first thread.
    pub(crate) fn can_run(&self) -> bool {
        let mut queue = self.shared.queue.lock();
        if queue.threads.is_empty() {
            self.shared.start_thread(&mut queue);
        }
        !queue.threads.is_empty() || !self.has_threads()
    }

    /// Whether a queued job would be abandoned.
    pub(crate) fn is_stopped(&self) -> bool {
        self.shared.queue.lock().phase == Phase::Stopped
    }

    /// Whether no job waits or runs.
    pub(crate) fn is_idle(&self) -> bool {
        let queue = self.shared.queue.lock();
        queue.jobs.is_empty() && queue.working.is_empty()
    }

    /// Runs a part of a turn that is known to wait. Other jobs get another thread at once.
    pub(crate) fn blocking<T>(&self, wait: impl FnOnce() -> T) -> T {
        let _blocked = Blocked::begin(&self.shared);
        wait()
    }

    /// Runs all queued turns on the calling thread, in their order, and also the turns that these lead to. A panic
    /// reaches the caller. Returns the job of each turn.
    pub(crate) fn run_queued(&self) -> Vec<Arc<J>> {
        let (mut scratch, mut worked) = (J::Scratch::default(), Vec::new());
        let next = || self.shared.queue.lock().jobs.pop(Instant::now());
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
        self.queue_all([job]);
    }

    /// The same for several jobs. No thread begins with one before all are queued.
    pub(crate) fn queue_all(&self, jobs: impl IntoIterator<Item = Arc<J>>) {
        let mut queue = self.shared.queue.lock();
        if queue.phase != Phase::Open {
            drop(queue);
            return jobs.into_iter().for_each(|job| abandon(job, Abandoned::Stopped));
        }
        jobs.into_iter().for_each(|job| self.shared.push(&mut queue, job));
        self.shared.call_thread(&mut queue);
    }

    /// Queues a turn. A job of this pool wakes no thread for it, because its own looks for work next.
    pub(crate) fn queue_from_job(&self, job: Arc<J>) {
        if OWN_POOL.get() == Arc::as_ptr(&self.shared).addr() { requeue(&self.shared, job) } else { self.queue(job) }
    }

    /// Abandons the queued jobs and all later ones, without waiting for the turns under way.
    pub(crate) fn abandon_all(&self) {
        let mut queue = self.shared.queue.lock();
        queue.phase = Phase::Stopped;
        let unstarted = queue.jobs.take_all();
        drop(queue);
        unstarted.into_iter().for_each(|job| abandon(job, Abandoned::Stopped));
    }

    /// Ends the threads and waits for them. With `finish` they first run everything that is queued. Without it,
    /// each ends after its present turn.
    pub(crate) fn stop(&self, finish: bool) {
        let mut queue = self.shared.queue.lock();
        queue.phase = if finish && !queue.threads.is_empty() { Phase::Finishing } else { Phase::Stopped };
        let unstarted = if queue.phase == Phase::Stopped { queue.jobs.take_all() } else { Vec::new() };
        let threads = std::mem::take(&mut queue.threads);
        queue.idle.drain(..).for_each(|idle| _ = idle.notify_one());
        drop(queue);
        unstarted.into_iter().for_each(|job| abandon(job, Abandoned::Stopped));
        let this_thread = std::thread::current().id();
        for thread in threads.into_iter().filter(|thread| thread.thread().id() != this_thread) {
            // A worker catches the panics of its jobs. If it died all the same, there is nothing left to wait for.
            drop(thread.join());
        }
    }
}

impl<J: Job + ?Sized> Shared<J> {
    fn push(&self, queue: &mut Queue<J>, job: Arc<J>) {
        // Without threads, the order must not depend on how long the jobs take.
        let lane = if self.threads_max == 0 { Lane::Common } else { job.lane() };
        queue.jobs.push(lane, job);
    }

    /// Wakes or starts a thread if the waiting jobs need one to take or watch them. That thread calls the next.
    fn call_thread(self: &Arc<Self>, queue: &mut Queue<J>) {
        if queue.jobs.is_empty() || queue.is_waking || (queue.is_watched && !self.has_room(queue)) {
            return;
        }
        match queue.idle.pop() {
            Some(idle) => queue.is_waking = idle.notify_one(),
            None => self.start_thread(queue),
        }
    }

    fn has_room(&self, queue: &Queue<J>) -> bool {
        queue.working.len().saturating_sub(queue.blocked) < self.eager_max
    }

    fn has_free_processor(&self, queue: &Queue<J>, now: Instant) -> bool {
        let stalled = queue.working.iter().filter(|began| now - **began >= STALL_TIME).count();
        queue.working.len().saturating_sub(stalled.max(queue.blocked)) < self.busy_max
    }

    fn start_thread(self: &Arc<Self>, queue: &mut Queue<J>) {
        if queue.phase != Phase::Open || queue.threads.len() >= self.threads_max {
            return;
        }
        let (shared, name) = (Arc::clone(self), format!("{}-{}", self.name, queue.threads.len()));
        match Builder::new().name(name).spawn(move || work(&shared)) {
            Ok(thread) => {
                queue.threads.push(thread);
                queue.is_waking = true;
            }
            Err(error) if queue.threads.is_empty() => {
                tracing::error!(%error, threads = self.name, "could not start a thread: queued work keeps waiting");
            }
            Err(error) => tracing::warn!(%error, threads = self.name, "could not start another thread"),
        }
    }

    /// The next job, waiting for one; `None` when the thread is to end. `began` is when the thread began its last job.
    fn next_job(self: &Arc<Self>, bell: &Arc<Condvar>, began: &mut Option<Instant>) -> Option<Arc<J>> {
        let mut queue = self.queue.lock();
        let own = queue.working.iter().position(|at| Some(*at) == *began);
        let mut is_at_work = own.is_some();
        match own {
            Some(position) => _ = queue.working.swap_remove(position),
            None => queue.is_waking = false,
        }
        loop {
            let now = Instant::now();
            let may_go_on = is_at_work && self.has_free_processor(&queue, now);
            if (may_go_on || self.has_room(&queue) || queue.phase != Phase::Open)
                && let Some(job) = queue.jobs.pop(now)
            {
                queue.taken += 1;
                queue.working.push(now);
                *began = Some(now);
                self.call_thread(&mut queue);
                return Some(job);
            }
            if queue.phase != Phase::Open {
                return None;
            }
            if queue.jobs.is_empty() || queue.is_watched {
                queue.idle.push(Arc::clone(bell));
                bell.wait(&mut queue);
                // The first event of a burst wakes a thread. If no core is idle, yielding lets the rest of the burst
                // come in first, so that it is one turn.
                MutexGuard::unlocked(&mut queue, std::thread::yield_now);
                (queue.is_waking, is_at_work) = (false, false);
            } else {
                let due = queue.taken + queue.jobs.len() as u64;
                queue.is_watched = true;
                bell.wait_for(&mut queue, TIMEOUT);
                (queue.is_watched, is_at_work) = (false, queue.taken < due);
            }
        }
    }
}

/// Counts a thread as blocked until it is dropped, also by a panic.
struct Blocked<'a, J: ?Sized>(&'a Shared<J>);

impl<'a, J: Job + ?Sized> Blocked<'a, J> {
    fn begin(shared: &'a Arc<Shared<J>>) -> Self {
        let mut queue = shared.queue.lock();
        queue.blocked += 1;
        shared.call_thread(&mut queue);
        Self(shared)
    }
}

impl<J: ?Sized> Drop for Blocked<'_, J> {
    fn drop(&mut self) {
        self.0.queue.lock().blocked -= 1;
    }
}

impl<J: Job + ?Sized> Drop for Workers<J> {
    fn drop(&mut self) {
        self.stop(false);
    }
}

/// What each thread runs.
fn work<J: Job + ?Sized>(shared: &Arc<Shared<J>>) {
    OWN_POOL.set(Arc::as_ptr(shared).addr());
    let mut scratch = J::Scratch::default();
    let bell = Arc::new(Condvar::new());
    let mut began = None;
    while let Some(job) = shared.next_job(&bell, &mut began) {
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

/// Queues a job for another turn, behind the others. The calling thread looks for work next, so no other thread has
/// to be woken.
fn requeue<J: Job + ?Sized>(shared: &Shared<J>, job: Arc<J>) {
    let mut queue = shared.queue.lock();
    if queue.phase == Phase::Stopped {
        drop(queue);
        return abandon(job, Abandoned::Stopped);
    }
    shared.push(&mut queue, job);
}

/// Abandons a job. If that panics, neither the thread nor the jobs after it are harmed.
fn abandon<J: Job + ?Sized>(job: Arc<J>, cause: Abandoned) {
    if catch_unwind(AssertUnwindSafe(|| job.abandon(cause))).is_err() {
        tracing::error!(?cause, "a partition panicked while it was being abandoned");
    }
}

#[cfg(test)]
mod tests;
