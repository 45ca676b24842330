//! The threads for work whose cost a client chooses: patterns, schemas, checks, decoding and searches.
//!
//! On a thread of the runtime, such work would hold up health checks, heartbeats and all other clients. Here it runs as
//! *jobs*. One user can have a thread for each processor. Other users then get the threads of the reserve, and after
//! that the users take turns.
//!
//! A running job cannot be interrupted, so its caller must bound it. Work on many items is split into jobs of one
//! [`TimeSlice`] each. When the client leaves, its future is dropped, and no further job begins.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_boxed::boxed;
use tokio::task::JoinHandle;
// It stands still in the simulator, whose runs must not depend on the speed of the machine.
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::claim::Claim;
use crate::pool::{Full, Pool, Purpose};

type AnyResult = Box<dyn Any + Send>;
type AnyJob = Box<dyn FnOnce() -> AnyResult + Send>;

/// The threads for other users while one user has all processors.
const RESERVED_THREADS: usize = 4;

const SLICE: Duration = Duration::from_millis(50);

/// The most jobs of one [`ComputePool::matching`]. A count, because a pause of the machine must refuse no client.
const MATCHING_JOBS_MAX: usize = 100;

/// A job waits for its thread, so only the matching of names is ever refused.
const MATCHING: Purpose = Purpose {
    label: "patterns",
    refusal: "matching the names takes more than the limit of 5 seconds: use fewer or simpler patterns",
};

/// The threads for costly work on one server. Cheap to clone.
#[derive(Clone, Debug)]
pub struct ComputePool {
    threads: Pool,
    execution: Execution,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Execution {
    OnThreads,
    InCallingTask,
}

/// The time after which a job must return, so that another one gets its thread.
#[derive(Clone, Copy, Debug)]
pub struct TimeSlice(Instant);

impl TimeSlice {
    /// A slice that begins now.
    pub fn begin() -> Self {
        Self(Instant::now() + SLICE)
    }

    /// Whether the job must return. Ask after an item, not before it, so that each job makes progress.
    pub fn is_over(self) -> bool {
        Instant::now() >= self.0
    }
}

impl ComputePool {
    /// A pool for a machine with so many processors.
    pub fn new(processors: usize) -> Self {
        Self { threads: Pool::new(MATCHING, processors, RESERVED_THREADS), execution: Execution::OnThreads }
    }

    /// A pool for the simulator, which must start no thread.
    pub fn without_threads() -> Self {
        Self { execution: Execution::InCallingTask, ..Self::new(1) }
    }

    /// Runs one job in its owner's turn. `None` is the server itself. A job that has not begun is dropped with the
    /// future.
    pub async fn run<T: Send + 'static>(&self, owner: Option<&Owner>, job: impl FnOnce() -> T + Send + 'static) -> T {
        if self.execution == Execution::InCallingTask {
            return job();
        }
        let result = self.run_on_thread(owner, Box::new(move || Box::new(job()))).await;
        *result.downcast().expect("it is the result of this job")
    }

    /// Without type parameters, tokio's tasks are compiled once, and not for each kind of job.
    #[boxed]
    async fn run_on_thread(&self, owner: Option<&Owner>, job: AnyJob) -> AnyResult {
        let mut thread = self.threads.claim(owner);
        if thread.try_resize(1) {
            return result_of(start(thread, job)).await;
        }
        // A slow client can leave this future unpolled. Only a task of its own is sure to use the thread that it gets.
        let waiting = tokio::spawn(async move {
            thread.resize(1).await;
            result_of(start(thread, job)).await
        });
        result_of(waiting).await
    }

    /// The items that match a client's pattern, in their order.
    ///
    /// # Errors
    /// When that takes too long.
    pub async fn matching<T: Send + 'static>(
        &self,
        owner: &Owner,
        items: Vec<T>,
        matches: impl Fn(&T) -> bool + Send + Sync + 'static,
    ) -> Result<Vec<T>, Full> {
        let matches = Arc::new(matches);
        let mut search = Search { rest: items.into_iter(), found: Vec::new() };
        for _ in 0..MATCHING_JOBS_MAX {
            if search.rest.len() == 0 {
                return Ok(search.found);
            }
            let matches = Arc::clone(&matches);
            search = self.run(Some(owner), move || search.after_one_slice(&*matches)).await;
        }
        Err(self.threads.refuse(Some(owner)))
    }
}

