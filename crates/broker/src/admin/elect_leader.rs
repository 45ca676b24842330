//! Elects a leader for a partition that has none. Records that only lost servers had are given up. The cluster
//! decides; this file translates its refusals.

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{Command, ElectUnclean, Rejection};
use liftbridge_types::BrokerId;

use crate::broker::AdminCalls;
use crate::errors::{ElectLeaderError, NotAgreed};
use crate::requests::ElectLeader;

impl AdminCalls<'_> {
    /// Makes a replica lead a partition that has no leader, with the records that the replica has. Committed messages
    /// that it lacks are lost. Returns the leader; `None` if the partition has lost it again.
    ///
    /// # Errors
    /// See [`ElectLeaderError`].
    #[boxed]
    pub async fn elect_leader(self, request: Authorized<ElectLeader>) -> Result<Option<BrokerId>, ElectLeaderError> {
        let ElectLeader { stream, partition, leader } = request.into_request();
        let (name, agreed) = self.broker.agreed_partition(&stream, partition).ok_or(ElectLeaderError::NotFound)?;
        let replicas = &agreed.replicas;
        let to = match leader {
            None => None,
            Some(leader) => match replicas.iter().find(|replica| replica.as_str() == leader) {
                Some(replica) => Some(replica.clone()),
                None => return Err(ElectLeaderError::NoReplica { leader, replicas: replicas.to_vec() }),
            },
        };
        let command = Command::ElectUnclean(ElectUnclean { partition: name, to: to.clone() });
        self.broker.reach(command).await.map_err(|error| refused(error, to, replicas))?;
        Ok(self.broker.agreed_partition(&stream, partition).and_then(|(_, agreed)| agreed.leader))
    }
}

fn refused(error: NotAgreed, to: Option<BrokerId>, replicas: &[BrokerId]) -> ElectLeaderError {
    error.translate(ElectLeaderError::Metadata, |rejection| match rejection {
        Rejection::HasLeader => Some(ElectLeaderError::HasLeader),
        Rejection::NoCandidate => Some(match to {
            Some(leader) => ElectLeaderError::NotHeardOf { leader },
            None => ElectLeaderError::NoLiveReplica { replicas: replicas.to_vec() },
        }),
        // The stream was deleted in the meantime.
        Rejection::StreamNotFound | Rejection::PartitionNotFound => Some(ElectLeaderError::NotFound),
        _ => None,
    })
}
