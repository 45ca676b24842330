//! Service `liftbridge.v1.Operations`: maintenance, upgrades and diagnostics.

use std::time::Duration;

use liftbridge_auth::{Action, Resource};
use liftbridge_broker::{
    BlockedQueue, Broker, DescribedServer, DescribedServers, FinalizeUpgrade, NamedProducer, REPLICAS_DEFAULT,
    ReleaseNames, SetMaintenance, ShownSetting, UpgradeState,
};
use liftbridge_gate::{Caller, Need, SetLogLevels};
use liftbridge_proto::v1;
use liftbridge_proto::v1::operations_server::Operations;
use liftbridge_types::ProducerName;
use tonic::{Request, Response, Status};

use super::admission::{Call, ask};
use super::service::calls;
use super::{ApiService, status};

const DIAGNOSE: Need<'static> = Need::on_cluster(Action::Diagnose);
/// The most queues that the status of an upgrade names.
const BLOCKED_QUEUES_MAX: usize = 1000;
/// The most bytes of the metrics page in an answer.
const METRICS_BYTES_MAX: usize = 8 * 1024 * 1024;

calls! {
    impl Operations;
    "DescribeServers" describe_servers on_describe_servers(DescribeServersRequest) -> DescribeServersResponse;
    "FinalizeUpgrade" finalize_upgrade on_finalize_upgrade(FinalizeUpgradeRequest) -> DescribeServersResponse;
    "SetMaintenance" set_maintenance on_set_maintenance(SetMaintenanceRequest) -> SetMaintenanceResponse;
    "ShowSettings" show_settings on_show_settings(ShowSettingsRequest) -> ShowSettingsResponse;
    "SetLogLevels" set_log_levels on_set_log_levels(SetLogLevelsRequest) -> SetLogLevelsResponse;
    "Diagnose" diagnose on_diagnose(DiagnoseRequest) -> DiagnoseResponse;
    "ListProducerNames" list_producer_names on_list_producer_names(ListProducerNamesRequest)
        -> ListProducerNamesResponse;
    "ReleaseProducerNames" release_producer_names on_release_producer_names(ReleaseProducerNamesRequest)
        -> ReleaseProducerNamesResponse;
    "SeekGroup" seek_group on_seek_group(SeekGroupRequest) -> PartitionMoves;
    "MeasureLag" measure_lag on_measure_lag(MeasureLagRequest) -> MeasureLagResponse;
    "TrimStream" trim_stream on_trim_stream(TrimStreamRequest) -> PartitionMoves;
    "StreamDefaults" stream_defaults on_stream_defaults(StreamDefaultsRequest) -> StreamDefaultsResponse;
    "MeasureStreams" measure_streams on_measure_streams(MeasureStreamsRequest) -> MeasureStreamsResponse;
    "ListMqttSessions" list_mqtt_sessions on_list_mqtt_sessions(ListMqttSessionsRequest) -> ListMqttSessionsResponse;
    "KickMqttSession" kick_mqtt_session on_kick_mqtt_session(KickMqttSessionRequest) -> KickMqttSessionResponse;
    "CreateTable" create_table on_create_table(CreateTableRequest) -> Table;
    "AlterTable" alter_table on_alter_table(AlterTableRequest) -> Table;
    "SeekTable" seek_table on_seek_table(SeekTableRequest) -> SeekTableResponse;
    "DeleteTable" delete_table on_delete_table(DeleteTableRequest) -> DeleteTableResponse;
    "ListTables" list_tables on_list_tables(ListTablesRequest) -> ListTablesResponse;
    "DescribeTable" describe_table on_describe_table(DescribeTableRequest) -> DescribeTableResponse;
    "ListAttention" list_attention on_list_attention(ListAttentionRequest) -> ListAttentionResponse;
    "ListClients" list_clients on_list_clients(ListClientsRequest) -> ListClientsResponse;
    "CloseClient" close_client on_close_client(CloseClientRequest) -> CloseClientResponse;
    "CheckKeys" check_keys on_check_keys(CheckKeysRequest) -> CheckKeysResponse;
    "ListMoves" list_moves on_list_moves(ListMovesRequest) -> ListMovesResponse;
    "CancelMoves" cancel_moves on_cancel_moves(CancelMovesRequest) -> MoveReplicasResponse;
    "DescribeBalancing" describe_balancing on_describe_balancing(DescribeBalancingRequest) -> DescribeBalancingResponse;
    "SetBalancing" set_balancing on_set_balancing(SetBalancingRequest) -> BalancingSettings;
}

