//! Encodes moves, disks and the settings of balancing, for commands and for snapshots.

use std::num::NonZero;
use std::sync::Arc;

use liftbridge_proto::v1::{self, cancel_moves_command::Selection};
use liftbridge_types::{BrokerId, StreamId};

use super::command::{decode_life, decode_partition, encode_life, encode_partition};
use super::{DecodeError, broker_id, partition_id};
use crate::command::{MoveSelection, SetBalancing, SetDisk};
use crate::log_index::LogIndex;
use crate::state::{
    Balancing, Disk, DiskSpace, DiskSpeed, Move, MoveOrigin, MoveReason, MoveStage, Moves, PartitionKey, PlacementState,
};

fn encode_move(one: &Move) -> v1::ReplicaMoveState {
    v1::ReplicaMoveState {
        partition: Some(encode_partition(&one.partition)),
        from: one.from.iter().map(BrokerId::to_string).collect(),
        to: one.to.iter().map(BrokerId::to_string).collect(),
        reason: one.reason.name().to_owned(),
        running: one.stage == MoveStage::Running,
        automatic: one.origin == MoveOrigin::Balancer,
    }
}

fn decode_move(wire: v1::ReplicaMoveState) -> Result<Move, DecodeError> {
    let brokers = |ids: &[String]| ids.iter().map(|id| broker_id(id)).collect::<Result<Arc<[BrokerId]>, _>>();
    let reason = MoveReason::ALL.into_iter().find(|reason| reason.name() == wire.reason);
    Ok(Move {
        partition: decode_partition(wire.partition)?,
        from: brokers(&wire.from)?,
        to: brokers(&wire.to)?,
        reason: reason.ok_or(DecodeError::UnknownKind { message: "reason for a move" })?,
        stage: if wire.running { MoveStage::Running } else { MoveStage::Queued },
        origin: if wire.automatic { MoveOrigin::Balancer } else { MoveOrigin::Operator },
    })
}

pub(super) fn encode_moves(moves: &[Move]) -> v1::QueueMovesCommand {
    v1::QueueMovesCommand { moves: moves.iter().map(encode_move).collect() }
}

pub(super) fn decode_moves(wire: v1::QueueMovesCommand) -> Result<Vec<Move>, DecodeError> {
    wire.moves.into_iter().map(decode_move).collect()
}

pub(super) fn encode_selection(selection: &MoveSelection) -> v1::CancelMovesCommand {
    let selection = match selection {
        MoveSelection::All => Selection::All(true),
        MoveSelection::OfStream(id) => Selection::StreamId(id.get()),
        MoveSelection::OfPartition(name) => Selection::Partition(encode_partition(name)),
        MoveSelection::ToBroker(id) => Selection::ToBroker(id.to_string()),
        MoveSelection::QueuedAutomatic => Selection::QueuedAutomatic(true),
    };
    v1::CancelMovesCommand { selection: Some(selection) }
}

pub(super) fn decode_selection(wire: v1::CancelMovesCommand) -> Result<MoveSelection, DecodeError> {
    Ok(match wire.selection.ok_or(DecodeError::UnknownKind { message: "selection of moves" })? {
        Selection::All(_) => MoveSelection::All,
        Selection::StreamId(id) => MoveSelection::OfStream(StreamId::new(id)),
        Selection::Partition(name) => MoveSelection::OfPartition(decode_partition(Some(name))?),
        Selection::ToBroker(id) => MoveSelection::ToBroker(broker_id(&id)?),
        Selection::QueuedAutomatic(_) => MoveSelection::QueuedAutomatic,
    })
}

pub(super) fn encode_settings(command: SetBalancing) -> v1::SetBalancingCommand {
    v1::SetBalancingCommand {
        on: command.is_on,
        bytes_per_second: command.bytes_per_second,
        moves_per_server: command.moves_per_server.map(NonZero::get),
    }
}

