//! Encodes the settings that servers declare and agree on, and the state of tombstones.

use liftbridge_proto::v1;
use liftbridge_types::{BrokerIncarnation, Offset, PartitionEpoch, Timestamp};

use super::command::{decode_partition, encode_partition};
use super::{DecodeError, broker_id};
use crate::command::{BrokerLife, DeclareSettings, TombstonesUpdate};
use crate::log_index::LogIndex;
use crate::state::{AgreedSettings, RankedSettings, TimedEnd, Tombstones};

pub(super) fn encode_settings(settings: &RankedSettings) -> v1::RankedSettings {
    let settings = settings.iter().map(|(name, rank)| v1::RankedSetting { name: name.clone(), rank: *rank });
    v1::RankedSettings { settings: settings.collect() }
}

pub(super) fn decode_settings(wire: v1::RankedSettings) -> RankedSettings {
    wire.settings.into_iter().map(|setting| (setting.name, setting.rank)).collect()
}

pub(super) fn encode_agreed(agreed: &AgreedSettings) -> v1::AgreedSettingsState {
    v1::AgreedSettingsState {
        settings: Some(encode_settings(&agreed.ranks)),
        first_index: agreed.first_index.get(),
        changed: agreed.changed.iter().cloned().collect(),
    }
}

pub(super) fn decode_agreed(wire: v1::AgreedSettingsState) -> AgreedSettings {
    AgreedSettings {
        ranks: decode_settings(wire.settings.unwrap_or_default()),
        first_index: LogIndex::new(wire.first_index),
        changed: wire.changed.into_iter().collect(),
    }
}

pub(super) fn encode_declaration(command: &DeclareSettings) -> v1::DeclareSettingsCommand {
    v1::DeclareSettingsCommand {
        broker: command.broker.id.to_string(),
        incarnation: command.broker.incarnation.get(),
        settings: Some(encode_settings(&command.settings)),
    }
}

pub(super) fn decode_declaration(wire: v1::DeclareSettingsCommand) -> Result<DeclareSettings, DecodeError> {
    Ok(DeclareSettings {
        broker: BrokerLife { id: broker_id(&wire.broker)?, incarnation: BrokerIncarnation::new(wire.incarnation) },
        settings: decode_settings(wire.settings.unwrap_or_default()),
    })
}

pub(super) fn encode_tombstones(tombstones: &Tombstones) -> v1::TombstonesState {
    let timed = |it: TimedEnd| v1::TimedOffsetState { end: it.end.get(), at: it.at.as_nanos() };
    let copies = tombstones.copies.iter().map(|(cluster_id, progress)| v1::CopyProgressState {
        cluster_id: cluster_id.clone(),
        progress: Some(timed(*progress)),
    });
    v1::TombstonesState {
        version: tombstones.version.get(),
        removable_end: tombstones.removable_end.get(),
        waiting: tombstones.waiting.map(timed),
        copies: copies.collect(),
    }
}

pub(super) fn decode_tombstones(wire: v1::TombstonesState) -> Tombstones {
    let timed = |it: v1::TimedOffsetState| TimedEnd { end: Offset::new(it.end), at: Timestamp::from_nanos(it.at) };
    Tombstones {
        version: LogIndex::new(wire.version),
        removable_end: Offset::new(wire.removable_end),
        waiting: wire.waiting.map(timed),
        copies: wire.copies.into_iter().map(|it| (it.cluster_id, timed(it.progress.unwrap_or_default()))).collect(),
    }
}

pub(super) fn encode_updates(updates: &[TombstonesUpdate]) -> v1::UpdateTombstonesCommand {
    let encode = |update: &TombstonesUpdate| v1::TombstonesUpdate {
        partition: Some(encode_partition(&update.partition)),
        epoch: update.epoch.get(),
        tombstones: Some(encode_tombstones(&update.tombstones)),
    };
    v1::UpdateTombstonesCommand { updates: updates.iter().map(encode).collect() }
}

pub(super) fn decode_updates(wire: v1::UpdateTombstonesCommand) -> Result<Vec<TombstonesUpdate>, DecodeError> {
    let decode = |update: v1::TombstonesUpdate| {
        Ok(TombstonesUpdate {
            partition: decode_partition(update.partition)?,
            epoch: PartitionEpoch::new(update.epoch),
            tombstones: decode_tombstones(update.tombstones.unwrap_or_default()),
        })
    };
    wire.updates.into_iter().map(decode).collect()
}
