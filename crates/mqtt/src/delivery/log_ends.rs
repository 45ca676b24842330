//! Where a partition ends for a session: now, and after a restore.

use std::time::Duration;

use liftbridge_broker::{FetchError, FetchGoal, Isolation, LogEnds, MessageSource, StartPosition};
use liftbridge_mqtt_state::EpochOffset;
use liftbridge_types::{LeaderEpoch, Offset};
use tokio::time::{Instant, sleep, timeout_at};

use super::topic_partition::TopicPartition;

const RETRY_PAUSE: Duration = Duration::from_millis(50);
pub(super) const LEADER_CHANGES: &str = "its leader is changing";

impl TopicPartition {
    pub(super) async fn ends(&self, seen: Option<EpochOffset>) -> Result<LogEnds, FetchError> {
        self.broker.mqtt().log_ends(self.key, seen).await
    }

    /// Asks again until the deadline.
    pub(super) async fn ends_by(&self, seen: Option<EpochOffset>, deadline: Instant) -> Result<LogEnds, FetchError> {
        loop {
            match timeout_at(deadline, self.ends(seen)).await {
                Ok(Err(FetchError::Unavailable { .. })) if Instant::now() + RETRY_PAUSE < deadline => {
                    sleep(RETRY_PAUSE).await
                }
                Ok(answer) => return answer,
                Err(_) => return Err(FetchError::unavailable(&"its leader does not answer")),
            }
        }
    }

    /// The end of the messages that a restore has brought, or 0.
    pub(super) async fn restored_end(&self) -> Result<Offset, FetchError> {
        if self.source == MessageSource::Mount {
            return Ok(Offset::ZERO);
        }
        // The first leader epoch of a stream is its id. Only restored messages have earlier ones.
        let epoch = LeaderEpoch::new(self.key.stream.get().saturating_sub(1));
        let first = self.fetch(StartPosition::Earliest, Isolation::ReadUncommitted, FetchGoal::Position).await?.start;
        // The first message usually spares a search of the whole archive.
        let mut found = self.broker.mqtt().end_of_epoch(self.key, EpochOffset { epoch, offset: first.next() }).await?;
        if found.next > first {
            found = self.broker.mqtt().end_of_epoch(self.key, EpochOffset { epoch, offset: Offset::MAX }).await?;
        }
        // The search ends at the start of the log if it finds nothing, and retention may have moved that meanwhile.
        let first = self.fetch(StartPosition::Earliest, Isolation::ReadUncommitted, FetchGoal::Position).await?.start;
        Ok(if found.next > first && !found.is_damaged { found.next } else { Offset::ZERO })
    }
}
