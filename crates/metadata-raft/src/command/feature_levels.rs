//! The feature level that each command needs.

use liftbridge_auth::AccessChange;
use liftbridge_types::{
    JetStreamSettings, SchemaSettings, SettingDefinition, SettingOverrides, StreamSetting, TopicConfigs,
};

use super::{
    ACCESS_LEVEL, ARCHIVE_LEVEL, BALANCING_LEVEL, Command, DeleteStream, HOUSEKEEPING_LEVEL, JETSTREAM_LEVEL,
    KAFKA_LEVEL, LINK_VERSIONS_LEVEL, LINKS_LEVEL, NETWORK_LEVEL, OPERATIONS_LEVEL, OWNERS_LEVEL, OpenProducer,
    PRODUCERS_LEVEL, QUEUE_OWNERS_LEVEL, QUEUES_LEVEL, REMOVALS_LEVEL, REPAIRS_LEVEL, SCHEMAS_LEVEL, TABLES_LEVEL,
    TrimPartition, archive, links, operations,
};

impl Command {
    /// The feature level that the cluster must have reached before this command may be used.
    pub fn feature_level(&self) -> u32 {
        match self {
            // These commands raise the level. They are proposed only when every server understands the new one.
            Self::SetFeatureLevel(_) | Self::FinalizeUpgrade(_) => 1,
            Self::QueueMoves(_)
            | Self::CancelMoves(_)
            | Self::SetBalancing(_)
            | Self::SetDisk(_)
            | Self::ChangePartitions(_) => BALANCING_LEVEL,
            Self::DeclareSettings(_)
            | Self::UpdateTombstones(_)
            | Self::DeleteStream(DeleteStream { id: Some(_), .. }) => HOUSEKEEPING_LEVEL,
            Self::PutTable(_) | Self::WriteTable(_) => TABLES_LEVEL,
            Self::ReportUnreachable(_) => NETWORK_LEVEL,
            Self::ReportLoss(_) | Self::MarkInternal(_) => REPAIRS_LEVEL,
            Self::PutQueue(queue) if queue.settings().keeps_exhausted => REMOVALS_LEVEL,
            Self::PutQueue(queue) if queue.settings().last_per_subject_before.is_some() => REMOVALS_LEVEL,
            Self::PutQueue(queue) if queue.is_jetstream_consumer() => JETSTREAM_LEVEL,
            Self::PutQueue(queue) if queue.assigned_owner.is_some() => QUEUE_OWNERS_LEVEL,
            Self::Link(command) => command.feature_level(),
            Self::PutQueue(queue) if queue.texts().contains_key("origin") => LINKS_LEVEL,
            Self::PutQueue(_) | Self::RemoveQueue(_) => QUEUES_LEVEL,
            Self::CreateStream(create) => settings_level(&create.overrides, &[]),
            Self::AlterStream(alter) => settings_level(&alter.changes, &alter.unset).max(2),
            Self::Archive(_) => ARCHIVE_LEVEL,
            _ if archive::names_archive(self) => ARCHIVE_LEVEL,
            Self::SetMaintenance(_) | Self::AnnounceStop(_) | Self::MoveLeaders(_) => OPERATIONS_LEVEL,
            Self::AddPartitions(_) | Self::AdvertiseKafka(_) => KAFKA_LEVEL,
            Self::OpenProducer(OpenProducer { address: Some(_), .. }) | Self::ReleaseProducerNames(_) => OWNERS_LEVEL,
            Self::OpenProducer(_) => PRODUCERS_LEVEL,
            Self::TrimPartition(TrimPartition { leader_epoch: Some(_), .. }) => JETSTREAM_LEVEL,
            Self::RegisterBroker(_)
            | Self::DeleteStream(_)
            | Self::PauseStream(_)
            | Self::ResumeStream(_)
            | Self::SetReadonly(_) => 1,
            Self::FenceBroker(_)
            | Self::UnfenceBroker(_)
            | Self::ChangeInSync(_)
            | Self::MoveLeader(_)
            | Self::GiveWay(_)
            | Self::ElectUnclean(_)
            | Self::RemoveBroker(_)
            | Self::JoinGroup(_)
            | Self::LeaveGroup(_)
            | Self::ReportCoordinator(_)
            | Self::RecordActivity(_)
            | Self::PassActivity(_)
            | Self::TrimPartition(_)
            | Self::PreferLeader(_)
            | Self::AssignReplicas(_)
            | Self::SetReplicaCount(_)
            | Self::DrainBroker(_)
            | Self::RebalanceReplicas => 2,
            Self::ChangeAccess(change) if links::names_only_schemas(change) => LINK_VERSIONS_LEVEL,
            Self::ChangeAccess(change) if operations::names_their_actions(change) => OPERATIONS_LEVEL,
            Self::ChangeAccess(change) => match **change {
                AccessChange::RotatePassword { .. } | AccessChange::EndOverlap { .. } => crate::NETWORK_LEVEL,
                _ => ACCESS_LEVEL,
            },
        }
    }
}

/// The feature level that a change of these settings needs.
fn settings_level(set: &SettingOverrides, unset: &[StreamSetting]) -> u32 {
    let named = SettingDefinition::all().filter(|it| it.is_in(set)).chain(unset.iter().map(|it| it.definition()));
    // Some configs have no row: Kafka's own, other products' names for checks, and the marks of the servers.
    let of_configs = set.topic_configs.iter().map(|(name, _)| match name {
        TopicConfigs::INFLOW => ARCHIVE_LEVEL,
        SchemaSettings::OTHER_REGISTRIES => LINK_VERSIONS_LEVEL,
        JetStreamSettings::REMOVALS => REMOVALS_LEVEL,
        _ if name.starts_with(JetStreamSettings::CONFIG) => JETSTREAM_LEVEL,
        _ if SchemaSettings::has_config(name) => SCHEMAS_LEVEL,
        _ => KAFKA_LEVEL,
    });
    named.map(|setting| setting.feature_level).chain(of_configs).fold(1, u32::max)
}
