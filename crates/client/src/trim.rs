//! Removing the oldest messages of a partition. The partition's leader decides and does it; this module sends the
//! request and retries.

use std::time::Duration;

use liftbridge_proto::v1 as wire;
use liftbridge_types::{Offset, PartitionId, Timestamp};
use tonic::Code;

use crate::client::Client;
use crate::cluster::{AdminClient, Read};
use crate::error::{PartitionName, TrimError};
use crate::retry::RetryFor;

/// The part of a partition that is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrimPoint {
    /// Messages from this offset on.
    Offset(Offset),
    /// Messages that were stored at or after this time.
    Time(Timestamp),
}

impl Client {
    /// Removes the oldest messages of a partition for good, on all replicas, even if retention would keep them.
    /// Returns the oldest offset that is left. Readers that start at the beginning get it at once. It is later than
    /// the requested one if the partition already started later.
    ///
    /// # Errors
    /// When there is no such partition, it has no leader, or not all messages before the offset are committed.
    pub async fn trim_partition(
        &self,
        stream: &str,
        partition: PartitionId,
        before: TrimPoint,
    ) -> Result<Offset, TrimError> {
        let mut tries = self.router().limits().tries(RetryFor::Full);
        loop {
            let error = match self.trim_once(tries.time_left(), stream, partition, before).await {
                Ok(start) => return Ok(start),
                Err(error) => error,
            };
            // Trimming twice has the same effect as trimming once.
            if !error.retryable() || !tries.go_on() {
                return Err(error);
            }
            tries.pause().await;
            // If this fails, the next try reports the error.
            let _ = self.router().refresh(stream).await;
        }
    }

    async fn trim_once(
        &self,
        time: Duration,
        stream: &str,
        partition: PartitionId,
        before: TrimPoint,
    ) -> Result<Offset, TrimError> {
        let leader = self.router().read_address(stream, partition, Read::Leader).await?;
        let before = match before {
            TrimPoint::Offset(offset) => wire::trim_partition_request::Before::Offset(offset.get()),
            TrimPoint::Time(time) => wire::trim_partition_request::Before::Time(time.as_nanos()),
        };
        let (stream_name, number) = (stream.to_owned(), partition.to_wire());
        let request = wire::TrimPartitionRequest { stream: stream_name, partition: number, before: Some(before) };
        let call = self.router().call_within(time, &leader, request, |mut admin: AdminClient, request| async move {
            admin.trim_partition(request).await
        });
        let name = || PartitionName::new(stream, partition);
        call.await.map(|response| Offset::new(response.log_start)).map_err(|error| match error.code {
            Code::NotFound => TrimError::NotFound(name()),
            Code::FailedPrecondition => TrimError::NotLeader(name()),
            Code::InvalidArgument => TrimError::Refused { partition: name(), reason: error.message },
            _ => TrimError::Call(error),
        })
    }
}

#[cfg(test)]
mod tests {
    use tonic::Status;

    use super::*;
    use crate::testing::MockBroker;

    #[tokio::test]
    async fn the_leader_is_asked_wherever_it_has_moved_and_what_is_not_committed_stays() {
        let broker = MockBroker::start().await;
        broker.has_stream("foo", 1);
        broker.script().admin.trims.extend([
            Err(Status::failed_precondition("partition is led by `b`")),
            Ok(wire::TrimPartitionResponse { log_start: 7 }),
            Err(Status::invalid_argument("offset 9 is beyond the high watermark, 8")),
        ]);
        let (client, partition) = (broker.client().await, PartitionId::new(0).unwrap());
        let trimmed = client.trim_partition("foo", partition, TrimPoint::Offset(Offset::new(5))).await;
        assert_eq!(trimmed, Ok(Offset::new(7)));
        let refused = client.trim_partition("foo", partition, TrimPoint::Time(Timestamp::from_nanos(3))).await;
        assert!(matches!(refused, Err(TrimError::Refused { .. })), "{refused:?}");
        let asked: Vec<_> = broker.script().admin.trimmed.iter().map(|request| request.before).collect();
        let (offset, time) =
            (wire::trim_partition_request::Before::Offset(5), wire::trim_partition_request::Before::Time(3));
        assert_eq!(asked, [Some(offset), Some(offset), Some(time)]);
    }
}
