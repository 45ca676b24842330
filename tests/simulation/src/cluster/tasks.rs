//! The async tasks of one process. Each process has a paused runtime of its own, so that a crash can end all its tasks
//! and a freeze can stop them. All runtimes run on the world's thread, one after the other.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::runtime::{Builder, EnterGuard, Runtime};
use tokio::sync::Notify;

/// A runtime that runs only when it is told to.
#[derive(Debug)]
pub(super) struct Tasks {
    runtime: Runtime,
    /// Notified when no task can go on.
    idle: Arc<Notify>,
    has_started_thread: Arc<AtomicBool>,
    /// The world's time that the runtime has reached.
    now: Duration,
}

impl Tasks {
    pub(super) fn new(now: Duration) -> Self {
        let (idle, has_started_thread) = (Arc::new(Notify::new()), Arc::new(AtomicBool::new(false)));
        let (on_idle, on_thread) = (Arc::clone(&idle), Arc::clone(&has_started_thread));
        let mut builder = Builder::new_current_thread();
        builder.enable_time().start_paused(true).on_thread_park(move || on_idle.notify_waiters());
        builder.thread_name_fn(move || {
            on_thread.store(true, Ordering::Relaxed);
            String::new()
        });
        Self { runtime: builder.build().expect("it needs nothing from the system"), idle, has_started_thread, now }
    }

    /// Code outside of tasks needs this to read the runtime's time or to spawn.
    pub(super) fn enter(&self) -> EnterGuard<'_> {
        self.runtime.enter()
    }

    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(task);
    }

    /// Lets the time jump, and runs the tasks that have waited for it.
    pub(super) fn advance_to(&mut self, now: Duration) {
        let jump = now.saturating_sub(std::mem::replace(&mut self.now, now));
        if !jump.is_zero() {
            self.runtime.block_on(async {
                tokio::time::advance(jump).await;
                self.idle.notified().await;
            });
        }
    }

    /// Runs the tasks until none can go on. No time passes.
    pub(super) fn run(&self) {
        if self.runtime.metrics().global_queue_depth() > 0 {
            self.runtime.block_on(self.idle.notified());
        }
        assert!(
            !self.has_started_thread.load(Ordering::Relaxed),
            "a server has started a thread: use `liftbridge_partition::spawn_blocking` in place of tokio's"
        );
    }
}
