//! Chooses the preferred leader of a partition. This file checks the request. The present leader then moves the
//! leadership, see `follow/handover.rs`.

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft as metadata;
use liftbridge_metadata_raft::{Command, Rejection};

use crate::broker::AdminCalls;
use crate::errors::PreferLeaderError;
use crate::requests::PreferLeader;

impl AdminCalls<'_> {
    /// Makes a replica the preferred leader: from now on it leads whenever it is in sync and the controller hears
    /// from it. Returns when that is committed. If the replica can lead now, the leadership moves within seconds, and
    /// no publish fails because of that.
    ///
    /// # Errors
    /// See [`PreferLeaderError`].
    #[boxed]
    pub async fn prefer_leader(self, request: Authorized<PreferLeader>) -> Result<(), PreferLeaderError> {
        let PreferLeader { stream, partition, leader } = request.into_request();
        let (partition, agreed) =
            self.broker.agreed_partition(&stream, partition).ok_or(PreferLeaderError::NotFound)?;
        let Some(preferred) = agreed.staying().find(|replica| replica.as_str() == leader).cloned() else {
            return Err(PreferLeaderError::NoReplica { leader, replicas: agreed.staying().cloned().collect() });
        };
        let command = Command::PreferLeader(metadata::PreferLeader { partition, leader: preferred });
        self.broker.reach(command).await.map_err(|error| {
            error.translate(PreferLeaderError::Metadata, |rejection| match rejection {
                // The stream was deleted in the meantime.
                Rejection::StreamNotFound | Rejection::PartitionNotFound => Some(PreferLeaderError::NotFound),
                _ => None,
            })
        })
    }
}
