//! The states of a cluster in which automatic balancing does nothing.

use std::fmt;

use liftbridge_types::BrokerId;

use crate::cluster_state::ClusterState;

/// Why automatic balancing plans and starts no moves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BalancingHold {
    /// It is switched off.
    Off,
    /// An operator is at work on this server.
    Maintenance(BrokerId),
    /// The servers run different releases, or the upgrade is not finalized.
    Upgrade,
    /// So many servers are away that the network is the likelier cause. Copying their replicas would overload the rest.
    ManyAway {
        /// The fenced servers that keep replicas.
        away: usize,
        /// Those and the live servers.
        of: usize,
    },
}

impl fmt::Display for BalancingHold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Off => write!(f, "automatic balancing is off"),
            Self::Maintenance(id) => write!(f, "server `{id}` is in maintenance"),
            Self::Upgrade => write!(f, "an upgrade is under way, or is not finalized"),
            Self::ManyAway { away, of } => write!(
                f,
                "{away} of {of} servers are down, which looks like a fault of the network; if they are gone for good, \
                 remove them with `cluster remove`"
            ),
        }
    }
}

impl ClusterState {
    /// Why automatic balancing must not act, as far as the metadata shows it.
    pub fn balancing_hold(&self) -> Option<BalancingHold> {
        if !self.balancing().is_on {
            return Some(BalancingHold::Off);
        }
        if let Some((id, _)) = self.brokers.iter().find(|(_, broker)| broker.is_in_maintenance) {
            return Some(BalancingHold::Maintenance(id.clone()));
        }
        if self.brokers.iter().any(|(_, broker)| broker.feature_level > self.feature_level) {
            return Some(BalancingHold::Upgrade);
        }
        self.outage()
    }

    /// [`BalancingHold::ManyAway`] if that applies, even beside another hold.
    pub fn outage(&self) -> Option<BalancingHold> {
        let keeps_any = |id| self.brokers.replicas.of(id).next().is_some();
        let away = self.brokers.iter().filter(|(id, broker)| broker.fenced && keeps_any(id)).count();
        let of = away + self.brokers.iter().filter(|(_, broker)| !broker.fenced).count();
        (away > 1 && away * 3 > of).then_some(BalancingHold::ManyAway { away, of })
    }
}
