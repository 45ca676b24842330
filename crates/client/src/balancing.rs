//! Automatic balancing, and the limits of all moves.

use liftbridge_proto::v1 as wire;

use crate::Client;
use crate::cluster::OperationsClient;
use crate::error::CallError;

/// How a cluster moves replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BalancingSettings {
    /// Whether it moves them by itself.
    pub is_on: bool,
    /// The most that each server sends for moves, and the most that each receives. `None` = no limit.
    pub bytes_per_second: Option<u64>,
    /// The most running moves in which one server takes part.
    pub moves_per_server: u32,
}

/// A change of [`BalancingSettings`]. The default changes nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BalancingChange {
    /// Switches automatic balancing. Moves that are running go on.
    pub is_on: Option<bool>,
    /// `Some(0)` removes the limit.
    pub bytes_per_second: Option<u64>,
    /// From 1 to 1,000.
    pub moves_per_server: Option<u32>,
}

/// The state of automatic balancing.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct BalancingStatus {
    /// The settings in effect.
    pub settings: BalancingSettings,
    /// Why automatic balancing does nothing now, or which server keeps replicas that should leave it.
    pub waits_for: Option<String>,
    /// What costs safety in the present placement.
    pub troubles: Vec<PlacementTrouble>,
}

/// A fault in the placement of replicas or votes, or of the disks that keep them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PlacementTrouble {
    /// Its name in the metrics.
    pub kind: String,
    /// How many partitions or servers it concerns.
    pub count: u64,
    /// What is wrong, and what to do.
    pub text: String,
}

impl Client {
    /// The state of automatic balancing, and what is wrong with the placement.
    ///
    /// # Errors
    /// When no broker answers, or the broker that answers refuses.
    pub async fn balancing_status(&self) -> Result<BalancingStatus, CallError> {
        let call = |mut it: OperationsClient, request| async move { it.describe_balancing(request).await };
        let described = self.call_upgraded(wire::DescribeBalancingRequest {}, call).await?;
        let trouble = |wire::PlacementTrouble { kind, count, text }| PlacementTrouble { kind, count, text };
        Ok(BalancingStatus {
            settings: settings(described.settings.unwrap_or_default()),
            waits_for: described.waits_for,
            troubles: described.troubles.into_iter().map(trouble).collect(),
        })
    }

    /// Changes the settings for the whole cluster, and returns them. A new rate also holds for running moves.
    ///
    /// # Errors
    /// When a value is invalid, the feature level is below 21, or no broker answers.
    pub async fn set_balancing(&self, change: BalancingChange) -> Result<BalancingSettings, CallError> {
        let BalancingChange { is_on, bytes_per_second, moves_per_server } = change;
        let request = wire::SetBalancingRequest { on: is_on, bytes_per_second, moves_per_server };
        let call = |mut it: OperationsClient, request| async move { it.set_balancing(request).await };
        self.call_upgraded(request, call).await.map(settings)
    }
}

pub(crate) fn settings(wire: wire::BalancingSettings) -> BalancingSettings {
    let wire::BalancingSettings { on, bytes_per_second, moves_per_server } = wire;
    BalancingSettings { is_on: on, bytes_per_second, moves_per_server }
}
