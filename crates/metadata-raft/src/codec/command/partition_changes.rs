//! Encodes the command that changes many partitions.

use liftbridge_proto::v1::{self, partition_change_command::Change as Wire};

use super::operations::{decode_move, encode_move};
use super::{decode_give_way, decode_in_sync, encode_give_way, encode_in_sync};
use crate::codec::DecodeError;
use crate::command::PartitionChange;

pub(super) fn encode(changes: &[PartitionChange]) -> v1::ChangePartitionsCommand {
    let changes = changes.iter().map(|change| match change {
        PartitionChange::InSync(change) => Wire::InSync(encode_in_sync(change)),
        PartitionChange::Leader(change) => Wire::Leader(encode_move(change)),
        PartitionChange::GiveWay(change) => Wire::GiveWay(encode_give_way(change)),
    });
    v1::ChangePartitionsCommand { changes: changes.map(|it| v1::PartitionChangeCommand { change: Some(it) }).collect() }
}

pub(super) fn decode(wire: v1::ChangePartitionsCommand) -> Result<Vec<PartitionChange>, DecodeError> {
    let changes = wire.changes.into_iter().map(|wire| match wire.change {
        Some(Wire::InSync(wire)) => decode_in_sync(wire).map(PartitionChange::InSync),
        Some(Wire::Leader(wire)) => decode_move(wire).map(PartitionChange::Leader),
        Some(Wire::GiveWay(wire)) => decode_give_way(wire).map(PartitionChange::GiveWay),
        None => Err(DecodeError::UnknownKind { message: "change of a partition" }),
    });
    changes.collect()
}
