//! Shares the processors between users.
//!
//! The runtime runs ready tasks in their order. So a user with ten thousand ready calls would be ten thousand places
//! ahead of every other user, and of the cluster's heartbeats. Here a user's tasks form a *task group*. When a group
//! has used its slice of time, one of its tasks goes to the end of the runtime's queue, and the others stand aside
//! until that one is back. While a processor is idle no task waits, so a user who is alone keeps all processors.

use std::collections::{BTreeMap, HashMap};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use liftbridge_auth::Owner;
use parking_lot::Mutex;
// It stands still in the simulator, whose runs must not depend on the speed of the machine.
use tokio::time::Instant;

/// The slice of a group on each processor while other groups are in use, and while it is alone.
const SHARED_SLICE: Duration = Duration::from_micros(250);
const LONE_SLICE: Duration = Duration::from_millis(5);
/// A group is alone when no other has run for this long.
const LONE_TIME: Duration = Duration::from_secs(1);
/// A group that uses less than this part of one processor never stands aside.
const MODEST_DIVISOR: u64 = 4;

/// The task groups of one server. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct FairScheduler(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    by_owner: Mutex<HashMap<Owner, Weak<TaskGroup>>>,
    began: Instant,
    processors: u64,
    group_count: AtomicU64,
    /// The number of the group that ran last, and when another ran before it. Times are nanoseconds since `began`.
    latest: AtomicU64,
    switched_at: AtomicU64,
}

impl Default for Shared {
    fn default() -> Self {
        let (by_owner, group_count, latest, switched_at) = Default::default();
        let processors = std::thread::available_parallelism().map_or(1, |count| count.get() as u64);
        Self { by_owner, began: Instant::now(), processors, group_count, latest, switched_at }
    }
}

#[derive(Debug)]
struct TaskGroup {
    scheduler: FairScheduler,
    owner: Owner,
    number: u64,
    /// How much of its slice it has used.
    spent: AtomicU64,
    /// Whether `line` has tasks. It is read without the lock.
    has_line: AtomicBool,
    line: Mutex<WaitList>,
}

#[derive(Debug, Default)]
struct WaitList {
    slice_began_at: u64,
    /// Whether a task is on its way through the runtime's queue.
    is_closed: bool,
    aside: BTreeMap<u64, Waker>,
    tickets: u64,
}

/// The task group of one connection: that of its address, and that of its user after a login. Cheap to clone.
#[derive(Clone, Debug)]
pub struct SchedulerHandle(Arc<ConnectionGroups>);

#[derive(Debug)]
struct ConnectionGroups {
    first: Arc<TaskGroup>,
    after_login: OnceLock<Arc<TaskGroup>>,
}

impl FairScheduler {
    /// The turns of this owner.
    pub fn of(&self, owner: &Owner) -> SchedulerHandle {
        SchedulerHandle(Arc::new(ConnectionGroups { first: self.group(owner), after_login: OnceLock::new() }))
    }

    fn group(&self, owner: &Owner) -> Arc<TaskGroup> {
        let mut by_owner = self.0.by_owner.lock();
        by_owner.get(owner).and_then(Weak::upgrade).unwrap_or_else(|| {
            let number = self.0.group_count.fetch_add(1, Relaxed);
            let (spent, has_line, line) = Default::default();
            let group =
                Arc::new(TaskGroup { scheduler: self.clone(), owner: owner.clone(), number, spent, has_line, line });
            by_owner.insert(owner.clone(), Arc::downgrade(&group));
            group
        })
    }

    fn now(&self) -> u64 {
        nanos(self.0.began.elapsed())
    }
}

/// Whether a thread of the runtime has nothing to do. Its count is odd while it sleeps.
fn has_idle_thread() -> bool {
    let runtime = tokio::runtime::Handle::current().metrics();
    (0..runtime.num_workers()).any(|worker| runtime.worker_park_unpark_count(worker) % 2 == 1)
}

fn nanos(time: Duration) -> u64 {
    time.as_nanos().try_into().unwrap_or(u64::MAX)
}

impl SchedulerHandle {
    /// Makes the future of a task take turns with the tasks of other users. It must be the whole task: other tasks of
    /// its user wait for it to be polled.
    pub fn take<F: Future>(&self, task: F) -> Scheduled<F> {
        Scheduled { task, runner: Runner { turns: self.clone(), waits: None } }
    }

    pub(crate) fn move_to(&self, owner: &Owner) {
        self.0.after_login.get_or_init(|| self.0.first.scheduler.group(owner));
    }

    fn group(&self) -> &Arc<TaskGroup> {
        self.0.after_login.get().unwrap_or(&self.0.first)
    }
}

impl TaskGroup {
    fn has_time(&self, now: u64) -> bool {
        let Shared { latest, switched_at, processors, .. } = &*self.scheduler.0;
        if latest.load(Relaxed) != self.number {
            latest.store(self.number, Relaxed);
            switched_at.store(now, Relaxed);
        }
        let is_alone = now.saturating_sub(switched_at.load(Relaxed)) > nanos(LONE_TIME);
        self.spent.load(Relaxed) < processors * nanos(if is_alone { LONE_SLICE } else { SHARED_SLICE })
    }

    fn begin_slice(&self, line: &mut WaitList, now: u64) {
        (line.is_closed, line.slice_began_at) = (false, now);
        self.spent.store(0, Relaxed);
    }

