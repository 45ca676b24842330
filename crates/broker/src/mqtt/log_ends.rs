//! Asks a leader where its log ends, and how much of it is still what a reader has seen.
//!
//! After an unclean election, other messages can have the offsets that a session has passed. So a session or a tail
//! reads only under one leader epoch, and asks this question before it goes on under the next.

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_mqtt_state::{EpochOffset, PartitionKey};
use liftbridge_partition::{Isolation, StartPosition};
use liftbridge_types::{LeaderEpoch, Offset};

use crate::broker::MqttCalls;
use crate::requests::{Fetch, FetchError, FetchGoal, Fetched};

/// The answer of a leader.
#[derive(Clone, Copy, Debug)]
pub struct LogEnds {
    /// The epoch of that leader.
    pub epoch: LeaderEpoch,
    /// Where a new subscription begins. This is also after the records that an open transaction holds back.
    pub committed: Offset,
    /// What the reader has seen before this offset is still there.
    pub unchanged: Offset,
}

impl LogEnds {
    /// The end of all that this leader or an earlier one may have committed.
    pub(super) fn committed_in_epoch(self) -> EpochOffset {
        EpochOffset { epoch: self.epoch, offset: self.committed }
    }
}

impl MqttCalls<'_> {
    /// The ends of a partition for a reader that has read up to `seen`.
    ///
    /// # Errors
    /// While the partition's leader changes, and when damage hides the answer.
    #[boxed]
    pub async fn log_ends(self, partition: PartitionKey, seen: Option<EpochOffset>) -> Result<LogEnds, FetchError> {
        let nothing_seen = EpochOffset { epoch: LeaderEpoch::new(u64::MAX), offset: Offset::MAX };
        let fetched = self.end_of_epoch(partition, seen.unwrap_or(nothing_seen)).await?;
        if fetched.is_damaged {
            return Err(FetchError::unavailable(
                &"damage hides what its leader has kept: repair or trim the partition",
            ));
        }
        let epoch = fetched.leader_epoch.filter(|epoch| seen.is_none_or(|it| it.epoch <= *epoch));
        let epoch = epoch.ok_or_else(|| FetchError::unavailable(&"its leader is changing"))?;
        Ok(LogEnds { epoch, committed: fetched.high_watermark, unchanged: fetched.next })
    }

    /// Finds where the messages of an epoch and of the earlier ones end, but searches no further than its offset.
    ///
    /// # Errors
    /// See [`FetchError`].
    #[boxed]
    pub async fn end_of_epoch(self, partition: PartitionKey, end: EpochOffset) -> Result<Fetched, FetchError> {
        let start = StartPosition::Offset(end.offset.get().try_into().unwrap_or(i64::MAX));
        self.fetch(partition, start, Isolation::ReadUncommitted, FetchGoal::EndOfEpoch(end.epoch)).await
    }

    pub(super) async fn fetch(
        self,
        key: PartitionKey,
        start: StartPosition,
        isolation: Isolation,
        goal: FetchGoal,
    ) -> Result<Fetched, FetchError> {
        let stream = self.node.replicas.streams.get_by_id(key.stream).ok_or(FetchError::NotFound)?.name.clone();
        let fetch = Fetch { stream, stream_id: key.stream, partition: key.partition, start, isolation, goal };
        self.broker.reading().fetch(Authorized::internal(fetch)).await
    }
}
