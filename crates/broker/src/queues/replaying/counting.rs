//! Counts the dead letters that wait for a replay.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_metadata_raft::Queue;
use liftbridge_queues::{QueueError, StreamPartition};

use super::scanning::ScanPurpose;
use super::{DeadLetterCursor, DeadLetterFilter, ReadDeadLetters};
use crate::attention::LetterCount;
use crate::broker::QueueCalls;
use crate::histories::CountedLetters;

/// Retention and operators remove letters without a change of the queue.
const KEPT_FOR: Duration = Duration::from_mins(1);
/// A count ends once it has found so many letters, or has taken so many reads besides one for each partition.
const LETTERS_MAX: u64 = 100;
const READS_MAX: usize = 4;

impl QueueCalls<'_> {
    /// `made_count` is the number of letters that the queue has ever made. The earlier count is used again if nothing
    /// has changed, because reading shows as traffic of the dead letter stream.
    pub(in crate::queues) async fn count_letters(
        self,
        queue: &Arc<Queue>,
        made_count: u64,
        earlier: Option<&CountedLetters>,
    ) -> Result<CountedLetters, QueueError> {
        let now = self.node.replicas.clock.elapsed();
        let mut counted =
            CountedLetters { counted_at: now, made_count, replays: Vec::new(), waiting: LetterCount::Exactly(0) };
        let Ok(stream) = self.dead_letter_stream(queue) else { return Ok(counted) };
        for partition in &stream.partitions {
            let stream_partition = StreamPartition { stream: stream.id, partition: partition.route().partition };
            counted.replays.push(self.replays(queue, stream_partition, ScanPurpose::List).await?);
        }
        // Reading would resume the stream.
        let agreed = self.broker.agreed(stream.name.as_str());
        let is_paused = agreed.is_some_and(|stream| stream.partitions.iter().any(|partition| partition.paused));
        match earlier.filter(|earlier| earlier.made_count == made_count && earlier.replays == counted.replays) {
            Some(earlier) if is_paused || now.saturating_sub(earlier.counted_at) < KEPT_FOR => {
                counted.counted_at = earlier.counted_at;
                counted.waiting = earlier.waiting;
            }
            _ if is_paused => counted.waiting = LetterCount::AtLeast(0),
            _ => counted.waiting = self.read_and_count(queue, stream.partitions.len() + READS_MAX).await?,
        }
        Ok(counted)
    }

    async fn read_and_count(self, queue: &Arc<Queue>, reads_max: usize) -> Result<LetterCount, QueueError> {
        let mut count = 0;
        let mut from = DeadLetterCursor::default();
        for _ in 0..reads_max {
            let request = ReadDeadLetters { queue: Arc::clone(queue), filter: DeadLetterFilter::default(), from };
            let found = self.scan(&request, ScanPurpose::List).await?.found;
            count += found.letters.len() as u64;
            match found.next {
                None => return Ok(LetterCount::Exactly(count)),
                Some(_) if count >= LETTERS_MAX => break,
                Some(next) => from = next,
            }
        }
        Ok(LetterCount::AtLeast(count))
    }
}