    /// Wakes the first task that stands aside.
    fn call_next(&self) {
        if self.has_line.load(Relaxed) {
            let mut line = self.line.lock();
            let next = if line.is_closed { None } else { line.aside.pop_first() };
            self.has_line.store(!line.aside.is_empty(), Relaxed);
            drop(line);
            next.into_iter().for_each(|(_, waker)| waker.wake());
        }
    }
}

impl Drop for TaskGroup {
    fn drop(&mut self) {
        let mut by_owner = self.scheduler.0.by_owner.lock();
        if by_owner.get(&self.owner).is_some_and(|group| group.strong_count() == 0) {
            by_owner.remove(&self.owner);
        }
    }
}

/// Why a task does not run.
#[derive(Clone, Copy, Debug)]
enum Wait {
    /// It is the one that goes through the runtime's queue.
    InQueue,
    /// It stands aside with this ticket.
    Aside(u64),
}

#[derive(Debug)]
struct Runner {
    turns: SchedulerHandle,
    waits: Option<(Arc<TaskGroup>, Wait)>,
}

impl Runner {
    fn poll_turn(&mut self, context: &mut Context<'_>, now: u64) -> Poll<()> {
        let group = Arc::clone(self.waits.as_ref().map_or(self.turns.group(), |(group, _)| group));
        let mut line = group.line.lock();
        let wait = self.waits.take().map(|(_, wait)| wait);
        let ticket = if let Some(Wait::Aside(ticket)) = wait { Some(ticket) } else { None };
        if line.is_closed && !matches!(wait, Some(Wait::InQueue)) {
            line.tickets += 1;
            let ticket = ticket.unwrap_or(line.tickets);
            line.aside.insert(ticket, context.waker().clone());
            group.has_line.store(true, Relaxed);
            drop(line);
            self.waits = Some((group, Wait::Aside(ticket)));
            return Poll::Pending;
        }
        ticket.and_then(|ticket| line.aside.remove(&ticket));
        let is_modest = now.saturating_sub(line.slice_began_at) > MODEST_DIVISOR * group.spent.load(Relaxed);
        let has_time = group.has_time(now);
        if line.is_closed || (!has_time && (is_modest || has_idle_thread())) {
            group.begin_slice(&mut line, now);
        } else if !has_time {
            line.is_closed = true;
            drop(line);
            self.waits = Some((group, Wait::InQueue));
            // Unlike a plain wake, this also lets the runtime look for new requests of other users.
            if pin!(tokio::task::yield_now()).poll(context).is_ready() {
                context.waker().wake_by_ref();
            }
            return Poll::Pending;
        }
        drop(line);
        // Each task wakes two, so the group soon has all processors again.
        group.call_next();
        group.call_next();
        Poll::Ready(())
    }
}

impl Drop for Runner {
    fn drop(&mut self) {
        let Some((group, wait)) = self.waits.take() else { return };
        let mut line = group.line.lock();
        match wait {
            Wait::InQueue => group.begin_slice(&mut line, group.scheduler.now()),
            Wait::Aside(ticket) => drop(line.aside.remove(&ticket)),
        }
        drop(line);
        group.call_next();
    }
}

pin_project_lite::pin_project! {
    /// A task that takes turns. See [`SchedulerHandle::take`].
    #[derive(Debug)]
    pub struct Scheduled<F> {
        #[pin]
        task: F,
        runner: Runner,
    }
}

impl<F: Future> Future for Scheduled<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let began = this.runner.turns.group().scheduler.now();
        if this.runner.waits.is_some() || !this.runner.turns.group().has_time(began) {
            ready!(this.runner.poll_turn(context, began));
        }
        let polled = this.task.poll(context);
        let group = this.runner.turns.group();
        group.spent.fetch_add(group.scheduler.now().saturating_sub(began), Relaxed);
        polled
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use tokio::task::JoinSet;

    use super::*;

    /// Starts tasks that each use a whole slice, and count themselves.
    fn crowd(turns: &SchedulerHandle, count: usize, done: &Arc<AtomicUsize>) -> JoinSet<()> {
        let task = |done: Arc<AtomicUsize>| async move {
            let began = std::time::Instant::now();
            while began.elapsed() < SHARED_SLICE {}
            done.fetch_add(1, Relaxed);
        };
        (0..count).map(|_| turns.take(task(Arc::clone(done)))).collect()
    }

    #[tokio::test]
    async fn a_task_does_not_wait_for_the_crowd_of_another_user() {
        let scheduler = FairScheduler::default();
        let done = Arc::new(AtomicUsize::new(0));
        let count = 100 * usize::try_from(scheduler.0.processors).unwrap();
        let crowd = crowd(&scheduler.of(&Owner::user("ada")), count, &done);
        let seen = Arc::clone(&done);
        let before_bob = tokio::spawn(scheduler.of(&Owner::user("bob")).take(async move { seen.load(Relaxed) }));
        assert!(before_bob.await.unwrap() as u64 <= 21 * scheduler.0.processors, "at most one slice comes first");
        crowd.join_all().await;
        assert_eq!(done.load(Relaxed), count);
        assert!(scheduler.0.by_owner.lock().is_empty());
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn a_lane_goes_on_whichever_of_its_tasks_are_dropped() {
        let turns = FairScheduler::default().of(&Owner::user("ada"));
        let done = Arc::new(AtomicUsize::new(0));
        for _ in 0..20 {
            let mut dropped = crowd(&turns, 50, &Arc::default());
            let kept = crowd(&turns, 5, &done);
            dropped.join_next().await;
            drop(dropped);
            kept.join_all().await;
        }
        assert_eq!(done.load(Relaxed), 100);
    }
}
