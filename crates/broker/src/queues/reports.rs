//! Retries for ordinary subscribers. They publish a report about each failure. The server is the only worker of a queue
//! on those reports: it lets a report wait, copies the reported message, and acknowledges the report.

mod ages;

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesOrdered;
use liftbridge_auth::Authorized;
use liftbridge_commitlog::Record;
use liftbridge_metadata_raft::Queue;
use liftbridge_partition::StartPosition;
use liftbridge_queues::{
    Assignment, DeadLetter, Delivery, Origin, Reason, Report, RetryHeaders, Settlement, TakeLimits, Verdict,
    WorkerKind, retry_delay, retry_stream,
};
use liftbridge_types::{Offset, PartitionId};
use tokio::time::Instant;

use self::ages::ReportAges;
use super::dead_lettering::FAILURE_PAUSE;
use super::named_streams;
use super::targets::{CopyError, PendingCopy};
use super::worker::QueueWorker;
use crate::broker::QueueCalls;
use crate::queue_state::{ActiveQueue, QueueTask, isolation_of};
use crate::requests::{Fetch, FetchGoal};

/// So many reports are taken together, and so many of their copies wait for their commits at once.
const TAKE_LIMITS: TakeLimits = TakeLimits { count: 256, bytes: 1024 * 1024, takes_whole_batches: false };
const AT_ONCE: usize = 32;
/// A new leader may not know yet that a message is committed. After this time, a report about it is wrong.
const COMMIT_VISIBILITY_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause while a message is on its way from the archive, or may not be committed yet.
const READ_PAUSE: Duration = Duration::from_millis(250);

/// Why a report is not done.
enum ReportError {
    /// It has to wait this long.
    Delayed(Duration),
    /// It has to wait, and operators have to know why.
    Blocked(String),
    /// It is wrong, and becomes a dead letter.
    Invalid(String),
}

impl From<CopyError> for ReportError {
    fn from(error: CopyError) -> Self {
        Self::Blocked(error.to_string())
    }
}

/// A report that is done once its copy is committed.
struct HandledReport {
    /// `None` if the message is dropped.
    copy: Option<PendingCopy>,
    /// Why the message has failed for good. `None` if it is retried.
    final_failure: Option<Reason>,
}

impl HandledReport {
    async fn committed(self) -> Result<Option<Reason>, ReportError> {
        if let Some(copy) = self.copy {
            copy.committed().await?;
        }
        Ok(self.final_failure)
    }
}