impl ApiService {
    async fn on_stream_defaults(
        &self,
        Call { caller, request }: Call<v1::StreamDefaultsRequest>,
    ) -> Result<v1::StreamDefaultsResponse, Status> {
        caller.confirm(&Need::on(Action::CreateStream, &request.get_ref().stream)).map_err(status::refused)?;
        Ok(v1::StreamDefaultsResponse { replicas: self.broker.streams().default_replicas(REPLICAS_DEFAULT).await })
    }

    async fn on_check_keys(
        &self,
        Call { caller, request }: Call<v1::CheckKeysRequest>,
    ) -> Result<v1::CheckKeysResponse, Status> {
        ask(&caller, Need::on_cluster(Action::FetchMetadata))?;
        Ok(v1::CheckKeysResponse { warning: caller.key_warning(&self.broker, &request.get_ref().stream).await })
    }

    async fn on_measure_streams(
        &self,
        call: Call<v1::MeasureStreamsRequest>,
    ) -> Result<v1::MeasureStreamsResponse, Status> {
        let admitted = ask(&call.caller, Need::on_cluster(Action::FetchMetadata))?;
        let mut streams = Vec::new();
        for (name, size) in self.broker.admin().stream_sizes(&admitted).await {
            if call.caller.sees_figures(Resource::stream(name.as_str())) {
                streams.push(v1::StreamSize { stream: name.to_string(), messages: size.messages, bytes: size.bytes });
            }
        }
        Ok(v1::MeasureStreamsResponse { streams })
    }

    async fn on_describe_servers(
        &self,
        call: Call<v1::DescribeServersRequest>,
    ) -> Result<v1::DescribeServersResponse, Status> {
        let admitted = ask(&call.caller, Need::on_cluster(Action::ClusterStatus))?;
        let servers = self.broker.admin().describe_servers(&admitted).await;
        let blocked =
            if call.request.get_ref().with_queues { self.broker.queues().blocked().await } else { Vec::new() };
        Ok(described(servers, &self.broker, &blocked, &call.caller))
    }

    async fn on_finalize_upgrade(
        &self,
        call: Call<v1::FinalizeUpgradeRequest>,
    ) -> Result<v1::DescribeServersResponse, Status> {
        let changed = call.caller.change(FinalizeUpgrade, |it| self.broker.admin().finalize_upgrade(it)).await;
        let servers = changed.map_err(status::refused)?.map_err(|error| status::of(&error))?;
        Ok(described(servers, &self.broker, &self.broker.queues().blocked().await, &call.caller))
    }

    async fn on_set_maintenance(
        &self,
        call: Call<v1::SetMaintenanceRequest>,
    ) -> Result<v1::SetMaintenanceResponse, Status> {
        let (caller, v1::SetMaintenanceRequest { server, on }) = call.into_parts();
        let changed =
            caller.change(SetMaintenance { server, is_on: on }, |it| self.broker.admin().set_maintenance(it)).await;
        changed.map_err(status::refused)?.map(|()| v1::SetMaintenanceResponse {}).map_err(|error| status::of(&error))
    }

    async fn on_list_producer_names(
        &self,
        call: Call<v1::ListProducerNamesRequest>,
    ) -> Result<v1::ListProducerNamesResponse, Status> {
        let (caller, v1::ListProducerNamesRequest { after }) = call.into_parts();
        let admitted = ask(&caller, DIAGNOSE)?;
        let after = (!after.is_empty()).then(|| ProducerName::new(&after)).transpose();
        let after = after.map_err(|error| status::invalid(&format!("after: {error}")))?;
        let listed = |NamedProducer { opened, id, epoch, .. }| v1::ListedProducerName {
            name: opened.name.as_str().to_owned(),
            owner: opened.holder().map(|owner| owner.as_str().to_owned()).unwrap_or_default(),
            id: id.get(),
            epoch: epoch.get().into(),
            opened_at: opened.at.as_nanos(),
        };
        let names = self.broker.admin().producer_names(&admitted, after.as_ref());
        Ok(v1::ListProducerNamesResponse { names: names.into_iter().map(listed).collect() })
    }

