//! Maintenance of servers, and the end of an upgrade.

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft as metadata;
use liftbridge_metadata_raft::{BrokerLife, ClusterState, Command, OPERATIONS_LEVEL, Rejection};
use liftbridge_partition::{MetadataUnavailable, classes};
use liftbridge_types::{BrokerId, BrokerIncarnation};
use thiserror::Error;

use crate::admin::report::Reported;
use crate::broker::AdminCalls;
use crate::errors::LevelNotReached;
use crate::reports::ReportTopic;

/// Begin or end the maintenance of a server.
#[derive(Clone, Debug)]
pub struct SetMaintenance {
    /// Its id.
    pub server: String,
    /// Whether it is in maintenance afterwards.
    pub is_on: bool,
}

/// Raise the feature level as far as all servers understand.
#[derive(Clone, Copy, Debug)]
pub struct FinalizeUpgrade;

/// Maintenance or the names of producers were not changed, or an upgrade was not finalized.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum OperationError {
    /// There is no such server.
    #[error("the cluster has no server with this id")]
    NoServer,
    /// No producer has the name, or the owner has no names.
    #[error("the cluster has no such name of a producer: see `producers list`")]
    NoProducerName,
    /// The request is wrong.
    #[error("{0}")]
    Invalid(String),
    /// The feature level is too low.
    #[error(transparent)]
    Level(#[from] LevelNotReached),
    /// A server keeps the level from rising.
    #[error("the upgrade cannot be finalized: {0}")]
    Blocked(String),
    /// The cluster cannot decide at the moment.
    #[error(transparent)]
    Metadata(MetadataUnavailable),
}

classes!(OperationError {
    Self::NoServer => NotFound.because("no-server"),
    Self::NoProducerName => NotFound.because("no-producer"),
    Self::Invalid(_) => Invalid.because("invalid"),
    Self::Level(_) => WrongState.because("feature-level"),
    Self::Blocked(_) => WrongState.because("upgrade-blocked"),
    Self::Metadata(cause) => Unavailable.because(cause.class().reason),
});

/// How far an upgrade has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UpgradeState {
    /// The cluster uses the newest level that any server understands, and all that answer run one release.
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
pub struct DescribedServers {
    /// The cluster's feature level.
    pub feature_level: u32,
    /// By id.
    pub servers: Vec<DescribedServer>,
}

/// One server and its release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedServer {
    /// Its id.
    pub id: BrokerId,
    /// The incarnation that this describes.
    pub incarnation: BrokerIncarnation,
    /// `None` if it does not answer, or is too old to tell.
    pub release: Option<String>,
    /// The Git commit that it was built from. `None` if it does not answer, does not know, or is too old to tell.
    pub revision: Option<String>,
    /// The newest feature level that it is known to understand.
    pub feature_level_max: u32,
    /// Why it did not answer.
    pub silence: Option<String>,
    /// Whether it is in maintenance.
    pub is_in_maintenance: bool,
    /// The number of partitions that it leads.
    pub led_count: u32,
    /// How many of them it is about to hand over for its maintenance.
    pub moving_count: usize,
}

impl DescribedServers {
    fn new(state: &ClusterState, reports: &[(BrokerId, Reported)]) -> Self {
        let describe = |(id, reported): &(BrokerId, Reported)| {
            let (broker, report) = (state.brokers().get(id)?, reported.as_ref().ok().and_then(Option::as_ref));
            let moving_max = if broker.is_in_maintenance { usize::MAX } else { 0 };
            Some(DescribedServer {
                id: id.clone(),
                incarnation: report.map_or(broker.incarnation, |report| report.incarnation),
                release: report.map(|report| report.release.clone()),
                revision: report.and_then(|report| report.revision.clone()),
                feature_level_max: report.map_or(broker.feature_level, |report| report.feature_level_max),
                silence: reported.as_ref().err().map(ToString::to_string),
                is_in_maintenance: broker.is_in_maintenance,
                led_count: broker.load.led,
                moving_count: state.leaderships_to_move(id, moving_max).len(),
            })
        };
        Self { feature_level: state.feature_level(), servers: reports.iter().filter_map(describe).collect() }
    }

    /// The newest level that any server understands.
    pub fn newest_level(&self) -> u32 {
        self.servers.iter().map(|server| server.feature_level_max).fold(self.feature_level, u32::max)
    }

    /// How far the upgrade has come. Finalizing goes by the same answer.
    pub fn state(&self) -> UpgradeState {
        match self.obstacle() {
            // Two releases can have the same feature level.
            _ if self.is_final() && self.has_several_releases() => UpgradeState::Mixed,
            _ if self.is_final() => UpgradeState::Finalized,
            Some(server) if server.silence.is_some() => UpgradeState::Blocked,
            Some(_) => UpgradeState::Mixed,
            None => UpgradeState::Ready,
        }
    }

    fn has_several_releases(&self) -> bool {
        let mut releases = self.servers.iter().filter_map(|server| server.release.as_ref());
        releases.next().is_some_and(|first| releases.any(|other| other != first))
    }