impl QueueCalls<'_> {
    pub(super) async fn handle_reports(self, active: &Arc<ActiveQueue>) -> Infallible {
        if !active.change(|inner| inner.queue.settings().reports) {
            std::future::pending::<()>().await;
        }
        let worker = QueueWorker::new(
            Arc::clone(active),
            "the server".to_owned(),
            Assignment::StreamsAt(u64::MAX),
            WorkerKind::IndependentJobs,
        );

        let mut ages = ReportAges::default();

        // This worker ends only with the task.
        while let Ok(deliveries) = worker.take(TAKE_LIMITS, FAILURE_PAUSE * 2).await {
            let mut troubles = Vec::new();
            let mut settling = FuturesOrdered::new();
            for delivery in &deliveries {
                for report in delivery.batch.records().flatten() {
                    // One at a time, so that each copy waits for the quota that the one before it has used.
                    let queue = worker.queue();
                    let by_clock = self.node.replicas.clock.now().since(report.time);
                    let age = ages.observe(delivery.stream_partition, report.offset, by_clock, Instant::now());
                    let mut handling = pin!(self.handle(&queue, &report, age));
                    let handled = loop {
                        tokio::select! {
                            biased;
                            Some(trouble) = settling.next() => troubles.push(trouble),
                            handled = &mut handling, if settling.len() < AT_ONCE => break handled,
                        }
                    };
                    if matches!(handled, Ok(_) | Err(ReportError::Invalid(_))) {
                        ages.forget(delivery.stream_partition, report.offset);
                    }
                    settling.push_back(Self::settle_report(active, delivery, report.offset, handled));
                    tokio::task::consume_budget().await;
                }
            }
            troubles.extend(settling.collect::<Vec<_>>().await);
            active.change(|inner| inner.set_trouble(QueueTask::Reports, troubles.into_iter().flatten().next()));
        }
        std::future::pending().await
    }

    /// Settles a report. It is acked only after its copy is committed, so a crash cannot lose the retry. Returns the
    /// reason if the report is blocked.
    async fn settle_report(
        active: &ActiveQueue,
        delivery: &Delivery,
        offset: Offset,
        handled: Result<HandledReport, ReportError>,
    ) -> Option<String> {
        let later = |delay| Verdict::Retry { error: String::new(), delay: Some(delay) };
        let handled = async { handled?.committed().await }.await;
        let verdict = match &handled {
            Ok(_) => Verdict::Ack,
            Err(ReportError::Delayed(delay)) => later(*delay),
            Err(ReportError::Blocked(_)) => later(FAILURE_PAUSE),
            Err(ReportError::Invalid(error)) => Verdict::Reject { error: error.clone(), reason: Reason::Report },
        };
        let stream_partition = delivery.stream_partition;
        let offsets = offset..offset.next();
        active.change(|inner| {
            let settlement = Settlement { stream_partition, offsets, serial: delivery.serial, verdict };
            let applied = inner.dispatcher.settle(&settlement);
            // A report whose ticket has expired is handled again, and is counted then.
            if applied.expired.is_empty()
                && let Ok(Some(reason)) = &handled
            {
                inner.dispatcher.count_final_failure(stream_partition, *reason);
            }
        });
        if let Err(ReportError::Blocked(trouble)) = handled { Some(trouble) } else { None }
    }

    /// Copies the reported message to the retry stream, or to the dead letter stream after its last attempt.
    async fn handle(self, queue: &Queue, record: &Record, age: Duration) -> Result<HandledReport, ReportError> {
        let report = Report::parse(&record.value).map_err(ReportError::Invalid)?;
        let settings = queue.settings();
        let retries = retry_stream(queue.name.as_str());

        // Without this check, a report could make the server copy from any stream that the owner may read.
        if !named_streams(queue).any(|stream| stream == report.stream) && report.stream != retries {
            let shown = report.stream[..report.stream.floor_char_boundary(200)].escape_debug();
            return Err(ReportError::Invalid(format!("`{shown}` is no stream of the queue")));
        }

        let on_behalf = self.admit_copy(queue, &report.stream).await.map_err(ReportError::Blocked)?;
        let (reported, message) = self.reported(queue, &report, age).await?;
        let message = self.broker.schemas().marked_for_copy(&report.stream, &message);
        // Two reports about one message make one copy. After a loss, another message may have the same offset.
        let Origin { stream_id, partition, offset, time, .. } = &reported;
        let id = format!("{}.{stream_id}.{partition}.{offset}.{}", queue.id, time.as_nanos());

        // These headers count only in the queue's own retry stream. Elsewhere, any publisher may have set them.
        let headers = if report.stream == retries { RetryHeaders::of(&message) } else { None };
        let RetryHeaders { origin, tries } = headers.unwrap_or(RetryHeaders { origin: reported, tries: 1 });
        if !report.is_final && tries < settings.tries {
            let delay = retry_delay(settings, tries, origin.offset);
            if age < delay {
                return Err(ReportError::Delayed(delay - age));
            }
            let copy = RetryHeaders { origin, tries: tries + 1 }.copy_of(&message, &id);
            return Ok(HandledReport {
                copy: Some(self.copy_to(&on_behalf, queue, &retries, copy).await?),
                final_failure: None,
            });
        }

        let reason = if report.is_final { Reason::Rejected } else { Reason::Tries };
        let Some(target) = &settings.dead_letter else {
            return Ok(HandledReport { copy: None, final_failure: Some(reason) });
        };
        let letter = DeadLetter {
            queue: queue.name.to_string(),
            queue_created_at: queue.created_at(),
            origin,
            tries,
            reason,
            error: report.error,
            has_body: true,
        };
        let copy = self.copy_to(&on_behalf, queue, target.as_str(), letter.copy_of(&message, &id)).await?;
        Ok(HandledReport { copy: Some(copy), final_failure: Some(reason) })
    }

    /// The message that a report of this age names, and its origin.
    async fn reported(self, queue: &Queue, report: &Report, age: Duration) -> Result<(Origin, Record), ReportError> {
        let Report { stream: name, partition, offset, .. } = report;
        let missing =
            || ReportError::Invalid(format!("`{name}` has no message at offset {offset} of partition {partition}"));
        let stream = self.node.replicas.streams.get(name).ok_or_else(missing)?;
        let partition =
            PartitionId::new(*partition).filter(|id| stream.partition(*id).is_some()).ok_or_else(missing)?;
        let start = StartPosition::Offset(i64::try_from(*offset).map_err(|_| missing())?);
        let offset = Offset::new(*offset);
        let stream_id = stream.id;
        let isolation = isolation_of(queue);
        let fetch =
            Fetch { stream: stream.name.clone(), stream_id, partition, start, isolation, goal: FetchGoal::Few(1) };
        let fetched = self.broker.reading().fetch(Authorized::internal(fetch)).await;
        let fetched = fetched.map_err(|error| ReportError::Blocked(format!("`{name}` cannot be read: {error}")))?;
        match fetched.records.into_iter().find(|record| record.offset == offset) {
            Some(record) => {
                Ok((Origin { stream: name.clone(), stream_id, partition, offset, time: record.time }, record))
            }
            None if fetched.is_damaged => Err(ReportError::Blocked(format!("offset {offset} of `{name}` is damaged"))),
            None if fetched.next > offset || offset >= fetched.high_watermark && age >= COMMIT_VISIBILITY_TIMEOUT => {
                Err(missing())
            }
            None => Err(ReportError::Delayed(READ_PAUSE)),
        }
    }
}
