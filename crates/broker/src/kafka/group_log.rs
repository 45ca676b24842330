//! The stream `__kafka_groups`. The leader of each partition coordinates the groups whose records are there.

use std::pin::pin;
use std::sync::Arc;

use liftbridge_auth::Authorized;
use liftbridge_commitlog::Record;
use liftbridge_metadata_raft::Stream;
use liftbridge_partition::{GoOn, Publish, PublishOutcome, PublishReply, StartPosition, StopPosition, SubscriptionEnd};
use liftbridge_types::{AckPolicy, KAFKA_GROUPS, Message};
use thiserror::Error;
use tokio::sync::oneshot;

use super::led_partition::{LedPartition, NotLed};
use crate::broker::KafkaCalls;
use crate::publish::Burst;
use crate::streams::{GROUPS_OF_KAFKA, make_own_stream};

/// Why groups have no log.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum GroupLogError {
    /// An earlier release let a user create a stream with this name.
    #[error("a user has created the stream `{KAFKA_GROUPS}`: delete it, because Kafka's groups need the name")]
    Taken,
    /// The stream cannot be created or read at the moment.
    #[error("{0}")]
    Unavailable(String),
}

/// One partition of the stream, for one leadership of this server.
#[derive(Clone, Debug)]
pub struct GroupLog(LedPartition);

impl KafkaCalls<'_> {
    /// The stream, if it exists.
    pub fn groups_stream(self) -> Option<Arc<Stream>> {
        self.stream(KAFKA_GROUPS).filter(|_| self.broker.is_servers_stream(KAFKA_GROUPS))
    }

    /// The stream. Creates it when the first group needs it.
    ///
    /// # Errors
    /// See [`GroupLogError`].
    pub async fn make_groups_stream(self) -> Result<Arc<Stream>, GroupLogError> {
        let stream = GROUPS_OF_KAFKA.definition(self.now());
        make_own_stream(self.node, stream).await.map_err(|error| GroupLogError::Unavailable(error.to_string()))?;
        self.groups_stream().ok_or(GroupLogError::Taken)
    }

    /// A partition of the stream, if this server leads it.
    ///
    /// # Errors
    /// See [`NotLed`].
    pub fn group_log(self, partition: i32) -> Result<GroupLog, NotLed> {
        self.groups_stream().ok_or(NotLed::NotFound)?;
        self.led(&Authorized::internal(()), KAFKA_GROUPS, partition).map(GroupLog)
    }
}

impl GroupLog {
    /// The partition.
    pub fn partition(&self) -> &LedPartition {
        &self.0
    }

    /// Waits until the whole log is committed, and hands all its records to `take`. The caller appends nothing before.
    ///
    /// # Errors
    /// When the leadership ends, or the log cannot be read.
    pub async fn replay(&self, mut take: impl FnMut(&Record)) -> Result<(), GroupLogError> {
        let unavailable = |reason: &dyn ToString| GroupLogError::Unavailable(reason.to_string());
        loop {
            let changed = pin!(self.0.changed());
            let status = self.0.status();
            if !self.0.is_still_led() {
                return Err(unavailable(&"the leadership has ended"));
            }
            if status.high_watermark >= status.log_end {
                break;
            }
            changed.await;
        }
        let (replica, mut start) = (&self.0.replica, StartPosition::Earliest);
        loop {
            let subscription = replica.subscribe_unbounded(start, StopPosition::OnCancel).await;
            let mut subscription = subscription.map_err(|error| unavailable(&error))?;
            start = loop {
                match subscription.next_committed().await {
                    Ok(records) if records.is_empty() => return Ok(()),
                    Ok(records) => records.iter().for_each(&mut take),
                    // No replica has these records, and the other groups have to go on.
                    Err(SubscriptionEnd::DataLoss { start, last, go_on: GoOn::Upward(next), .. }) => {
                        tracing::error!(partition = %replica.route().partition, first = %start, %last,
                            "records of `{KAFKA_GROUPS}` are lost: groups return to the offsets that they committed before");
                        break StartPosition::Offset(i64::try_from(next.get()).unwrap_or(i64::MAX));
                    }
                    Err(end) => return Err(unavailable(&end)),
                }
            };
        }
    }

    /// Hands messages to the partition, in their order. Each is refused unless this leadership still lasts. The
    /// outcomes come with the commits.
    pub async fn append(&self, messages: Vec<Message>) -> Vec<oneshot::Receiver<PublishOutcome>> {
        let LedPartition { broker, target, epoch, .. } = &self.0;
        let (stream, mut outcomes) = (Arc::<str>::from(KAFKA_GROUPS), Vec::with_capacity(messages.len()));
        for message in messages {
            let (reply, outcome) = PublishReply::one();
            outcomes.push(outcome);
            let request = Publish::new(Arc::clone(&stream), target.id.to_wire(), message, AckPolicy::All);
            Burst::of(None, request, reply).hand_over(broker, &target.partition, Some(*epoch)).await;
        }
        outcomes
    }
}
