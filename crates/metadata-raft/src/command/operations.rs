//! The commands for stopping, maintaining and upgrading servers.

use liftbridge_auth::{AccessChange, Action};
use liftbridge_types::BrokerId;

use super::BrokerLife;

/// The feature level from which servers can be in maintenance, and hand their leaderships over in steps.
pub const OPERATIONS_LEVEL: u32 = 8;

/// Begins or ends the maintenance of a broker. It outlasts restarts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetMaintenance {
    /// The broker.
    pub id: BrokerId,
    /// Whether it is in maintenance afterwards.
    pub is_on: bool,
}

/// Raises the feature level, although some brokers have registered with a lower one to hold it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinalizeUpgrade {
    /// The new level.
    pub level: u32,
    /// The incarnations that have said that they understand it. A later one may run the older release again.
    pub brokers: Vec<BrokerLife>,
}

/// Whether the change has a rule with an action of operations. An older server could not read that rule.
pub(super) fn names_their_actions(change: &AccessChange) -> bool {
    let (AccessChange::AddRules { rules, .. } | AccessChange::RevokeRules { rules, .. }) = change else { return false };
    rules.iter().any(|rule| [Action::Diagnose, Action::MaintainCluster].iter().any(|it| rule.actions.has_by_name(*it)))
}
