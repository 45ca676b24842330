//! Maintenance, upgrades and diagnostics.

mod producer_names;

use std::time::Duration;

use liftbridge_proto::v1 as wire;
use tonic::{Code, Request, Response, Status};

use crate::admin::Member;
use crate::client::Client;
use crate::cluster::{Address, OperationsClient};
use crate::error::CallError;
pub use producer_names::{ProducerNameInfo, ProducerNames};

/// How far an upgrade has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum UpgradeState {
    /// The cluster uses the newest feature level that any server understands, and all that answer run one release.
    Finalized,
    /// Some servers still run an older release.
    Mixed,
    /// All servers understand a higher level.
    Ready,
    /// A server does not answer.
    Blocked,
}

/// The servers and their releases.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DescribedServers {
    /// How far an upgrade has come.
    pub state: UpgradeState,
    /// The cluster's feature level.
    pub feature_level: u32,
    /// The newest level that any server understands.
    pub feature_level_newest: u32,
    /// By id.
    pub servers: Vec<DescribedServer>,
    /// How many queues have an owner that lacks a right for their copies. [`Client::describe_servers`] does not ask.
    pub blocked_queue_count: u32,
    /// The first 1,000 of them that the caller may describe.
    pub blocked_queues: Vec<BlockedQueue>,
}

/// A queue whose retries and dead letters wait from feature level 16 on.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BlockedQueue {
    /// Its name.
    pub queue: String,
    /// What its owner lacks.
    pub reason: String,
}

/// One server and its release.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct DescribedServer {
    /// Its id.
    pub id: String,
    /// The broker id that Kafka's clients and tools show for it. `None` if the server that was asked is too old to
    /// tell.
    pub kafka_id: Option<i32>,
    /// `None` if it does not answer, or is too old to tell.
    pub release: Option<String>,
    /// The Git commit that it was built from. `None` if it does not answer, does not know, or is too old to tell.
    pub revision: Option<String>,
    /// The newest feature level that it is known to understand.
    pub feature_level_max: u32,
    /// Why it did not answer.
    pub silence: Option<String>,
    /// Whether it is in maintenance.
    pub maintenance: bool,
    /// The number of partitions that it leads.
    pub leads: u32,
    /// How many of them it is about to hand over for its maintenance.
    pub hands_over: u32,
}

/// What one stream holds.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StreamSize {
    /// Its name.
    pub stream: String,
    /// Counted by offsets, so it includes compacted messages and the markers of transactions.
    pub messages: u64,
    /// The bytes on the disks of its leaders.
    pub bytes: u64,
}

/// A setting of a running server.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShownSetting {
    /// Its name.
    pub name: String,
    /// Its value. Empty if it is unset, and `***` for a secret.
    pub value: String,
    /// `flag`, `variable`, `file` or `default`.
    pub source: String,
}

/// What a server says about itself, as texts for people.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Diagnosis {
    /// Its metrics page.
    pub metrics: String,
    /// Its newest log lines.
    pub log: String,
    /// What the operating system says about its process.
    pub process: String,
    /// The names, sizes and times of its files.
    pub files: String,
}

/// Calls that one server answers for itself. See [`Client::server`].
#[derive(Clone, Debug)]
pub struct ServerCalls<'a> {
    pub(crate) client: &'a Client,
    pub(crate) address: Address,
}

impl Client {
    /// Asks every server for its release, and tells how far an upgrade has come.
    ///
    /// # Errors
    /// When no broker answers, or the broker that answers refuses.
    pub async fn describe_servers(&self) -> Result<DescribedServers, CallError> {
        let call = |mut it: OperationsClient, request| async move { it.describe_servers(request).await };
        Ok(described(self.call_upgraded(wire::DescribeServersRequest { with_queues: false }, call).await?))
    }

    /// The same, with the [queues](DescribedServers::blocked_queues) that the upgrade stops.
    ///
    /// # Errors
    /// When no broker answers, or the broker that answers refuses.
    pub async fn describe_upgrade(&self) -> Result<DescribedServers, CallError> {
        let call = |mut it: OperationsClient, request| async move { it.describe_servers(request).await };
        Ok(described(self.call_upgraded(wire::DescribeServersRequest { with_queues: true }, call).await?))
    }

    /// The sizes of the streams that this client may see. A stream is left out if one of its partitions is paused, or
    /// has no leader that answers.
    ///
    /// # Errors
    /// When no broker answers, or the broker that answers refuses.
    pub async fn stream_sizes(&self) -> Result<Vec<StreamSize>, CallError> {
        let call = |mut it: OperationsClient, request| async move { it.measure_streams(request).await };
        let measured = self.call_upgraded(wire::MeasureStreamsRequest {}, call).await?;
        let size = |wire::StreamSize { stream, messages, bytes }| StreamSize { stream, messages, bytes };
        Ok(measured.streams.into_iter().map(size).collect())
    }

    /// Raises the feature level. Older releases refuse the data from then on.
    ///
    /// # Errors
    /// When a server is silent or runs an older release, or no broker answers.
    pub async fn finalize_upgrade(&self) -> Result<DescribedServers, CallError> {
        let call = |mut it: OperationsClient, request| async move { it.finalize_upgrade(request).await };
        Ok(described(self.call_upgraded(wire::FinalizeUpgradeRequest {}, call).await?))
    }