    fn is_final(&self) -> bool {
        self.newest_level() == self.feature_level
    }

    /// A server that is silent, or else one with an older release.
    fn obstacle(&self) -> Option<&DescribedServer> {
        let newest = self.newest_level();
        let silent = self.servers.iter().find(|server| server.silence.is_some());
        silent.or_else(|| self.servers.iter().find(|server| server.feature_level_max < newest))
    }
}

impl AdminCalls<'_> {
    /// Asks every server for its release.
    #[boxed]
    pub async fn describe_servers(self, request: &Authorized<()>) -> DescribedServers {
        let reports = self.survey(request, ReportTopic::Server).await;
        DescribedServers::new(&self.node.member.metadata.state(), &reports)
    }

    /// Raises the feature level to the newest one, whatever `clustering.upgrade.finalize` says.
    ///
    /// # Errors
    /// See [`OperationError`].
    #[boxed]
    pub async fn finalize_upgrade(
        self,
        _request: Authorized<FinalizeUpgrade>,
    ) -> Result<DescribedServers, OperationError> {
        let described = self.describe_servers(&Authorized::internal(())).await;
        if described.is_final() {
            return Ok(described);
        }
        if let Some(DescribedServer { id, silence, .. }) = described.obstacle() {
            return Err(OperationError::Blocked(match silence {
                Some(_) => format!("`{id}` does not answer: start it, or remove it from the cluster"),
                None => format!("`{id}` runs an older release: upgrade it"),
            }));
        }
        let level = described.newest_level();
        let life = |server: &DescribedServer| BrokerLife { id: server.id.clone(), incarnation: server.incarnation };
        let command = metadata::FinalizeUpgrade { level, brokers: described.servers.iter().map(life).collect() };
        let changed = || OperationError::Blocked("a server is starting or joining: try again".to_owned());
        // A rejected command stays in the log, and the older release cannot read it. So try it out first.
        let mut trial = self.node.member.metadata.state().clone();
        trial
            .apply(metadata::LogIndex::new(u64::MAX), Command::FinalizeUpgrade(command.clone()))
            .map_err(|_| changed())?;
        let reached = self.broker.reach(Command::FinalizeUpgrade(command)).await;
        reached.map_err(|error| error.translate(OperationError::Metadata, |_| Some(changed())))?;
        Ok(DescribedServers { feature_level: level, ..described })
    }

    /// Begins or ends the maintenance of a server. Returns when that is committed. Its leaderships move afterwards.
    ///
    /// # Errors
    /// See [`OperationError`].
    #[boxed]
    pub async fn set_maintenance(self, request: Authorized<SetMaintenance>) -> Result<(), OperationError> {
        let SetMaintenance { server, is_on } = request.into_request();
        let id = BrokerId::new(&server).map_err(|_| OperationError::NoServer)?;
        self.broker.check_level(OPERATIONS_LEVEL)?;
        let reached = self.broker.reach(Command::SetMaintenance(metadata::SetMaintenance { id, is_on })).await;
        let known = |rejection: &_| matches!(rejection, Rejection::BrokerNotFound).then_some(OperationError::NoServer);
        reached.map_err(|error| error.translate(OperationError::Metadata, known))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(servers: &[(u32, bool)]) -> UpgradeState {
        described(servers).state()
    }

    /// A cluster at level 2 with these servers: the level that each understands, and whether it answers.
    fn described(servers: &[(u32, bool)]) -> DescribedServers {
        let server = |&(feature_level_max, answers): &(u32, bool)| DescribedServer {
            id: BrokerId::new("a").unwrap(),
            incarnation: BrokerIncarnation::default(),
            release: None,
            revision: None,
            feature_level_max,
            silence: (!answers).then(String::new),
            is_in_maintenance: false,
            led_count: 0,
            moving_count: 0,
        };
        DescribedServers { feature_level: 2, servers: servers.iter().map(server).collect() }
    }

    #[test]
    fn an_upgrade_within_one_level_is_under_way_while_the_releases_differ() {
        let mut cluster = described(&[(2, true), (2, true), (2, false)]);
        cluster.servers[0].release = Some("0.1.3".to_owned());
        for (release, state) in [("0.1.0", UpgradeState::Mixed), ("0.1.3", UpgradeState::Finalized)] {
            cluster.servers[1].release = Some(release.to_owned());
            assert_eq!(cluster.state(), state);
        }
    }

    #[test]
    fn an_upgrade_is_ready_only_when_every_server_answers_with_the_newest_level() {
        assert_eq!(state(&[(2, true), (2, false)]), UpgradeState::Finalized);
        assert_eq!(state(&[(8, true), (2, true)]), UpgradeState::Mixed);
        assert_eq!(state(&[(8, true), (2, true), (8, false)]), UpgradeState::Blocked);
        assert_eq!(state(&[(8, true), (8, true)]), UpgradeState::Ready);
    }
}
