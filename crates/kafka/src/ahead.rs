//! A fetch beyond the end of a mirror. Its consumer may come from the source, and must keep its offset then. But if the
//! source does not have that offset either, a consumer that waits would skip all messages up to it. So the source is
//! asked.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use liftbridge_broker::{Broker, LedPartition};
use liftbridge_types::{Offset, PartitionId, StreamId};
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

/// How often a source is asked again while a consumer waits.
const QUESTION_INTERVAL: Duration = Duration::from_secs(5);

/// The fetches of one connection that are beyond the ends of mirrors.
#[derive(Debug)]
pub(crate) struct FetchesAhead {
    /// The version of the metadata when the connection began.
    connected_in: u64,
    questions: Mutex<BTreeMap<(StreamId, PartitionId), Question>>,
}

/// It runs beside the fetches, so that a source that is gone does not delay those of other partitions.
#[derive(Debug)]
struct Question {
    offset: Offset,
    asked_at: Instant,
    source_end: Arc<OnceLock<Offset>>,
    task: AbortOnDropHandle<()>,
}

impl FetchesAhead {
    pub(crate) fn new(broker: &Broker) -> Self {
        Self { connected_in: broker.kafka().metadata_version(), questions: Mutex::default() }
    }

    /// Whether the consumer may have read up to this offset in the source of the mirror.
    pub(crate) fn may_come_from_source(&self, broker: &Broker, mirror: &LedPartition, offset: Offset) -> bool {
        let (stream, _) = mirror.id();
        // The id of a stream is the version that has created it. So the offset is that of an earlier stream here.
        let was_here_first = self.connected_in < stream.get();
        let is_negative = i64::try_from(offset.get()).is_err();
        if was_here_first || is_negative {
            return false;
        }

        let mut questions = self.questions.lock();
        let earlier = questions.remove(&mirror.id()).filter(|question| question.offset == offset);
        let is_open = earlier.as_ref().is_some_and(|question| !question.task.is_finished());
        if earlier.as_ref().and_then(|question| question.source_end.get()).is_some_and(|end| *end < offset) {
            return false;
        }
        let recent = earlier.filter(|question| is_open || question.asked_at.elapsed() < QUESTION_INTERVAL);
        questions.insert(mirror.id(), recent.unwrap_or_else(|| Question::ask(broker.clone(), mirror, offset)));
        true
    }
}

impl Question {
    fn ask(broker: Broker, mirror: &LedPartition, offset: Offset) -> Self {
        let (stream, partition) = mirror.id();
        let source_end = Arc::new(OnceLock::new());
        let answer = Arc::clone(&source_end);
        let task = tokio::spawn(async move {
            if let Some(end) = broker.kafka().source_end(stream, partition).await {
                answer.get_or_init(|| end);
            }
        });
        Self { offset, asked_at: Instant::now(), source_end, task: AbortOnDropHandle::new(task) }
    }
}
