//! What a partition knows of producers and message ids.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_proto::v1;
use liftbridge_types::{Offset, PartitionId, ProducerEpoch, ProducerId, Sequence, Timestamp};

use crate::cluster::{ProducersClient, Router};
use crate::convert;
use crate::error::CallError;
use crate::retry::RetryFor;

/// What a partition remembers in order to recognise duplicates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionProducers {
    /// At most the 1,000 producers that have published last. The latest comes first.
    pub producers: Vec<ProducerInfo>,
    /// How many producers the partition knows.
    pub producer_count: u64,
    /// How many message ids it knows.
    pub message_id_count: u64,
    /// The window for message ids that the stream sets. Zero = ids are not compared.
    pub duplicate_window: Duration,
    /// The part of that window for which the server has memory.
    pub kept_window: Duration,
}

/// An idempotent producer, as one partition knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProducerInfo {
    /// Its id.
    pub id: ProducerId,
    /// The epoch of its last message.
    pub epoch: ProducerEpoch,
    /// Its name, if it has one.
    pub name: Option<String>,
    /// The sequence of its last message.
    pub last_sequence: Sequence,
    /// The offset of that message.
    pub last_offset: Offset,
    /// When that message was stored.
    pub last_time: Timestamp,
    /// Whether that message is committed. Otherwise a change of leader may still remove it.
    pub committed: bool,
}

impl PartitionProducers {
    /// With `only`, the answer has no other producer.
    pub(crate) async fn fetch(
        router: &Arc<Router>,
        (stream, partition): (&str, PartitionId),
        only: Option<ProducerId>,
    ) -> Result<Self, CallError> {
        let request = v1::DescribeProducersRequest {
            stream: stream.to_owned(),
            partition: partition.to_wire(),
            producer_id: only.map(ProducerId::get),
        };
        let call = |mut client: ProducersClient, request| async move { client.describe_producers(request).await };
        router.call_leader((stream, partition), RetryFor::Full, request, call).await.map(convert::partition_producers)
    }
}
