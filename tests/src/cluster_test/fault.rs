//! The faults that a test can cause in a cluster, and their names. `hurt` causes them.

use std::fmt;

/// A fault in a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// `kill -9` of a partition's leader. It is started again later.
    KillLeader,
    /// `kill -9` of a server that is a follower of a partition.
    KillFollower,
    /// `kill -9` of the controller.
    KillController,
    /// `kill -9` of so many servers that there is no majority. All are started again later.
    KillMajority,
    /// `kill -9` of all servers. They are started again later.
    KillAll,
    /// A partition's leader is stopped for longer than its session lasts, and then continues where it was.
    FreezeLeader,
    /// The controller is stopped in the same way.
    FreezeController,
    /// Each server in turn is stopped cleanly and started again.
    RollingRestart,
    /// The disk of one server is full for a while.
    FullDisk,
    /// A partition's leader and the other servers cannot reach each other. Clients can reach all of them.
    CutLeader,
    /// Packets from a partition's leader to the other servers are lost. Packets to it arrive.
    CutLeaderOut,
    /// Packets from the other servers to a partition's leader are lost. Packets from it arrive.
    CutLeaderIn,
    /// A partition's leader is off the network, for clients, too.
    UnplugLeader,
}

impl Fault {
    /// All faults.
    pub const ALL: [Self; 13] = [
        Self::KillLeader,
        Self::KillFollower,
        Self::KillController,
        Self::KillMajority,
        Self::KillAll,
        Self::FreezeLeader,
        Self::FreezeController,
        Self::RollingRestart,
        Self::FullDisk,
        Self::CutLeader,
        Self::CutLeaderOut,
        Self::CutLeaderIn,
        Self::UnplugLeader,
    ];

    /// The name on the command line and in reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::KillLeader => "kill-leader",
            Self::KillFollower => "kill-follower",
            Self::KillController => "kill-controller",
            Self::KillMajority => "kill-majority",
            Self::KillAll => "kill-all",
            Self::FreezeLeader => "freeze-leader",
            Self::FreezeController => "freeze-controller",
            Self::RollingRestart => "rolling-restart",
            Self::FullDisk => "full-disk",
            Self::CutLeader => "cut-leader",
            Self::CutLeaderOut => "cut-leader-out",
            Self::CutLeaderIn => "cut-leader-in",
            Self::UnplugLeader => "unplug-leader",
        }
    }

    /// Whether the fault needs a network made for the test.
    pub(super) fn needs_network(self) -> bool {
        matches!(self, Self::CutLeader | Self::CutLeaderOut | Self::CutLeaderIn | Self::UnplugLeader)
    }

    /// Whether the fault needs a disk made for the test.
    pub(super) fn needs_disk(self) -> bool {
        self == Self::FullDisk
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
