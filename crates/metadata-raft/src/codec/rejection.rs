//! Encodes rejections for a server that had another one propose a command.

use liftbridge_access_wire::Wire as _;
use liftbridge_auth::AccessRejection;
use liftbridge_proto::v1::{self, metadata_rejection::Reason as Wire};
use liftbridge_types::GroupEpoch;
use prost::Message;

use super::{DecodeError, broker_id};
use crate::rejection::Rejection;

const NOTHING: v1::RejectedEmpty = v1::RejectedEmpty {};

/// Encodes a rejection.
pub(crate) fn encode_rejection(rejection: Rejection) -> Vec<u8> {
    let number = |asked, given| v1::RejectedNumber { asked, given };
    let reason = match rejection {
        Rejection::NoPartitions => Wire::NoPartitions(NOTHING),
        Rejection::TooManyPartitions { partitions, limit } => Wire::TooManyPartitions(number(partitions, limit)),
        Rejection::NotMorePartitions { present } => Wire::NotMorePartitions(present),
        Rejection::NoReplicas { factor } => Wire::NoReplicas(factor),
        Rejection::TooManyReplicas { factor, brokers } => Wire::TooManyReplicas(number(factor, brokers)),
        Rejection::ReplicaCount { wanted } => Wire::ReplicaCount(wanted),
        Rejection::StreamExists => Wire::StreamExists(NOTHING),
        Rejection::NotFoundForAll => Wire::NotFoundForAll(NOTHING),
        Rejection::StreamNotFound => Wire::StreamNotFound(NOTHING),
        Rejection::PartitionNotFound => Wire::PartitionNotFound(NOTHING),
        Rejection::Stale => Wire::Stale(NOTHING),
        Rejection::NotEligible { id } => Wire::NotEligible(id.as_str().to_owned()),
        Rejection::NoCandidate => Wire::NoCandidate(NOTHING),
        Rejection::HasLeader => Wire::HasLeader(NOTHING),
        Rejection::BrokerNotFound => Wire::BrokerNotFound(NOTHING),
        Rejection::BrokerRunning { id } => Wire::BrokerRunning(id.as_str().to_owned()),
        Rejection::LastInSync { id, partitions } => {
            Wire::LastInSync(v1::RejectedLastInSync { broker: id.as_str().to_owned(), partitions })
        }
        Rejection::NotAMember { id } => Wire::NotAMember(id.as_str().to_owned()),
        Rejection::FeatureLevel { needed, agreed } => Wire::FeatureLevel(number(needed, agreed)),
        Rejection::GroupNotFound => Wire::GroupNotFound(NOTHING),
        Rejection::AlreadyInGroup => Wire::AlreadyInGroup(NOTHING),
        Rejection::NotInGroup => Wire::NotInGroup(NOTHING),
        Rejection::GroupTooLarge { size, limit } => Wire::GroupTooLarge(number(size, limit)),
        Rejection::OtherCoordinator { coordinator, epoch } => Wire::OtherCoordinator(v1::RejectedCoordinator {
            coordinator: coordinator.map(|id| id.as_str().to_owned()),
            epoch: epoch.get(),
        }),
        Rejection::NoCoordinator => Wire::NoCoordinator(NOTHING),
        Rejection::ProducerOfAnother { owner } => Wire::ProducerOfAnother(owner),
        Rejection::ProducerNamesShare { held } => Wire::ProducerNamesShare(held),
        Rejection::TooManyProducerNames { limit } => Wire::TooManyProducerNames(limit),
        Rejection::TooManyQueues => Wire::TooManyQueues(NOTHING),
        Rejection::SubjectsOverlap => Wire::SubjectsOverlap(NOTHING),
        Rejection::Access(rejection) => Wire::Access(rejection.to_wire()),
    };
    v1::MetadataRejection { reason: Some(reason) }.encode_to_vec()
}

