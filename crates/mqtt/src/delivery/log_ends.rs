//! Asks a leader where its log ends, and how much of it is still what a reader has seen.
//!
//! After an unclean election, other messages can have the offsets that a session has passed. So a session or a tail
//! reads only under one leader epoch, and asks this question before it goes on under the next.

use std::time::Duration;

use liftbridge_broker::{FetchError, FetchGoal, Fetched, Isolation, MessageSource, StartPosition};
use liftbridge_mqtt_state::EpochOffset;
use liftbridge_types::{LeaderEpoch, Offset};
use tokio::time::{Instant, sleep, timeout_at};

use super::topic_partition::TopicPartition;

const RETRY_PAUSE: Duration = Duration::from_millis(50);
pub(super) const LEADER_CHANGES: &str = "its leader is changing";

/// The answer of a leader.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogEnds {
    pub(super) epoch: LeaderEpoch,
    /// Where a new subscription begins. This is also after the records that an open transaction holds back.
    pub(super) committed: Offset,
    /// What the reader has seen before this offset is still there.
    pub(super) unchanged: Offset,
}

impl TopicPartition {
    pub(super) async fn ends(&self, seen: Option<EpochOffset>) -> Result<LogEnds, FetchError> {
        let fetched = self
            .end_of_epoch(seen.unwrap_or(EpochOffset { epoch: LeaderEpoch::new(u64::MAX), offset: Offset::MAX }))
            .await?;
        if fetched.is_damaged {
            return Err(FetchError::unavailable(
                &"damage hides what its leader has kept: repair or trim the partition",
            ));
        }
        let epoch = fetched.leader_epoch.filter(|epoch| seen.is_none_or(|it| it.epoch <= *epoch));
        let epoch = epoch.ok_or_else(|| FetchError::unavailable(&LEADER_CHANGES))?;
        Ok(LogEnds { epoch, committed: fetched.high_watermark, unchanged: fetched.next })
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
        let mut found = self.end_of_epoch(EpochOffset { epoch, offset: first.next() }).await?;
        if found.next > first {
            found = self.end_of_epoch(EpochOffset { epoch, offset: Offset::MAX }).await?;
        }
        // The search ends at the start of the log if it finds nothing, and retention may have moved that meanwhile.
        let first = self.fetch(StartPosition::Earliest, Isolation::ReadUncommitted, FetchGoal::Position).await?.start;
        Ok(if found.next > first && !found.is_damaged { found.next } else { Offset::ZERO })
    }

    async fn end_of_epoch(&self, EpochOffset { epoch, offset }: EpochOffset) -> Result<Fetched, FetchError> {
        let start = StartPosition::Offset(offset.get().try_into().unwrap_or(i64::MAX));
        self.fetch(start, Isolation::ReadUncommitted, FetchGoal::EndOfEpoch(epoch)).await
    }
}