pub(super) fn decode_settings(wire: v1::SetBalancingCommand) -> Result<SetBalancing, DecodeError> {
    Ok(SetBalancing {
        is_on: wire.on,
        bytes_per_second: wire.bytes_per_second,
        moves_per_server: wire.moves_per_server.map(moves_per_server).transpose()?,
    })
}

fn moves_per_server(count: u32) -> Result<NonZero<u32>, DecodeError> {
    NonZero::new(count).ok_or(DecodeError::OutOfRange { field: "moves per server", value: 0 })
}

/// `None` for the default, so that snapshots of lower feature levels keep their bytes.
pub(super) fn encode_disk(disk: Disk) -> Option<v1::BrokerDiskState> {
    (disk != Disk::default()).then(|| v1::BrokerDiskState {
        speed: match disk.speed {
            DiskSpeed::Normal => 0,
            DiskSpeed::Slow => 1,
            DiskSpeed::Hung => 2,
        },
        full: disk.is_full,
        capacity_bytes: disk.space.map(|space| space.capacity_bytes),
        used_bytes: disk.space.map_or(0, |space| space.used_bytes),
    })
}

pub(super) fn decode_disk(wire: Option<v1::BrokerDiskState>) -> Result<Disk, DecodeError> {
    let wire = wire.unwrap_or_default();
    let speed = match wire.speed {
        0 => DiskSpeed::Normal,
        1 => DiskSpeed::Slow,
        2 => DiskSpeed::Hung,
        other => return Err(DecodeError::OutOfRange { field: "disk speed", value: other.into() }),
    };
    let space = wire.capacity_bytes.map(|capacity_bytes| DiskSpace { capacity_bytes, used_bytes: wire.used_bytes });
    Ok(Disk { speed, is_full: wire.full, space })
}

pub(super) fn encode_set_disk(command: &SetDisk) -> v1::SetDiskCommand {
    v1::SetDiskCommand { broker: Some(encode_life(&command.broker)), disk: encode_disk(command.disk) }
}

pub(super) fn decode_set_disk(wire: v1::SetDiskCommand) -> Result<SetDisk, DecodeError> {
    let broker = decode_life(&wire.broker.ok_or(DecodeError::Missing { field: "broker" })?)?;
    Ok(SetDisk { broker, disk: decode_disk(wire.disk)? })
}

/// `None` for the default, so that snapshots of lower feature levels keep their bytes.
pub(super) fn encode_state(state: &PlacementState) -> Option<v1::PlacementState> {
    let pin =
        |key: &PartitionKey| v1::PinnedPartitionState { stream_id: key.stream.get(), partition: key.partition.get() };
    (*state != PlacementState::default()).then(|| v1::PlacementState {
        balancing: state.balancing.is_on,
        bytes_per_second: state.balancing.bytes_per_second.map_or(0, NonZero::get),
        moves_per_server: state.balancing.moves_per_server.get(),
        moves: state.moves.iter().map(encode_move).collect(),
        pinned: state.pinned.iter().map(pin).collect(),
        cancelled_at: state.cancelled_at.get(),
        few_voters: state.has_few_voters,
    })
}

pub(super) fn decode_state(wire: Option<v1::PlacementState>) -> Result<PlacementState, DecodeError> {
    let Some(wire) = wire else { return Ok(PlacementState::default()) };
    let mut moves = Moves::default();
    for one in wire.moves {
        moves.insert(decode_move(one)?);
    }
    let pin = |pin: v1::PinnedPartitionState| {
        partition_id(pin.partition).map(|partition| PartitionKey { stream: StreamId::new(pin.stream_id), partition })
    };
    Ok(PlacementState {
        balancing: Balancing {
            is_on: wire.balancing,
            bytes_per_second: NonZero::new(wire.bytes_per_second),
            moves_per_server: moves_per_server(wire.moves_per_server)?,
        },
        moves,
        pinned: wire.pinned.into_iter().map(pin).collect::<Result<_, _>>()?,
        cancelled_at: LogIndex::new(wire.cancelled_at),
        has_few_voters: wire.few_voters,
    })
}
