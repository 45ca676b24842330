//! The command by which servers tell their cluster of broken network links.

use super::BrokerLife;

/// The feature level from which the metadata has the broken network links, and a user's old password can stay valid for
/// a while.
pub const NETWORK_LEVEL: u32 = 24;

/// A broker names all brokers to which its network link is broken. That holds until it tells otherwise, or one of the
/// two restarts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReportUnreachable {
    /// The broker.
    pub broker: BrokerLife,
    /// The others. One that has restarted since is left out.
    pub unreachable: Vec<BrokerLife>,
}