/// Decodes a rejection.
pub(crate) fn decode_rejection(bytes: &[u8]) -> Result<Rejection, DecodeError> {
    let message = v1::MetadataRejection::decode(bytes)?;
    Ok(match message.reason.ok_or(DecodeError::UnknownKind { message: "rejection" })? {
        Wire::NoPartitions(_) => Rejection::NoPartitions,
        Wire::TooManyPartitions(wire) => Rejection::TooManyPartitions { partitions: wire.asked, limit: wire.given },
        Wire::NotMorePartitions(present) => Rejection::NotMorePartitions { present },
        Wire::NoReplicas(factor) => Rejection::NoReplicas { factor },
        Wire::TooManyReplicas(wire) => Rejection::TooManyReplicas { factor: wire.asked, brokers: wire.given },
        Wire::ReplicaCount(wanted) => Rejection::ReplicaCount { wanted },
        Wire::StreamExists(_) => Rejection::StreamExists,
        Wire::NotFoundForAll(_) => Rejection::NotFoundForAll,
        Wire::StreamNotFound(_) => Rejection::StreamNotFound,
        Wire::PartitionNotFound(_) => Rejection::PartitionNotFound,
        Wire::Stale(_) => Rejection::Stale,
        Wire::NotEligible(id) => Rejection::NotEligible { id: broker_id(&id)? },
        Wire::NoCandidate(_) => Rejection::NoCandidate,
        Wire::HasLeader(_) => Rejection::HasLeader,
        Wire::BrokerNotFound(_) => Rejection::BrokerNotFound,
        Wire::BrokerRunning(id) => Rejection::BrokerRunning { id: broker_id(&id)? },
        Wire::LastInSync(wire) => Rejection::LastInSync { id: broker_id(&wire.broker)?, partitions: wire.partitions },
        Wire::NotAMember(id) => Rejection::NotAMember { id: broker_id(&id)? },
        Wire::FeatureLevel(wire) => Rejection::FeatureLevel { needed: wire.asked, agreed: wire.given },
        Wire::GroupNotFound(_) => Rejection::GroupNotFound,
        Wire::AlreadyInGroup(_) => Rejection::AlreadyInGroup,
        Wire::NotInGroup(_) => Rejection::NotInGroup,
        Wire::GroupTooLarge(wire) => Rejection::GroupTooLarge { size: wire.asked, limit: wire.given },
        Wire::OtherCoordinator(wire) => Rejection::OtherCoordinator {
            coordinator: wire.coordinator.as_deref().map(broker_id).transpose()?,
            epoch: GroupEpoch::new(wire.epoch),
        },
        Wire::NoCoordinator(_) => Rejection::NoCoordinator,
        Wire::ProducerOfAnother(owner) => Rejection::ProducerOfAnother { owner },
        Wire::ProducerNamesShare(held) => Rejection::ProducerNamesShare { held },
        Wire::TooManyProducerNames(limit) => Rejection::TooManyProducerNames { limit },
        Wire::TooManyQueues(_) => Rejection::TooManyQueues,
        Wire::SubjectsOverlap(_) => Rejection::SubjectsOverlap,
        Wire::Access(wire) => Rejection::Access(AccessRejection::from_wire(wire)?),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_commands::broker;

    #[test]
    fn every_rejection_comes_out_as_it_went_in() {
        let id = broker("a");
        let rejections = [
            Rejection::NoPartitions,
            Rejection::TooManyPartitions { partitions: 9, limit: 8 },
            Rejection::NoReplicas { factor: 0 },
            Rejection::TooManyReplicas { factor: 4, brokers: 3 },
            Rejection::ReplicaCount { wanted: 3 },
            Rejection::StreamExists,
            Rejection::NotFoundForAll,
            Rejection::StreamNotFound,
            Rejection::PartitionNotFound,
            Rejection::Stale,
            Rejection::NotEligible { id: id.clone() },
            Rejection::NoCandidate,
            Rejection::HasLeader,
            Rejection::BrokerNotFound,
            Rejection::BrokerRunning { id: id.clone() },
            Rejection::LastInSync { id: id.clone(), partitions: 3 },
            Rejection::NotAMember { id: id.clone() },
            Rejection::FeatureLevel { needed: 2, agreed: 1 },
            Rejection::GroupNotFound,
            Rejection::AlreadyInGroup,
            Rejection::NotInGroup,
            Rejection::GroupTooLarge { size: 9, limit: 8 },
            Rejection::OtherCoordinator { coordinator: Some(id), epoch: GroupEpoch::new(7) },
            Rejection::OtherCoordinator { coordinator: None, epoch: GroupEpoch::new(7) },
            Rejection::NoCoordinator,
            Rejection::ProducerOfAnother { owner: "ada".into() },
            Rejection::TooManyProducerNames { limit: 9 },
            Rejection::ProducerNamesShare { held: 9 },
        ];
        for rejection in rejections {
            assert_eq!(decode_rejection(&encode_rejection(rejection.clone())), Ok(rejection));
        }
    }

    #[test]
    fn bytes_that_are_no_rejection_are_refused() {
        let whole = encode_rejection(Rejection::NotEligible { id: broker("a") });
        for end in 0..whole.len() {
            decode_rejection(&whole[..end]).unwrap_err();
        }
        let odd = v1::MetadataRejection { reason: Some(Wire::NotEligible("a/b".to_owned())) };
        decode_rejection(&odd.encode_to_vec()).unwrap_err();
    }
}
