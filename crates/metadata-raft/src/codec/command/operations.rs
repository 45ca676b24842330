//! Encodes the commands that move leaders, maintain brokers and finalize upgrades.

use liftbridge_proto::v1;
use liftbridge_types::PartitionEpoch;

use super::{decode_life, decode_partition, encode_life, encode_partition};
use crate::codec::{DecodeError, broker_id};
use crate::command::{FinalizeUpgrade, MoveLeader, SetMaintenance};

pub(super) fn encode_move(MoveLeader { partition, epoch, to, leaves }: &MoveLeader) -> v1::MoveLeaderCommand {
    let partition = Some(encode_partition(partition));
    v1::MoveLeaderCommand { partition, epoch: epoch.get(), to: to.as_str().to_owned(), leaves: *leaves }
}

pub(super) fn decode_move(wire: v1::MoveLeaderCommand) -> Result<MoveLeader, DecodeError> {
    let (partition, to) = (decode_partition(wire.partition)?, broker_id(&wire.to)?);
    Ok(MoveLeader { partition, epoch: PartitionEpoch::new(wire.epoch), to, leaves: wire.leaves })
}

pub(super) fn encode_moves(moves: &[MoveLeader]) -> v1::MoveLeadersCommand {
    v1::MoveLeadersCommand { moves: moves.iter().map(encode_move).collect() }
}

pub(super) fn decode_moves(wire: v1::MoveLeadersCommand) -> Result<Vec<MoveLeader>, DecodeError> {
    wire.moves.into_iter().map(decode_move).collect()
}

pub(super) fn encode_finalize(command: &FinalizeUpgrade) -> v1::FinalizeUpgradeCommand {
    v1::FinalizeUpgradeCommand { level: command.level, brokers: command.brokers.iter().map(encode_life).collect() }
}

pub(super) fn decode_finalize(wire: &v1::FinalizeUpgradeCommand) -> Result<FinalizeUpgrade, DecodeError> {
    Ok(FinalizeUpgrade { level: wire.level, brokers: wire.brokers.iter().map(decode_life).collect::<Result<_, _>>()? })
}

pub(super) fn encode_maintenance(command: &SetMaintenance) -> v1::SetMaintenanceCommand {
    v1::SetMaintenanceCommand { id: command.id.as_str().to_owned(), on: command.is_on }
}

pub(super) fn decode_maintenance(wire: &v1::SetMaintenanceCommand) -> Result<SetMaintenance, DecodeError> {
    Ok(SetMaintenance { id: broker_id(&wire.id)?, is_on: wire.on })
}