struct Search<T> {
    rest: std::vec::IntoIter<T>,
    found: Vec<T>,
}

impl<T> Search<T> {
    fn after_one_slice(mut self, matches: impl Fn(&T) -> bool) -> Self {
        let slice = TimeSlice::begin();
        for item in self.rest.by_ref() {
            if matches(&item) {
                self.found.push(item);
            }
            if slice.is_over() {
                break;
            }
        }
        self
    }
}

/// The job holds the claim. Otherwise a client could get any number of threads by leaving.
fn start(thread: Claim, job: AnyJob) -> JoinHandle<AnyResult> {
    tokio::task::spawn_blocking(move || {
        let _thread = thread;
        job()
    })
}

async fn result_of(task: JoinHandle<AnyResult>) -> AnyResult {
    match AbortOnDropHandle::new(task).await {
        Ok(result) => result,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is ending, and the calling task with it.
        Err(_) => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::mpsc;

    use futures_util::FutureExt as _;
    use tokio::sync::oneshot;

    use super::*;

    /// Occupies one thread until the result is dropped. The job's client has left by then.
    async fn occupy(pool: &ComputePool, owner: &Owner) -> mpsc::Sender<()> {
        let (release, released) = mpsc::channel();
        let (begin, has_begun) = oneshot::channel();
        let job = pool.run(Some(owner), move || {
            begin.send(()).unwrap();
            released.recv().unwrap_err();
        });
        tokio::select! {
            () = job => unreachable!("the job waits for its release"),
            _ = has_begun => release,
        }
    }

    #[tokio::test]
    async fn a_user_with_all_processors_makes_only_itself_wait() {
        let pool = ComputePool::new(1);
        let ada = Owner::user("ada");
        let release = occupy(&pool, &ada).await;
        let mut second = pin!(pool.run(Some(&ada), || "ada"));
        assert_eq!(second.as_mut().now_or_never(), None);
        assert_eq!(pool.run(Some(&Owner::user("bob")), || "bob").await, "bob");
        assert_eq!(second.as_mut().now_or_never(), None);
        drop(release);
        assert_eq!(second.await, "ada");
    }

    #[tokio::test]
    async fn a_job_whose_client_has_left_never_begins() {
        let pool = ComputePool::new(1);
        let ada = Owner::user("ada");
        let _release = occupy(&pool, &ada).await;
        let (begin, has_begun) = oneshot::channel();
        assert_eq!(pool.run(Some(&ada), move || begin.send(())).now_or_never(), None);
        assert!(has_begun.await.is_err());
    }

    #[tokio::test]
    async fn a_future_that_is_not_polled_keeps_no_thread() {
        let pool = ComputePool::new(1);
        let ada = Owner::user("ada");
        let release = occupy(&pool, &ada).await;
        let mut unpolled = pin!(pool.run(Some(&ada), || 1));
        assert_eq!(unpolled.as_mut().now_or_never(), None);
        tokio::task::yield_now().await;
        drop(release);
        assert_eq!(pool.run(Some(&ada), || 2).await, 2);
    }

    #[tokio::test(start_paused = true)]
    async fn matching_goes_on_over_slices_up_to_its_limit() {
        let pool = ComputePool::without_threads();
        let ada = Owner::user("ada");
        let is_even_slowly = |number: &u32| {
            tokio::time::advance(SLICE).now_or_never();
            number.is_multiple_of(2)
        };
        assert_eq!(pool.matching(&ada, (0..5).collect(), is_even_slowly).await, Ok(vec![0, 2, 4]));
        let refusal = pool.matching(&ada, (0..200).collect(), is_even_slowly).await.unwrap_err();
        assert!(refusal.to_string().contains("limit of 5 seconds"));
    }
}
