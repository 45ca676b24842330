//! The metrics of queues, by `queue` and `stream`. Only the server that keeps the states of a queue shows them. The
//! counters are stored with the states, so they go on after a restart.

use liftbridge_partition::as_gauge;
use liftbridge_queues::Reason;
use metrics::{Label, Unit};

use crate::queue_state::ActiveQueues;
use crate::reports::QueueMetrics;

const BACKLOG: &str = "liftbridge_queue_backlog";
const BACKLOG_AGE: &str = "liftbridge_queue_backlog_age_seconds";
const DELAYED: &str = "liftbridge_queue_delayed";
const BLOCKED_MESSAGES: &str = "liftbridge_queue_blocked_messages";
const WORKERS: &str = "liftbridge_queue_members";
const PAUSED: &str = "liftbridge_queue_paused";
const WAITING: &str = "liftbridge_queue_waiting";
const PENDING: &str = "liftbridge_queue_open";
const DEAD_LETTERING: &str = "liftbridge_queue_leaving";
const BLOCKED: &str = "liftbridge_queue_blocked";
const COPIES_STUCK: &str = "liftbridge_queue_copies_stuck";
const OLDEST_PENDING: &str = "liftbridge_queue_oldest_open_seconds";
const DELIVERED: &str = "liftbridge_queue_given_total";
const ACKED: &str = "liftbridge_queue_acked_total";
const RETRIED: &str = "liftbridge_queue_retried_total";
const DEAD: &str = "liftbridge_queue_dead_total";
const DROPPED: &str = "liftbridge_queue_dropped_total";
const MISSED: &str = "liftbridge_queue_missed_total";

/// Shows queues to the recorder of one scrape.
pub(super) fn show_queues(measured: &[QueueMetrics]) {
    describe();
    for sums in measured.iter().take(QueueMetrics::COUNT_MAX) {
        let QueueMetrics { queue, stream, pending_for, totals, .. } = sums;
        let labels = vec![Label::new("queue", queue.to_string()), Label::new("stream", stream.to_string())];
        for (name, count) in [
            (BACKLOG, sums.backlog),
            (DELAYED, Some(sums.delayed)),
            (BLOCKED_MESSAGES, Some(sums.blocked)),
            (WORKERS, sums.worker_count),
            (PAUSED, Some(u64::from(sums.is_paused))),
            (PENDING, Some(sums.pending)),
            (WAITING, Some(sums.waiting)),
            (DEAD_LETTERING, Some(sums.dead_lettering)),
            (BLOCKED, sums.owner_lacks_right.map(u64::from)),
        ] {
            if let Some(count) = count {
                metrics::gauge!(name, labels.clone()).set(as_gauge(count));
            }
        }
        if let Some(age) = sums.backlog_age {
            metrics::gauge!(BACKLOG_AGE, labels.clone()).set(age.as_secs_f64());
        }
        metrics::gauge!(OLDEST_PENDING, labels.clone()).set(pending_for.as_secs_f64());
        let counts = [totals.delivered, totals.acked, totals.retried, totals.dropped, totals.missed];
        for (name, count) in [DELIVERED, ACKED, RETRIED, DROPPED, MISSED].into_iter().zip(counts) {
            metrics::counter!(name, labels.clone()).absolute(count);
        }
        for (reason, count) in Reason::ALL.into_iter().zip(totals.dead) {
            metrics::counter!(DEAD, [&labels[..], &[Label::new("reason", reason.name())]].concat()).absolute(count);
        }
    }
}

/// Only a leader of its partitions knows that copies of a queue fail.
pub(super) fn show_stuck_copies(queues: &ActiveQueues) {
    for queue in queues.loaded().iter().take(QueueMetrics::COUNT_MAX) {
        metrics::gauge!(COPIES_STUCK, "queue" => queue.name()).set(u8::from(queue.is_stuck()));
    }
}

fn describe() {
    metrics::describe_gauge!(COPIES_STUCK, "1 if retries or dead letters of the queue have failed here for a minute.");
    metrics::describe_gauge!(BACKLOG, Unit::Count, "Messages that a queue has never delivered, by queue and stream.");
    metrics::describe_gauge!(
        BACKLOG_AGE,
        Unit::Seconds,
        "For how long the oldest message of the backlog has been due."
    );
    metrics::describe_gauge!(DELAYED, Unit::Count, "Messages that wait for the time that their publisher has set.");
    metrics::describe_gauge!(BLOCKED_MESSAGES, Unit::Count, "Messages that wait for an earlier one with the same key.");
    metrics::describe_gauge!(WORKERS, Unit::Count, "The workers of the queue. Each of its streams shows all of them.");
    metrics::describe_gauge!(PAUSED, "1 if the queue is paused, or another cluster does its work in the stream.");
    metrics::describe_gauge!(WAITING, Unit::Count, "Pending messages that wait for their next attempt.");
    metrics::describe_gauge!(PENDING, Unit::Count, "Messages that a queue has delivered and that are not done.");
    metrics::describe_gauge!(
        DEAD_LETTERING,
        Unit::Count,
        "Pending messages that wait for their copy in the dead letter stream."
    );
    metrics::describe_gauge!(BLOCKED, "1 if the owner of the queue lacks a right for its retries or dead letters.");
    metrics::describe_gauge!(OLDEST_PENDING, Unit::Seconds, "For how long the oldest message has been pending.");
    metrics::describe_counter!(DELIVERED, Unit::Count, "Messages delivered to workers, with each attempt.");
    metrics::describe_counter!(ACKED, Unit::Count, "Messages that workers have acknowledged.");
    metrics::describe_counter!(RETRIED, Unit::Count, "Attempts that have failed, and were not the last.");
    metrics::describe_counter!(DEAD, Unit::Count, "Dead letters, by reason: tries, rejected or report.");
    metrics::describe_counter!(DROPPED, Unit::Count, "Messages that have failed in a queue without dead letters.");
    metrics::describe_counter!(MISSED, Unit::Count, "Messages that left their stream before the queue had done them.");
}