    async fn on_release_producer_names(
        &self,
        call: Call<v1::ReleaseProducerNamesRequest>,
    ) -> Result<v1::ReleaseProducerNamesResponse, Status> {
        let (caller, v1::ReleaseProducerNamesRequest { name, all_of, new_user }) = call.into_parts();
        let release = ReleaseNames { name, all_of, new_user };
        let changed = caller.change(release, |it| self.broker.admin().release_producer_names(it)).await;
        changed
            .map_err(status::refused)?
            .map(|count| v1::ReleaseProducerNamesResponse { count })
            .map_err(|error| status::of(&error))
    }

    async fn on_show_settings(&self, call: Call<v1::ShowSettingsRequest>) -> Result<v1::ShowSettingsResponse, Status> {
        ask(&call.caller, DIAGNOSE)?;
        let shown = |ShownSetting { name, value, source }| v1::ShownSetting { name, value, source };
        Ok(v1::ShowSettingsResponse { settings: self.inspector.process.settings().into_iter().map(shown).collect() })
    }

    async fn on_set_log_levels(&self, call: Call<v1::SetLogLevelsRequest>) -> Result<v1::SetLogLevelsResponse, Status> {
        let (caller, v1::SetLogLevelsRequest { levels, seconds }) = call.into_parts();
        let set = |_| std::future::ready(self.inspector.process.set_log_levels(&levels, Duration::from_secs(seconds)));
        let outcome = caller.change(SetLogLevels { levels: &levels, seconds }, set).await.map_err(status::refused)?;
        outcome.map_err(|error| status::invalid(&error))?;
        tracing::info!(client = &*caller.identity().name, levels = levels.join(" "), seconds, "log levels changed");
        Ok(v1::SetLogLevelsResponse {})
    }

    async fn on_diagnose(&self, call: Call<v1::DiagnoseRequest>) -> Result<v1::DiagnoseResponse, Status> {
        let (caller, v1::DiagnoseRequest { metrics_only, log_seconds }) = call.into_parts();
        ask(&caller, DIAGNOSE)?;
        let failed = || Status::internal("the diagnostics have failed, see the server's log");
        let mut metrics = self.inspector.metrics(Some(self.broker.clone())).await.ok_or_else(failed)?;
        metrics.truncate(metrics.floor_char_boundary(METRICS_BYTES_MAX));
        if metrics_only {
            return Ok(v1::DiagnoseResponse { metrics, ..v1::DiagnoseResponse::default() });
        }
        let time = if log_seconds == 0 { Duration::MAX } else { Duration::from_secs(log_seconds) };
        let (texts, files) = tokio::join!(self.inspector.log_and_process(time), self.inspector.files());
        let (log, process) = texts.ok_or_else(failed)?;
        Ok(v1::DiagnoseResponse { metrics, log, process, files })
    }
}

fn described(
    described: DescribedServers,
    broker: &Broker,
    blocked: &[BlockedQueue],
    caller: &Caller,
) -> v1::DescribeServersResponse {
    let state = match described.state() {
        UpgradeState::Finalized => v1::UpgradeState::Finalized,
        UpgradeState::Mixed => v1::UpgradeState::Mixed,
        UpgradeState::Ready => v1::UpgradeState::Ready,
        UpgradeState::Blocked => v1::UpgradeState::Blocked,
    };
    let server = |server: DescribedServer| v1::DescribedServer {
        id: server.id.to_string(),
        kafka_id: broker.kafka().node_number(&server.id),
        release: server.release.unwrap_or_default(),
        revision: server.revision,
        feature_level_max: server.feature_level_max,
        silence: server.silence,
        maintenance: server.is_in_maintenance,
        leads: server.led_count,
        hands_over: server.moving_count.try_into().unwrap_or(u32::MAX),
    };
    let shown =
        blocked.iter().filter(|it| caller.may(Need::on(Action::DescribeConsumerGroups, it.queue.name.as_str())));
    let shown = shown.map(|it| v1::BlockedQueue { queue: it.queue.name.to_string(), reason: it.reason.clone() });
    v1::DescribeServersResponse {
        state: state.into(),
        blocked_queue_count: blocked.len().try_into().unwrap_or(u32::MAX),
        blocked_queues: shown.take(BLOCKED_QUEUES_MAX).collect(),
        feature_level: described.feature_level,
        feature_level_newest: described.newest_level(),
        servers: described.servers.into_iter().map(server).collect(),
    }
}
