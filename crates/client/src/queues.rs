//! A worker of a queue. It keeps one call to each server, and each server delivers the messages of the partitions that
//! it leads. So a change of leader needs nothing from the client.

mod counting;
mod desk;
mod job;
mod link;
mod operating;
mod outbox;
#[cfg(test)]
mod tests;

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::Records;
use tokio::task::JoinHandle;

use crate::client::Client;
use crate::error::{CallError, QueueError};
use crate::subscribe::Envelope;
pub use counting::UnfinishedJobs;
use desk::{Delivery, Handout, Options, Shared};
pub use job::{Job, Settled};
pub use operating::{
    DeadLetter, DeadLetterFilter, DeadLetters, QueueChanges, QueueDefinition, QueueInfo, QueuePartitionInfo, QueueSeek,
    Replayed,
};

/// The limit of [`QueueBuilder::at_once`].
const AT_ONCE_MAX: usize = 65_536;
/// The default of [`QueueBuilder::extend_for`].
const EXTENSION_TIME: Duration = Duration::from_hours(1);
/// How long [`Queue::close`] waits.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

impl Client {
    /// Starts to set up a worker of a queue. The queue must exist, see [`Client::create_queue`].
    ///
    /// ```no_run
    /// # async fn bill(_: &liftbridge_client::ReceivedMessage) -> Result<(), std::io::Error> { Ok(()) }
    /// # async fn example(client: liftbridge_client::Client) -> Result<(), liftbridge_client::QueueError> {
    /// let mut queue = client.queue("billing").at_once(16).open().await?;
    /// loop {
    ///     let job = queue.next().await?;
    ///     match bill(job.message()).await {
    ///         Ok(()) => job.ack(),
    ///         Err(error) if error.kind() == std::io::ErrorKind::InvalidData => job.reject(error),
    ///         Err(error) => job.retry(error),
    ///     };
    /// }
    /// # }
    /// ```
    pub fn queue(&self, name: impl Into<String>) -> QueueBuilder {
        let member = format!("rust-{}-{:04x}", std::process::id(), rand::random::<u16>());
        let options = Options {
            queue: name.into(),
            member,
            at_once: 1,
            extension_time: EXTENSION_TIME,
            has_independent_jobs: false,
        };
        QueueBuilder { client: self.clone(), options }
    }
}

/// Sets up a worker of a queue.
#[derive(Clone, Debug)]
#[must_use = "nothing happens before `open`"]
pub struct QueueBuilder {
    client: Client,
    options: Options,
}

impl QueueBuilder {
    /// The most messages that the worker holds, begun or not: 1 to 65,536, and 1 by default. More are faster, and
    /// other workers get none of them meanwhile.
    pub fn at_once(mut self, count: usize) -> Self {
        self.options.at_once = count.clamp(1, AT_ONCE_MAX);
        self
    }

    /// The name under which operators see the worker. The default has the id of the process.
    pub fn member(mut self, name: impl Into<String>) -> Self {
        self.options.member = name.into();
        self
    }

    /// For how long after its delivery the lock of a message is extended: an hour by default. After that the lock
    /// expires, so a job that hangs does not keep its message for ever.
    pub fn extend_for(mut self, time: Duration) -> Self {
        self.options.extension_time = time;
        self
    }

    /// Promises that a [`Job::retry`] is always about its own message, and never about a whole batch. Without that,
    /// servers deliver messages that have failed together one at a time, to find the bad one.
    pub fn independent_jobs(mut self) -> Self {
        self.options.has_independent_jobs = true;
        self
    }

    /// Joins the queue.
    ///
    /// # Errors
    /// When there is no such queue, the client lacks a right, or no broker answers.
    pub async fn open(self) -> Result<Queue, QueueError> {
        let router = Arc::clone(self.client.router());
        let shared = Arc::new(Shared::new(self.options));
        let time = router.limits().request_timeout;
        let address = router.cache().addresses().first().map(ToString::to_string);
        let queue = Queue { task: tokio::spawn(link::keep_links(router, Arc::clone(&shared))), shared, present: None };
        let opened = queue.shared.until(|desk| desk.failure.clone().map(Err).or(desk.is_open.then_some(Ok(()))));
        let late = || CallError::timed_out(&address.unwrap_or_default(), "no answer in time");
        let opened = tokio::time::timeout(time, opened).await;
        opened.unwrap_or_else(|_| Err(queue.shared.desk.lock().last_trouble.take().unwrap_or_else(late).into()))?;
        Ok(queue)
    }
}

/// A worker of a queue. It gets each message alone, as a [`Job`], and extends the locks of its jobs. It waits out
/// failures of servers and connections. Its jobs go on through a restart or a planned change of leader, and their
/// outcomes count.
///
/// Dropping it is like [`Self::close`] without the wait.
#[derive(Debug)]
pub struct Queue {
    shared: Arc<Shared>,
    task: JoinHandle<()>,
    present: Option<Present>,
}

/// The delivery whose messages are being begun.
#[derive(Debug)]
struct Present {
    handout: Arc<Handout>,
    envelope: Envelope,
    records: Records,
}

impl Queue {
    /// The next job. While the worker has `at_once` jobs that are not settled, it waits. Cancel safe.
    ///
    /// # Errors
    /// When the queue is deleted, or the client loses a right. The worker is over then.
    pub async fn next(&mut self) -> Result<Job, QueueError> {
        loop {
            let news = pin!(self.shared.news.notified());
            let Some(Present { handout, envelope, records }) = &mut self.present else {
                let next = self.shared.desk.lock().next_delivery()?;
                match next {
                    Some(Delivery { handout, envelope, batch }) => {
                        self.present = Some(Present { handout, envelope, records: batch.records() });
                    }
                    None => news.await,
                }
                continue;
            };
            let record = records.next().transpose().map_err(|_| QueueError::Malformed)?;
            match record.filter(|_| self.shared.desk.lock().begin(handout)) {
                Some(record) => return Ok(Job::new(envelope.message(record), Arc::clone(handout))),
                None => self.present = None,
            }
        }
    }

    /// Why it reaches no server now. It goes on trying, so [`Self::next`] just waits.
    pub fn trouble(&self) -> Option<CallError> {
        let desk = self.shared.desk.lock();
        desk.last_trouble.clone().filter(|_| desk.connected_count() == 0)
    }

    /// Takes no more messages, and releases those that were not begun, so their attempts do not count. The future waits
    /// until all jobs are settled and that is stored, for 30 s at most.
    pub fn close(mut self) -> impl Future<Output = ()> + Send + use<> {
        self.begin_closing();
        async move { drop(tokio::time::timeout(CLOSE_TIMEOUT, &mut self.task).await) }
    }

    fn begin_closing(&mut self) {
        self.present = None;
        self.shared.desk.lock().close();
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        self.begin_closing();
    }
}
