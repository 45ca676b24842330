//! Makes the threads of background work wait for the timetable, in the order in which they came.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, ThreadId};
use std::time::Duration;

use liftbridge_commitlog::Volume;
use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::clock::Clock;
use crate::pacing::timetable::{Effort, REST_MAX, Timetable};

/// How often a waiting thread asks whether its work has become urgent.
const LOOK_INTERVAL: Duration = Duration::from_millis(5);
/// A disk is filling when less than its size, divided by this, is free.
const FILLING_DIVISOR: u64 = 20;

/// Paces the background work of one server.
#[derive(Debug)]
pub(crate) struct Pacer {
    clock: Arc<dyn Clock>,
    volume: Arc<dyn Volume>,
    timetable: Mutex<Timetable>,
    /// The threads that wait for a step. Lock it before `timetable`.
    line: Mutex<VecDeque<ThreadId>>,
    line_moved: Condvar,
    is_ended: AtomicBool,
}

/// A step of background work that is under way. It ends when it is dropped.
#[derive(Debug)]
#[must_use = "the step ends when this is dropped"]
pub(crate) struct Step<'a> {
    pacer: &'a Pacer,
    effort: Effort,
    began: Duration,
}

impl Pacer {
    pub(crate) fn new(clock: Arc<dyn Clock>, volume: Arc<dyn Volume>) -> Arc<Self> {
        Arc::new(Self {
            clock,
            volume,
            timetable: Mutex::default(),
            line: Mutex::default(),
            line_moved: Condvar::new(),
            is_ended: AtomicBool::new(false),
        })
    }

    /// From now on no work rests, because the server stops, or has no threads that could.
    pub(crate) fn end(&self) {
        self.is_ended.store(true, Ordering::Relaxed);
    }

    /// Runs a round of the journal, and notes how long it takes.
    pub(crate) fn time_round<T>(&self, round: impl FnOnce() -> T) -> T {
        let began = self.clock.elapsed();
        let outcome = round();
        self.timetable.lock().on_round(began, self.clock.elapsed());
        outcome
    }

    /// Whether background work has to yield to publishers now. On a filling disk it does not, because it makes room.
    pub(crate) fn must_yield(&self) -> bool {
        let is_busy = self.timetable.lock().is_busy(self.clock.elapsed());
        is_busy && !self.is_ended.load(Ordering::Relaxed) && !self.is_disk_filling()
    }

    fn is_disk_filling(&self) -> bool {
        self.volume
            .free_bytes()
            .is_some_and(|free| free < self.volume.size_bytes().unwrap_or(u64::MAX) / FILLING_DIVISOR)
    }

    /// The deadline for work that may yield for this long.
    pub(crate) fn deadline(&self, time: Duration) -> Deadline {
        Deadline(self.clock.elapsed().saturating_add(time))
    }

    pub(crate) fn has_passed(&self, deadline: Deadline) -> bool {
        deadline.0 <= self.clock.elapsed()
    }

    /// Waits until a step may begin. Work that `is_urgent` does not wait for the journal.
    pub(crate) fn step(&self, effort: Effort, is_urgent: impl Fn() -> bool) -> Step<'_> {
        let is_ended = || self.is_ended.load(Ordering::Relaxed);
        let mut rest = self.timetable.lock().processor_wait(effort, self.clock.elapsed());
        while !rest.is_zero() && !is_ended() {
            thread::sleep(rest.min(LOOK_INTERVAL));
            rest = rest.saturating_sub(LOOK_INTERVAL);
        }
        let line = self.must_yield().then(|| self.wait_in_line(|| is_ended() || is_urgent()));
        // The next in line has to find this step running.
        let step = self.step_at_once(effort);
        drop(line);
        step
    }

    /// Begins a step of work that must not block its thread. Such work rests until [`Self::rest_left`] is zero.
    pub(crate) fn step_at_once(&self, effort: Effort) -> Step<'_> {
        self.timetable.lock().begin_step();
        Step { pacer: self, effort, began: self.clock.elapsed() }
    }

    /// For how long such work rests before it asks again, if its last step has ended at `since`.
    pub(crate) fn rest_left(&self, since: Duration) -> Duration {
        let timetable = self.timetable.lock();
        let wait = timetable.disk_wait(since, self.clock.elapsed());
        // The running step may end sooner.
        let wait = if timetable.has_running_step() { wait.min(LOOK_INTERVAL) } else { wait };
        drop(timetable);
        if wait.is_zero() || self.must_yield() { wait } else { Duration::ZERO }
    }

    /// Rests after a step that has just ended.
    pub(crate) async fn rest(&self) {
        let since = self.clock.elapsed();
        // A clock that stands still, as in tests, must not make the rest endless.
        let mut rested = Duration::ZERO;
        loop {
            let left = self.rest_left(since);
            if left.is_zero() || rested >= REST_MAX {
                return;
            }
            tokio::time::sleep(left).await;
            rested += left;
        }
    }

    fn wait_in_line(&self, is_urgent: impl Fn() -> bool) -> MutexGuard<'_, VecDeque<ThreadId>> {
        let me = thread::current().id();
        let mut line = self.line.lock();
        line.push_back(me);
        let mut first_since = None;
        // A clock that stands still, as in tests, must not make the wait endless.
        let mut waited_as_first = Duration::ZERO;
        while !MutexGuard::unlocked(&mut line, &is_urgent) {
            let mut wait = LOOK_INTERVAL;
            if line.front() == Some(&me) {
                let since = *first_since.get_or_insert_with(|| self.clock.elapsed());
                let now = self.clock.elapsed().max(since + waited_as_first);
                wait = wait.min(self.timetable.lock().disk_wait(since, now));
            }
            if wait.is_zero() {
                break;
            }
            if self.line_moved.wait_for(&mut line, wait).timed_out() && first_since.is_some() {
                waited_as_first += wait;
            }
        }
        line.retain(|waiting| *waiting != me);
        self.line_moved.notify_all();
        line
    }
}

/// The time from which work does not rest any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Deadline(Duration);

impl Drop for Step<'_> {
    fn drop(&mut self) {
        let Self { pacer, effort, began } = *self;
        pacer.timetable.lock().end_step(effort, began, pacer.clock.elapsed());
        pacer.line_moved.notify_all();
    }
}
