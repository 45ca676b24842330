//! The unfinished jobs in a stream, so that a client can say what a change would lose before it makes it.

use liftbridge_broker::UnfinishedJobs;
use liftbridge_types::LogPosition;
use serde::Serialize;

use super::queue_changes::refused;
use crate::context::Caller;
use crate::refusal::Refusal;

#[derive(Serialize)]
pub(super) struct StreamJobs {
    queues: Vec<QueueJobs>,
}

#[derive(Serialize)]
struct QueueJobs {
    /// `None` if the client may not see the queue.
    queue: Option<String>,
    ordered: bool,
    unfinished: u64,
    delayed: u64,
}

impl StreamJobs {
    pub(super) fn total(&self) -> u64 {
        self.queues.iter().map(|queue| queue.unfinished).sum()
    }
}

pub(super) async fn count(Caller { broker, gate }: &Caller, stream: &str) -> Result<StreamJobs, Refusal> {
    let counts = gate.count_jobs_in(broker, stream, None, LogPosition::End).await.map_err(refused)?;
    broker.kafka().awaited_stream(stream).await.ok_or_else(|| Refusal::no_stream(stream))?;
    let row = |UnfinishedJobs { queue, is_ordered, jobs, .. }: UnfinishedJobs| QueueJobs {
        queue: if gate.may_name_queue(&queue) { Some(queue.name.to_string()) } else { None },
        ordered: is_ordered,
        unfinished: jobs.total(),
        delayed: jobs.delayed,
    };
    Ok(StreamJobs { queues: counts.into_iter().map(row).collect() })
}
