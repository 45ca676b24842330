//! Encodes the commands that choose which brokers keep which replicas.

use liftbridge_proto::v1;

use super::{decode_partition, encode_partition, stream_name};
use crate::codec::{DecodeError, broker_id};
use crate::command::{AssignReplicas, DrainBroker, SetReplicaCount};

pub(super) fn encode_assign(AssignReplicas { partition, replicas }: &AssignReplicas) -> v1::AssignReplicasCommand {
    let replicas = replicas.iter().map(|id| id.as_str().to_owned()).collect();
    v1::AssignReplicasCommand { partition: Some(encode_partition(partition)), replicas }
}

pub(super) fn decode_assign(wire: v1::AssignReplicasCommand) -> Result<AssignReplicas, DecodeError> {
    let replicas = wire.replicas.iter().map(|id| broker_id(id)).collect::<Result<_, _>>()?;
    Ok(AssignReplicas { partition: decode_partition(wire.partition)?, replicas })
}

pub(super) fn encode_count(SetReplicaCount { name, count }: &SetReplicaCount) -> v1::SetReplicaCountCommand {
    v1::SetReplicaCountCommand { stream: name.as_str().to_owned(), count: *count }
}

pub(super) fn decode_count(wire: &v1::SetReplicaCountCommand) -> Result<SetReplicaCount, DecodeError> {
    Ok(SetReplicaCount { name: stream_name(&wire.stream)?, count: wire.count })
}

pub(super) fn encode_drain(DrainBroker { id, drained }: &DrainBroker) -> v1::DrainBrokerCommand {
    v1::DrainBrokerCommand { id: id.as_str().to_owned(), drained: *drained }
}

pub(super) fn decode_drain(wire: &v1::DrainBrokerCommand) -> Result<DrainBroker, DecodeError> {
    Ok(DrainBroker { id: broker_id(&wire.id)?, drained: wire.drained })
}