    /// Begins or ends the maintenance of a server. Its leaderships move afterwards.
    ///
    /// # Errors
    /// When there is no such server, the feature level is below 8, or no broker answers.
    pub async fn set_maintenance(&self, server: &str, on: bool) -> Result<(), CallError> {
        let call = |mut it: OperationsClient, request| async move { it.set_maintenance(request).await };
        self.call_upgraded(wire::SetMaintenanceRequest { server: server.to_owned(), on }, call).await.map(drop)
    }

    /// Calls any broker. If that one runs a release without the call, the others are asked in turn.
    pub(crate) async fn call_upgraded<
        Q: Clone + Send + Sync,
        R: Send,
        F: Future<Output = Result<Response<R>, Status>> + Send,
    >(
        &self,
        request: Q,
        call: impl Fn(OperationsClient, Request<Q>) -> F + Send + Sync,
    ) -> Result<R, CallError> {
        let too_old = match self.router().call_any(request.clone(), &call).await {
            Err(error) if error.code == Code::Unimplemented => error,
            outcome => return outcome.map(|(answer, _)| answer),
        };
        for address in self.router().cache().addresses() {
            match self.router().call_at(&address, request.clone(), &call).await {
                Err(error) if error.code == Code::Unimplemented || error.never_sent => {}
                outcome => return outcome,
            }
        }
        Err(too_old)
    }

    /// The calls for one member of [`Client::cluster_status`].
    pub fn server(&self, member: &Member) -> ServerCalls<'_> {
        let known = self.router().cache().broker(&member.id);
        ServerCalls { client: self, address: known.unwrap_or_else(|| Address::new(&member.host, member.port)) }
    }
}

impl ServerCalls<'_> {
    /// The settings in effect, without secrets.
    ///
    /// # Errors
    /// When the server does not answer, or refuses.
    pub async fn settings(&self) -> Result<Vec<ShownSetting>, CallError> {
        let call = |mut it: OperationsClient, request| async move { it.show_settings(request).await };
        let shown = self.client.router().call_at(&self.address, wire::ShowSettingsRequest {}, call).await?.settings;
        Ok(shown
            .into_iter()
            .map(|wire::ShownSetting { name, value, source }| ShownSetting { name, value, source })
            .collect())
    }

    /// Changes log levels for `time`. Each is `PART=LEVEL`, or a level for all parts. None ends all such changes.
    ///
    /// # Errors
    /// When a level is invalid, or the server does not answer or refuses.
    pub async fn set_log_levels(&self, levels: &[String], time: Duration) -> Result<(), CallError> {
        let request = wire::SetLogLevelsRequest { levels: levels.to_vec(), seconds: time.as_secs() };
        let call = |mut it: OperationsClient, request| async move { it.set_log_levels(request).await };
        self.client.router().call_at(&self.address, request, call).await.map(drop)
    }

    /// The state of the server, with the log of the last `log_time`. `None` = all that it has in memory.
    ///
    /// # Errors
    /// When the server does not answer, or refuses.
    pub async fn diagnose(&self, log_time: Option<Duration>) -> Result<Diagnosis, CallError> {
        self.ask(wire::DiagnoseRequest {
            metrics_only: false,
            log_seconds: log_time.map_or(0, |it| it.as_secs().max(1)),
        })
        .await
    }

    /// The metrics page of the server.
    ///
    /// # Errors
    /// When the server does not answer, or refuses.
    pub async fn metrics(&self) -> Result<String, CallError> {
        Ok(self.ask(wire::DiagnoseRequest { metrics_only: true, log_seconds: 0 }).await?.metrics)
    }

    async fn ask(&self, request: wire::DiagnoseRequest) -> Result<Diagnosis, CallError> {
        let call = |mut it: OperationsClient, request| async move { it.diagnose(request).await };
        let wire::DiagnoseResponse { metrics, log, process, files } =
            self.client.router().call_at(&self.address, request, call).await?;
        Ok(Diagnosis { metrics, log, process, files })
    }
}

fn described(wire: wire::DescribeServersResponse) -> DescribedServers {
    let state = match wire.state() {
        wire::UpgradeState::Finalized => UpgradeState::Finalized,
        wire::UpgradeState::Mixed => UpgradeState::Mixed,
        wire::UpgradeState::Ready => UpgradeState::Ready,
        wire::UpgradeState::Blocked | wire::UpgradeState::Unspecified => UpgradeState::Blocked,
    };
    let server = |server: wire::DescribedServer| DescribedServer {
        id: server.id,
        kafka_id: server.kafka_id,
        release: Some(server.release).filter(|release| !release.is_empty()),
        revision: server.revision,
        feature_level_max: server.feature_level_max,
        silence: server.silence,
        maintenance: server.maintenance,
        leads: server.leads,
        hands_over: server.hands_over,
    };
    let (feature_level, feature_level_newest) = (wire.feature_level, wire.feature_level_newest);
    DescribedServers {
        state,
        feature_level,
        feature_level_newest,
        servers: wire.servers.into_iter().map(server).collect(),
        blocked_queue_count: wire.blocked_queue_count,
        blocked_queues: wire
            .blocked_queues
            .into_iter()
            .map(|it| BlockedQueue { queue: it.queue, reason: it.reason })
            .collect(),
    }
}
